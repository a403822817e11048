//! Compares the decoder with that of `rmp_serde`, on a type that has every shape of serde.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::{Just, ProptestConfig, Strategy, any};
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use proptest::{collection, option, prop_oneof, proptest};
use serde::{Deserialize, Serialize};

use crate::decoder::DEPTH_MAX;
use crate::{Decoder, decode};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Value {
    Plain,
    Empty((), Unit),
    Numbers(u8, u64, i64, u128, i128),
    Floats(f32, f64),
    Text(Newtype, char),
    Binary(Bytes, Vec<u8>),
    Row(Row),
    Untagged(Untagged),
    List(Vec<Value>),
    Map(BTreeMap<(u8, bool), Value>),
    Fields { optional: Option<Box<Value>> },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Unit;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Newtype(String);

/// A row that has gained a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Row(bool, #[serde(default, skip_serializing_if = "Option::is_none")] Option<u16>);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Pair(u8, i32),
    Flat {
        #[serde(flatten)]
        inner: Older,
    },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Older {
    known: u32,
}

#[derive(Serialize)]
struct Newer {
    added: Value,
    known: u32,
}

fn values() -> impl Strategy<Value = Value> {
    let leaves = prop_oneof![
        Just(Value::Plain),
        Just(Value::Empty((), Unit)),
        // The shift reaches every width of an integer.
        (0..64u8, any::<(u64, i64, u128, i128)>()).prop_map(|(shift, (a, b, c, d))| Value::Numbers(
            shift,
            a >> shift,
            b >> shift,
            c,
            d
        )),
        any::<(f32, f64)>().prop_map(|(single, double)| Value::Floats(single, double)),
        any::<(String, char)>().prop_map(|(text, letter)| Value::Text(Newtype(text), letter)),
        any::<Vec<u8>>().prop_map(|bytes| Value::Binary(bytes.clone().into(), bytes)),
        any::<(bool, Option<u16>)>().prop_map(|(first, added)| Value::Row(Row(first, added))),
        any::<(u8, i32)>().prop_map(|(a, b)| Value::Untagged(Untagged::Pair(a, b))),
        any::<u32>().prop_map(|known| Value::Untagged(Untagged::Flat { inner: Older { known } })),
    ];
    leaves.prop_recursive(3, 24, 6, |inner| {
        prop_oneof![
            collection::vec(inner.clone(), 0..6).prop_map(Value::List),
            collection::btree_map(any::<(u8, bool)>(), inner.clone(), 0..6).prop_map(Value::Map),
            option::of(inner.prop_map(Box::new)).prop_map(|optional| Value::Fields { optional }),
        ]
    })
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_value_is_read_whole_and_a_part_of_it_is_refused(value in values(), cut: Index) {
        let bytes = encode(&value);
        let mut decoder = Decoder::new(&bytes);
        assert_eq!(Value::deserialize(&mut decoder).unwrap(), value);
        assert_eq!((decoder.rest().len(), decoder.unknown_field()), (0, None));
        decode::<Value>(&bytes[..cut.index(bytes.len())]).unwrap_err();
    }

    #[test]
    fn damaged_bytes_are_refused_or_read_as_the_reference_reads_them(value in values(), at: Index) {
        let mut bytes = encode(&value);
        for byte in (0xc0..=0xdf).chain([0x00, 0x7f, 0x80, 0x81, 0x90, 0x91, 0xa0, 0xa1, 0xff]) {
            *at.get_mut(&mut bytes) = byte;
            if let Ok(read) = decode::<Value>(&bytes) {
                let reference: Value = rmp_serde::from_slice(&bytes).unwrap();
                // Their texts are compared because NaN differs from itself.
                assert_eq!(format!("{read:?}"), format!("{reference:?}"));
            }
        }
    }

    #[test]
    fn an_unknown_field_is_skipped_and_named(added in values(), known: u32) {
        let bytes = encode(&Newer { added, known });
        let mut decoder = Decoder::new(&bytes);
        assert_eq!(Older::deserialize(&mut decoder).unwrap(), Older { known });
        assert_eq!(decoder.unknown_field(), Some("added"));
    }
}

#[test]
fn lengths_of_every_width_are_read() {
    type Long = (String, Bytes, Vec<u8>, BTreeMap<usize, ()>);
    for length in [0, 15, 16, 31, 32, 255, 256, 65_535, 65_536] {
        let map = (0..length).map(|key| (key, ())).collect();
        let value: Long = ("x".repeat(length), vec![1; length].into(), vec![2; length], map);
        assert!(decode::<Long>(&encode(&value)).unwrap() == value, "{length}");
    }
}

#[test]
fn surplus_items_false_lengths_and_deep_nesting_are_refused() {
    let surplus = decode::<(u8, u8)>(&encode(&(1, 2, 3, 4))).unwrap_err();
    assert_eq!(surplus.to_string(), "2 more items than expected");
    let false_length = decode::<Vec<u64>>(&[0xdd, 0xff, 0xff, 0xff, 0xff]).unwrap_err();
    assert_eq!(false_length.to_string(), "unexpected end of the data");

    let deep = (0..DEPTH_MAX / 2).fold(Value::Plain, |inner, _| Value::List(vec![inner]));
    let error = decode::<Value>(&encode(&deep)).unwrap_err();
    assert_eq!(error.to_string(), "values nested too deeply: limit 128");
    let wide = Value::List(vec![Value::List(Vec::new()); 1_000]);
    assert_eq!(decode::<Value>(&encode(&wide)).unwrap(), wide);
}
