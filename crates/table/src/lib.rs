//! Records as Apache Iceberg tables: columns, Parquet files, manifests and metadata; no I/O.
