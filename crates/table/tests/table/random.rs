//! Seeded random types and their values.

use std::sync::Arc;

use carnax_schema::{Type, Value};
use proptest::prelude::any;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use crate::bucket::struct_of;

pub(crate) struct Random(TestRunner);

impl Random {
    pub(crate) fn new(seed: u8) -> Self {
        Self(TestRunner::new_with_rng(
            Config::default(),
            TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]),
        ))
    }

    pub(crate) fn rows(&mut self, count: usize) -> (Arc<Type>, Vec<Value>) {
        let kind = struct_of(["a", "b", "c"].map(|name| (name, self.kind(4))));
        let values = (0..count).map(|_| self.present(&kind)).collect();
        (Arc::new(kind), values)
    }

    pub(crate) fn pick<S: Strategy>(&mut self, strategy: S) -> S::Value {
        strategy.new_tree(&mut self.0).expect("no filter").current()
    }

    fn kind(&mut self, depth: u32) -> Type {
        match self.pick(if depth == 0 { 0..12 } else { 0..33 }) {
            0 => Type::Boolean,
            1 => Type::Int,
            2 => Type::Long,
            3 => Type::Float,
            4 => Type::Double,
            5 => Type::Date,
            6 => Type::Time,
            7 => Type::Timestamp { utc: self.pick(any::<bool>()) },
            8 => Type::String,
            9 => Type::Bytes,
            10..12 => Type::Decimal { precision: self.pick(2..=38_u8), scale: self.pick(0..=2_u8) },
            12..19 => Type::List(self.kind(depth - 1).into()),
            19..26 => Type::Map(self.kind(depth - 1).into()),
            _ => struct_of((0..self.pick(1..4)).map(|index| (format!("f{index}"), self.kind(depth - 1)))),
        }
    }

    fn value(&mut self, kind: &Type) -> Value {
        if self.pick(0..5) == 0 { Value::Null } else { self.present(kind) }
    }

    fn text(&mut self) -> String {
        (0..self.pick(0..4)).map(|_| self.pick(any::<char>())).collect()
    }

    fn present(&mut self, kind: &Type) -> Value {
        match kind {
            Type::Boolean => Value::Boolean(self.pick(any::<bool>())),
            Type::Int => Value::Int(self.pick(any::<i32>())),
            // 53 significant bits, so that it also fits a column of doubles.
            Type::Long => Value::Long((self.pick(any::<i64>()) & !0x7ff) >> self.pick(0..64_u32)),
            Type::Float => Value::Float(self.pick(any::<f32>())),
            Type::Double => Value::Double(self.pick(proptest::num::f64::ANY)),
            Type::Date => Value::Date(self.pick(any::<i32>())),
            Type::Time => Value::Time(self.pick(0..86_400_000_000_i64)),
            Type::Timestamp { utc } => {
                Value::Timestamp { nanos: i128::from(self.pick(any::<i64>())) * 1_000, utc: *utc }
            }
            Type::String | Type::Json => Value::String(self.text()),
            Type::VariableDecimal | Type::Logical { .. } => unreachable!("not generated"),
            Type::Bytes => Value::Bytes((0..self.pick(0..4)).map(|_| self.pick(any::<u8>())).collect()),
            Type::Decimal { precision, scale } => Value::Decimal {
                unscaled: self.pick(any::<i128>()) % 10_i128.pow((*precision).into()),
                scale: *scale,
            },
            Type::List(item) => Value::List((0..self.pick(0..4)).map(|_| self.value(item)).collect()),
            Type::Map(value) => Value::Map(
                (0..self.pick(0..4))
                    .map(|index| (format!("{index}{}", self.text()), self.value(value)))
                    .collect(),
            ),
            Type::Struct(fields) => Value::Struct(
                fields.iter().map(|field| (field.name.clone(), self.value(&field.kind))).collect(),
            ),
        }
    }
}
