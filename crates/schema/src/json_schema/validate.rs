//! Validation by `boon`, within the limits.

use std::collections::BTreeSet;

use boon::{
    CompileError, Compiler, Draft, ErrorKind, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError,
};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::graph::{Graph, Holds, IN_PLACE, Subschema, holds, type_of};
use super::pattern::translate;
use crate::budget::{Budget, VALUE_BYTES};
use crate::error::{SchemaError, ValueError, shorten};
use crate::limits::DEPTH_MAX;

const URL: &str = "schema:///";
/// Each level of a value may pass through a reference and a union.
const NESTING_MAX: usize = 3 * DEPTH_MAX + 3;

pub(super) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
}

impl Validator {
    pub(super) fn new(graph: &Graph) -> Result<Self, SchemaError> {
        let subschema = |id| Subschema { graph, id };
        let linked = (0..graph.nodes.len()).flat_map(|id| subschema(id).all("$ref")).map(|target| target.id);
        let targets: BTreeSet<_> = linked.chain([graph.root]).collect();
        let definitions: Map<_, _> =
            targets.iter().map(|id| (id.to_string(), write(subschema(*id), &targets))).collect();

        let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
        // The default loader reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(Draft::V2020_12);
        compiler.add_resource(URL, json!({"$defs": definitions})).map_err(SchemaError::invalid)?;
        let root = compiler.compile(&format!("{URL}{}", pointer(graph.root())), &mut schemas);
        Ok(Self { schemas, root: root.map_err(|error| explain(&error, graph))? })
    }

    pub(super) fn validate(&self, graph: &Graph, json: &RawValue) -> Result<(), ValueError> {
        let value = serde_json::from_str(json.get()).map_err(ValueError::invalid)?;
        measure(graph.root(), &value, &mut Budget::new(json.get().len()), 0)?;
        self.schemas.validate(&value, self.root).map_err(|error| {
            let cause = cause(&error);
            ValueError::Invalid { path: shorten(&cause.instance_location), reason: shorten(&cause.kind) }
        })
    }
}

/// Writes a subschema as draft 2020-12. `targets` are written separately, as definitions.
fn write(schema: Subschema<'_>, targets: &BTreeSet<usize>) -> Value {
    if schema.types == 0 && schema.assertions.is_empty() {
        return false.into();
    }
    let mut object = schema.assertions.clone();
    if let Some(Value::String(pattern)) = schema.assertions.get("pattern") {
        object.remove("pattern");
        if schema.graph.patterns.contains_key(pattern) {
            object.insert("pattern".into(), translate(pattern).into());
        }
    }
    // The library divides binary numbers, and would find that 19.99 is no multiple of 0.01.
    if object.get("multipleOf").and_then(Value::as_f64).is_some_and(|step| (step * 1024.0).fract() > 0.0) {
        object.remove("multipleOf");
    }
    let child = |child: Subschema<'_>| {
        if targets.contains(&child.id) { json!({"$ref": pointer(child)}) } else { write(child, targets) }
    };
    for keyword in schema.children.keys() {
        let key = |name: &str| if keyword == "patternProperties" { translate(name) } else { name.to_owned() };
        let value = match holds(keyword) {
            None => pointer(schema.one(keyword)).into(),
            Some(Holds::One) => child(schema.one(keyword)),
            Some(Holds::List) => schema.all(keyword).map(child).collect(),
            Some(Holds::Map) => {
                schema.named(keyword).map(|(name, named)| (key(name), child(named))).collect()
            }
        };
        object.insert(keyword.clone(), value);
    }
    object.into()
}

fn pointer(target: Subschema<'_>) -> String {
    format!("#/$defs/{}", target.id)
}

/// Names the place in the user's text, not in the definitions that the library has seen.
fn explain(error: &CompileError, graph: &Graph) -> SchemaError {
    let CompileError::ValidationError { src, .. } = error else { return SchemaError::invalid(error) };
    let cause = cause(src);
    let path = cause.instance_location.to_string();
    let (id, rest) = path.trim_start_matches("/$defs/").split_once('/').unwrap_or_default();
    let node = id.parse().ok().and_then(|id: usize| graph.nodes.get(id));
    SchemaError::invalid(format_args!("{}/{rest}: {}", node.map_or("", |node| &node.location), cause.kind))
}

/// The first specific error. In a union, it is that of a branch with the right type.
fn cause<'e, 's, 'v>(mut error: &'e ValidationError<'s, 'v>) -> &'e ValidationError<'s, 'v> {
    while let Some(inner) =
        error.causes.iter().min_by_key(|cause| matches!(cause.kind, ErrorKind::Type { .. }))
    {
        error = inner;
    }
    error
}

/// Visits each pair of subschema and value that the library may visit. Unions of references can make their number exponential.
fn measure(
    schema: Subschema<'_>,
    value: &Value,
    budget: &mut Budget,
    nesting: usize,
) -> Result<(), ValueError> {
    if nesting > NESTING_MAX {
        return Err(ValueError::TooDeep);
    }
    // An error holds the path of its value.
    budget.spend(VALUE_BYTES + 4 * nesting + schema.assertion_bytes / 16)?;
    if schema.allows_everything() || schema.types & type_of(value) == 0 {
        return Ok(());
    }
    let nesting = nesting + 1;
    for part in IN_PLACE.into_iter().flat_map(|keyword| schema.all(keyword)) {
        measure(part, value, budget, nesting)?;
    }
    match value {
        Value::String(text) => budget.spend(text.len())?,
        Value::Array(items) => {
            if schema.assertions.contains_key("uniqueItems") {
                budget.spend(value.to_string().len())?;
            }
            for (index, item) in items.iter().enumerate() {
                for child in schema
                    .all("contains")
                    .chain(schema.all("unevaluatedItems"))
                    .chain([schema.for_item(index)])
                {
                    measure(child, item, budget, nesting)?;
                }
            }
        }
        Value::Object(members) => {
            for (name, member) in members {
                budget.spend((1 + name.len()) * (1 + schema.all("patternProperties").len()))?;
                for child in schema.all("unevaluatedProperties").chain(schema.for_property(name)) {
                    if !child.allows_everything() {
                        measure(child, member, budget, nesting)?;
                    }
                }
                for child in schema.all("propertyNames") {
                    measure(child, &name.as_str().into(), budget, nesting)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}
