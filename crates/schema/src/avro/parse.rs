//! From text to a graph.

use std::collections::{BTreeMap, BTreeSet};

use apache_avro::error::Details;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, Name, RecordSchema, Schema, UuidSchema};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use super::graph::{Graph, Logical, Node, RecordField, Shape, Unit, without_namespace};
use super::rewrite::{
    HIDDEN_ALIASES, HIDDEN_CONNECT_NAME, HIDDEN_CONNECT_PARAMETERS, HIDDEN_DEFAULT, prepare,
};
use crate::error::SchemaError;
use crate::limits::DECIMAL_DIGITS_MAX;
use crate::model::Meaning;
use crate::source::Reference;

pub(super) fn parse(text: &str, references: &[Reference<'_>]) -> Result<Graph, SchemaError> {
    // The library parses a list of schemas in random order, but the fields of a record in the given order.
    let (mut fields, mut types, mut seen) = (Vec::new(), 0, BTreeSet::new());
    for text in
        references.iter().map(|reference| reference.text).filter(|text| seen.insert(*text)).chain([text])
    {
        let mut schema = crate::json::parse_schema(text)?;
        prepare(&mut schema, &mut types)?;
        fields.push(json!({"name": format!("_{}", fields.len()), "type": schema}));
    }
    let all = Schema::parse(json!({"type": "record", "name": "__schemas", "fields": fields}));
    let all = all.map_err(|error| match error.details() {
        Details::ParsePrimitive(name) => unknown_type(name),
        _ => SchemaError::invalid(error),
    })?;
    let Schema::Record(all) = all else { unreachable!("a record was parsed") };
    let (mut builder, mut root) = (Builder::default(), 0);
    for field in &all.fields {
        root = builder.add(&field.schema)?;
    }
    Ok(Graph { nodes: builder.nodes, root })
}

#[derive(Default)]
struct Builder {
    nodes: Vec<Node>,
    names: BTreeMap<String, usize>,
}

impl Builder {
    fn add(&mut self, schema: &Schema) -> Result<usize, SchemaError> {
        let id = self.nodes.len();
        self.nodes.push(Node { logical: logical(schema), ..Node::default() });
        self.nodes[id].shape = match schema {
            Schema::Ref { name } => {
                self.nodes.pop();
                let name = name.fullname(None);
                return self.names.get(&name).copied().ok_or_else(|| unknown_type(&name));
            }
            Schema::Null => Shape::Null,
            Schema::Boolean => Shape::Boolean,
            Schema::Int | Schema::Date | Schema::TimeMillis => Shape::Int,
            Schema::Long
            | Schema::TimeMicros
            | Schema::TimestampMillis
            | Schema::TimestampMicros
            | Schema::TimestampNanos
            | Schema::LocalTimestampMillis
            | Schema::LocalTimestampMicros
            | Schema::LocalTimestampNanos => Shape::Long,
            Schema::Float => Shape::Float,
            Schema::Double => Shape::Double,
            Schema::String | Schema::Uuid(UuidSchema::String) => Shape::String,
            Schema::Fixed(fixed)
            | Schema::Duration(fixed)
            | Schema::Uuid(UuidSchema::Fixed(fixed))
            | Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Fixed(fixed), .. }) => {
                self.define(id, &fixed.name, &fixed.attributes)?;
                Shape::Fixed(fixed.size)
            }
            Schema::Bytes | Schema::BigDecimal | Schema::Uuid(UuidSchema::Bytes) | Schema::Decimal(_) => {
                Shape::Bytes
            }
            Schema::Array(array) => Shape::Array(self.add(&array.items)?),
            Schema::Map(map) => Shape::Map(self.add(&map.types)?),
            Schema::Union(union) => Shape::Union(
                union.variants().iter().map(|branch| self.add(branch)).collect::<Result<_, _>>()?,
            ),
            Schema::Enum(schema) => {
                self.define(id, &schema.name, &schema.attributes)?;
                self.nodes[id].positions = schema.symbols.iter().cloned().zip(0..).collect();
                Shape::Enum { symbols: schema.symbols.clone(), has_default: schema.default.is_some() }
            }
            Schema::Record(record) => self.record(id, record)?,
        };
        Ok(id)
    }

    fn record(&mut self, id: usize, record: &RecordSchema) -> Result<Shape, SchemaError> {
        self.define(id, &record.name, &record.attributes)?;
        let mut fields = Vec::new();
        for field in &record.fields {
            self.nodes[id].positions.insert(field.name.clone(), fields.len());
            fields.push(RecordField {
                name: field.name.as_str().into(),
                aliases: field.aliases.as_slice().into(),
                meaning: match field.custom_attributes.get(HIDDEN_CONNECT_NAME).and_then(|name| name.as_str())
                {
                    Some(name) => Meaning::of_connect(name),
                    None => Meaning::of_source_column(|name| {
                        field.custom_attributes.get(HIDDEN_CONNECT_PARAMETERS)?.get(name)?.as_str()
                    }),
                },
                node: self.add(&field.schema)?,
                default: field
                    .custom_attributes
                    .get(HIDDEN_DEFAULT)
                    .and_then(|value| to_raw_value(value).ok()),
            });
        }
        Ok(Shape::Record(fields))
    }

    fn define(
        &mut self,
        id: usize,
        name: &Name,
        attributes: &BTreeMap<String, Value>,
    ) -> Result<(), SchemaError> {
        let name = name.fullname(None);
        if self.names.insert(name.clone(), id).is_some() {
            return Err(SchemaError::invalid(format_args!("type {name} is defined twice")));
        }
        if let Some(aliases) = attributes.get(HIDDEN_ALIASES) {
            let aliases: Vec<&str> = serde::Deserialize::deserialize(aliases).map_err(|_| {
                SchemaError::invalid(format_args!("the aliases of {name} are not an array of strings"))
            })?;
            self.nodes[id].aliases =
                aliases.into_iter().map(|alias| without_namespace(alias).to_owned()).collect();
        }
        self.nodes[id].name = name;
        Ok(())
    }
}

/// Other logical types are read as their underlying type.
fn logical(schema: &Schema) -> Option<Logical> {
    Some(match schema {
        Schema::Decimal(decimal) if decimal.precision.get() <= DECIMAL_DIGITS_MAX => Logical::Decimal {
            precision: decimal.precision.get().try_into().ok()?,
            scale: decimal.scale.try_into().ok()?,
        },
        Schema::Uuid(UuidSchema::Fixed(_)) => Logical::Uuid,
        Schema::Date => Logical::Date,
        Schema::TimeMillis => Logical::Time(Unit::Millis),
        Schema::TimeMicros => Logical::Time(Unit::Micros),
        Schema::TimestampMillis => Logical::Timestamp { unit: Unit::Millis, utc: true },
        Schema::TimestampMicros => Logical::Timestamp { unit: Unit::Micros, utc: true },
        Schema::TimestampNanos => Logical::Timestamp { unit: Unit::Nanos, utc: true },
        Schema::LocalTimestampMillis => Logical::Timestamp { unit: Unit::Millis, utc: false },
        Schema::LocalTimestampMicros => Logical::Timestamp { unit: Unit::Micros, utc: false },
        Schema::LocalTimestampNanos => Logical::Timestamp { unit: Unit::Nanos, utc: false },
        _ => return None,
    })
}

fn unknown_type(name: &str) -> SchemaError {
    SchemaError::invalid(format_args!(
        "unknown type {name:?}: define it before its use, or list it in `references`"
    ))
}
