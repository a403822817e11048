//! Stored rows as values, for people. Long texts and lists are shortened, and a map is a list of its entries.

use carnax_schema::Value;

use crate::columns::{Column, Columns, Kind, Primitive};
use crate::error::Error;
use crate::reader::{Reader, StoredRow};
use crate::scalar::{Levels, Scalar};

/// Bytes that are shown of a text or a binary value.
const TEXT_BYTES_MAX: usize = 1_024;
/// Items that are shown of a list or a map.
const ITEMS_MAX: usize = 100;
/// The memory of a value besides its text.
const VALUE_BYTES: usize = 128;
/// Rows are omitted from the end beyond this size.
const BYTES_MAX: usize = 8 * 1024 * 1024;

/// Collects some rows of a table.
#[derive(Debug)]
pub struct Preview {
    columns: Vec<Column>,
    rows: Vec<Row>,
    rows_max: usize,
    bytes: usize,
}

#[derive(Debug)]
struct Row {
    /// The position in its row group.
    index: usize,
    values: Vec<Value>,
    bytes: usize,
}

/// A primitive column, and the position of each column on the way to it among its siblings.
struct Leaf {
    id: i32,
    kind: Primitive,
    path: Vec<usize>,
}

impl Preview {
    /// An empty preview.
    pub fn new(columns: &Columns, rows_max: usize) -> Self {
        Self { columns: columns.all(), rows: Vec::new(), rows_max, bytes: 0 }
    }

    /// Whether it takes no further rows.
    pub fn is_full(&self) -> bool {
        self.rows.len() >= self.rows_max
    }

    /// Adds the first of some rows of a row group, which are in the order of the file.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if the file is damaged.
    pub fn add(&mut self, file: &Reader, group: usize, rows: &[StoredRow]) -> Result<(), Error> {
        let first = self.rows.len();
        let empty = |row: &StoredRow| Row {
            index: row.index,
            values: vec![Value::Null; self.columns.len()],
            bytes: 0,
        };
        self.rows.extend(rows.iter().take(self.rows_max - first).map(empty));
        for leaf in leaves(file, &self.columns, &[]) {
            if self.rows.len() <= first {
                break;
            }
            // The index of the current item in each list on the path, from the outermost.
            let mut items = vec![0; leaf.path.len()];
            file.cells(group, leaf.id, &mut |index, Levels { definition, repetition }, scalar| {
                let new = self.rows.get_mut(first..).unwrap_or_default();
                let Ok(position) = new.binary_search_by_key(&index, |row| row.index) else { return };
                for (depth, item) in (1..).zip(&mut items).filter(|(depth, _)| *depth >= repetition) {
                    *item = if depth == repetition { *item + 1 } else { 0 };
                }
                if items.iter().any(|item| *item >= ITEMS_MAX) {
                    return;
                }
                let (row, top) = (&mut new[position], leaf.path[0]);
                let value = scalar.map_or(Value::Null, |scalar| shown(&scalar, leaf.kind));
                let bytes = VALUE_BYTES + if let Value::String(text) = &value { text.len() } else { 0 };
                if let Some(place) =
                    place(&mut row.values[top], &self.columns[top], &leaf.path[1..], &items, definition)
                {
                    *place = value;
                }
                row.bytes += bytes;
                self.bytes += bytes;
                while self.bytes > BYTES_MAX && self.rows.len() > 1 {
                    self.bytes -= self.rows.pop().map_or(0, |last| last.bytes);
                    self.rows_max = self.rows.len();
                }
            })?;
        }
        Ok(())
    }

    /// The values of each row, in the order of [`Columns::describe`].
    pub fn finish(self) -> Vec<Vec<Value>> {
        self.rows.into_iter().map(|row| row.values).collect()
    }
}

/// The primitive columns that a file has.
fn leaves(file: &Reader, columns: &[Column], parent: &[usize]) -> Vec<Leaf> {
    let mut found = Vec::new();
    for (position, column) in columns.iter().enumerate() {
        let path = [parent, &[position]].concat();
        match column.kind {
            Kind::Primitive(kind) => {
                found.extend(file.first_leaf(std::slice::from_ref(column)).map(|id| Leaf { id, kind, path }));
            }
            _ => found.extend(leaves(file, column.kind.children(), &path)),
        }
    }
    found
}

/// Creates the structs and items that a definition level says are present. Returns the place of the leaf if it is, too.
fn place<'a>(
    value: &'a mut Value,
    column: &Column,
    path: &[usize],
    items: &[usize],
    definition: i16,
) -> Option<&'a mut Value> {
    let definition = Some(definition - i16::from(!column.required)).filter(|left| *left >= 0)?;
    let Some((&child, path)) = path.split_first() else { return Some(value) };
    let children = column.kind.children();
    if matches!(column.kind, Kind::Struct(_)) {
        return place(field(value, children, child)?, &children[child], path, items, definition);
    }
    if matches!(value, Value::Null) {
        *value = Value::List(Vec::new());
    }
    let (Value::List(list), 1.., Some((&index, items))) = (value, definition, items.split_first()) else {
        return None;
    };
    list.resize(list.len().max(index + 1), Value::Null);
    let item = &mut list[index];
    let item = if matches!(column.kind, Kind::Map(_)) { field(item, children, child)? } else { item };
    place(item, &children[child], path, items, definition - 1)
}

fn field<'a>(value: &'a mut Value, columns: &[Column], position: usize) -> Option<&'a mut Value> {
    if matches!(value, Value::Null) {
        *value =
            Value::Struct(columns.iter().map(|column| (column.name.as_str().into(), Value::Null)).collect());
    }
    let Value::Struct(fields) = value else { return None };
    Some(&mut fields[position].1)
}

fn shown(scalar: &Scalar<'_>, kind: Primitive) -> Value {
    match scalar {
        // Browsers would round it.
        Scalar::Integer(number)
            if kind == Primitive::Long && number.unsigned_abs() >> f64::MANTISSA_DIGITS > 0 =>
        {
            Value::String(number.to_string())
        }
        Scalar::Bytes(bytes) => {
            let start = match str::from_utf8(bytes) {
                Ok(text) if kind == Primitive::String || !text.contains(char::is_control) => {
                    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
                }
                _ => bytes[..bytes.len().min(TEXT_BYTES_MAX)].escape_ascii().to_string(),
            };
            Value::String(start + if bytes.len() > TEXT_BYTES_MAX { "…" } else { "" })
        }
        _ => {
            let value = scalar.to_value(kind).unwrap_or(Value::Null);
            let text = |sign| Value::String(if sign > 0 { "infinity" } else { "-infinity" }.to_owned());
            value.infinity().map_or(value, text)
        }
    }
}
