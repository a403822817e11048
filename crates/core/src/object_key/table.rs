//! Keys of the files of tables. They have no incarnation, so one bucket policy covers a table for life.

use crate::id::{TableFileId, TableId};

/// The prefix of all tables.
pub const TABLES: &str = "tables/";

/// The prefix of all files of a table.
pub fn table_folder(table: TableId) -> String {
    format!("{TABLES}{table}/")
}

/// The key of a metadata file. ClickHouse accepts only names that start with the number of the version.
pub fn table_metadata(table: TableId, number: u64, file: TableFileId) -> String {
    format!("{}metadata/{number:05}-{file}.metadata.json", table_folder(table))
}

/// The ids in the key of a data file, manifest, manifest list or metadata file; `None` for any other key.
pub fn parse_table_file(key: &str) -> Option<(TableId, TableFileId)> {
    let (table, path) = key.strip_prefix(TABLES)?.split_once('/')?;
    let (folder, name) = path.split_once('/')?;
    let file = match (folder, name.split_once('.')?) {
        ("data", (file, "parquet")) | ("metadata", (file, "avro")) => file,
        ("metadata", (stem, "metadata.json")) => {
            stem.split_once('-').filter(|(number, _)| number.parse::<u64>().is_ok())?.1
        }
        _ => return None,
    };
    Some((table.parse().ok()?, file.parse().ok()?))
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
}
