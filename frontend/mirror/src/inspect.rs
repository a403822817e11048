//! Examines a source before a mirror is created, and compares it with the copy afterwards. Nothing is changed.

mod check;
mod findings;
mod records;
mod schemas;
mod uncopied;
mod vendors;
mod verify;

pub use check::check;
pub use findings::MirrorFinding;
pub use records::{ComparedRecords, MirrorRange, compare};
pub use schemas::check_schema_ids;
pub use uncopied::{Occasion, left_behind};
pub use verify::verify;
