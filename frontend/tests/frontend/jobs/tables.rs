//! Tables: exports, their columns, deletion, and the catalog.

mod catalog;
mod columns;
mod compacted;
mod damaged;
mod deleting;
mod exporting;
mod reader;
