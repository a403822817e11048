//! Tables: exports, their columns, deletion, and the catalog.

mod catalog;
mod columns;
mod deleting;
mod exporting;
mod reader;
