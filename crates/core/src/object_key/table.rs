//! Keys of the files of tables. They have no incarnation, so one bucket policy covers a table for life.

use serde::{Deserialize, Serialize};

use crate::id::{TableFileId, TableId};

/// The prefix of all tables.
pub const TABLES: &str = "tables/";

/// The prefix of all files of a table.
pub fn table_folder(table: TableId) -> String {
    format!("{TABLES}{table}/")
}

/// The key of a metadata file. ClickHouse accepts only names that start with the number of the version, and Trino behind Glue
/// only those that continue with a [UUID](TableFileId::is_uuid).
pub fn table_metadata(table: TableId, number: u64, file: TableFileId) -> String {
    let file = if file.is_uuid() { uuid(file) } else { file.to_string() };
    format!("{}metadata/{number:05}-{file}.metadata.json", table_folder(table))
}

/// The ids in the key of a data file, manifest, manifest list or metadata file; `None` for any other key.
pub fn parse_table_file(key: &str) -> Option<(TableId, TableFileId)> {
    let (table, path) = key.strip_prefix(TABLES)?.split_once('/')?;
    let (folder, name) = path.split_once('/')?;
    let file = match (folder, name.split_once('.')?) {
        ("data", (file, "parquet")) | ("metadata", (file, "avro")) => file.parse().ok()?,
        ("metadata", (stem, "metadata.json")) => {
            let (_, file) = stem.split_once('-').filter(|(number, _)| number.parse::<u64>().is_ok())?;
            file.parse().ok().or_else(|| parse_uuid(file))?
        }
        _ => return None,
    };
    Some((table.parse().ok()?, file))
}

fn uuid(file: TableFileId) -> String {
    let digits = format!("{:032x}", u128::from_be_bytes(file.to_bytes()));
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-")
}

/// The random UUID of a file that an engine has written has no time, and is not accepted.
fn parse_uuid(text: &str) -> Option<TableFileId> {
    let number = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    let file = TableFileId::from_bytes(number.to_be_bytes()).into_uuid();
    (uuid(file) == text).then_some(file)
}

/// Names a [metadata file](crate::object_key::table_metadata) of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TableVersion {
    /// 1, 2, 3 … A restore can lead to another version with the same number.
    pub number: u64,
    pub file: TableFileId,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_that_exports_write_are_recognized() {
        let (table, file) = (TableId::from_bytes([1; 16]), TableFileId::from_bytes([2; 16]));
        let parse =
            |path: &str| parse_table_file(&(table_folder(table) + &path.replace("ID", &file.to_string())));
        assert_eq!(parse_table_file(&table_metadata(table, 7, file)), Some((table, file)));
        for path in ["data/ID.parquet", "metadata/ID.avro", "metadata/123456-ID.metadata.json"] {
            assert_eq!(parse(path), Some((table, file)), "{path}");
        }
        for path in
            ["", "data/ID.avro", "data/a/ID.parquet", "data/ID.parquet.copy", "metadata/old-ID.metadata.json"]
        {
            assert_eq!(parse(path), None, "{path}");
        }
    }

    #[test]
    fn a_uuid_keeps_the_time_of_its_file() {
        let (table, plain) = (TableId::from_bytes([1; 16]), TableFileId::from_bytes([2; 16]));
        let file = plain.into_uuid();
        assert_eq!((plain.is_uuid(), file.is_uuid(), file.time()), (false, true, plain.time()));
        let key = table_metadata(table, 7, file);
        assert!(key.ends_with("/metadata/00007-82020202-0202-8202-8202-020202020202.metadata.json"), "{key}");
        assert_eq!(parse_table_file(&key), Some((table, file)));
        let protected = plain.into_protected();
        assert_eq!((file.is_protected(), protected.is_protected()), (false, true));
        assert_eq!(protected.time(), plain.time());
        assert_eq!(parse_table_file(&table_metadata(table, 7, protected)), Some((table, protected)));
        for (own, foreign) in
            [("-8202-8202", "-4202-8202"), ("-82020202", "-02020202"), ("2-8202-", "28202-")]
        {
            assert_eq!(parse_table_file(&key.replace(own, foreign)), None, "{foreign}");
        }
    }
}
