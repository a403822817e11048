//! Subschemas that refer to each other by index.

use std::collections::BTreeMap;
use std::ops::Deref;

use regex_automata::meta::Regex;
use serde_json::{Map, Value};

/// A set of JSON types, with one bit for each.
pub(super) type Types = u8;
pub(super) const NULL: Types = 1;
pub(super) const BOOLEAN: Types = 2;
pub(super) const INTEGER: Types = 4;
pub(super) const FRACTION: Types = 8;
pub(super) const NUMBER: Types = INTEGER | FRACTION;
pub(super) const STRING: Types = 16;
pub(super) const ARRAY: Types = 32;
pub(super) const OBJECT: Types = 64;
pub(super) const ALL: Types = 127;
pub(super) const TYPE_NAMES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("integer", INTEGER),
    ("number", NUMBER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

/// The index of the schema `true`, which stands for an absent keyword.
const ANY: usize = 0;

/// Keywords whose subschemas apply to the value itself.
pub(super) const IN_PLACE: [&str; 9] =
    ["$ref", "allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependentSchemas"];

/// How a keyword holds subschemas.
pub(super) enum Holds {
    One,
    List,
    Map,
}

pub(super) fn holds(keyword: &str) -> Option<Holds> {
    match keyword {
        "not"
        | "if"
        | "then"
        | "else"
        | "items"
        | "contains"
        | "unevaluatedItems"
        | "propertyNames"
        | "additionalProperties"
        | "unevaluatedProperties" => Some(Holds::One),
        "allOf" | "anyOf" | "oneOf" | "prefixItems" => Some(Holds::List),
        "properties" | "patternProperties" | "dependentSchemas" | "definitions" | "$defs" => Some(Holds::Map),
        _ => None,
    }
}

pub(super) fn type_of(value: &Value) -> Types {
    match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if number.as_f64().is_some_and(|number| number.fract() == 0.0) => INTEGER,
        Value::Number(_) => FRACTION,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) root: usize,
    /// The regular expressions that the validator supports.
    pub(super) patterns: BTreeMap<String, Regex>,
    pub(super) pattern_bytes: usize,
}

#[derive(Default)]
pub(super) struct Node {
    /// The name of the reference, `#`, and a JSON pointer.
    pub(super) location: String,
    /// What `type`, `enum` and `const` allow. Empty for the schema `false`.
    pub(super) types: Types,
    /// The keywords that restrict a value without a subschema.
    pub(super) assertions: Map<String, Value>,
    /// The size of `assertions` as text.
    pub(super) assertion_bytes: usize,
    pub(super) format: String,
    /// By keyword, in the order of the text. Only those of a [`Holds::Map`] have names.
    pub(super) children: BTreeMap<String, Vec<(String, usize)>>,
    pub(super) properties: BTreeMap<String, usize>,
}

impl Graph {
    pub(super) fn new() -> Self {
        Self {
            nodes: vec![Node { types: ALL, ..Node::default() }],
            root: ANY,
            patterns: BTreeMap::new(),
            pattern_bytes: 0,
        }
    }

    pub(super) fn root(&self) -> Subschema<'_> {
        Subschema { graph: self, id: self.root }
    }
}

/// A node with its graph.
#[derive(Clone, Copy)]
pub(super) struct Subschema<'a> {
    pub(super) graph: &'a Graph,
    pub(super) id: usize,
}

impl<'a> Subschema<'a> {
    pub(super) fn named(self, keyword: &str) -> impl ExactSizeIterator<Item = (&'a str, Self)> + use<'a> {
        let children = self.graph.nodes[self.id].children.get(keyword).map_or(&[][..], Vec::as_slice);
        children.iter().map(move |(name, id)| (name.as_str(), Self { id: *id, ..self }))
    }

    pub(super) fn all(self, keyword: &str) -> impl ExactSizeIterator<Item = Self> + use<'a> {
        self.named(keyword).map(|(_, child)| child)
    }

    pub(super) fn one(self, keyword: &str) -> Self {
        self.all(keyword).next().unwrap_or(Self { id: ANY, ..self })
    }

    pub(super) fn has(self, keyword: &str) -> bool {
        self.children.contains_key(keyword)
    }

    /// The subschemas that a value must also match.
    pub(super) fn parts(self) -> impl Iterator<Item = Self> {
        self.all("$ref").chain(self.all("allOf"))
    }

    /// The subschemas that the property `name` must match; at least one.
    pub(super) fn for_property(self, name: &str) -> Vec<Self> {
        let declared = self.properties.get(name).map(|&id| Self { id, ..self });
        let matching = self
            .named("patternProperties")
            .filter(|(pattern, _)| self.graph.patterns[*pattern].is_match(name));
        let found: Vec<_> = declared.into_iter().chain(matching.map(|(_, child)| child)).collect();
        if found.is_empty() { vec![self.one("additionalProperties")] } else { found }
    }

    pub(super) fn for_item(self, index: usize) -> Self {
        let prefix = self.children.get("prefixItems").and_then(|items| items.get(index));
        prefix.map_or_else(|| self.one("items"), |&(_, id)| Self { id, ..self })
    }

    pub(super) fn allows_everything(self) -> bool {
        self.types == ALL && self.assertions.is_empty() && self.children.is_empty()
    }

    /// The work of looking at each keyword and child once.
    pub(super) fn size(self) -> usize {
        1 + self.assertion_bytes / 8 + self.children.values().map(Vec::len).sum::<usize>()
    }
}

impl Deref for Subschema<'_> {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.graph.nodes[self.id]
    }
}
