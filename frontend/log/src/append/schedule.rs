//! The timing policies of the append path: when a segment is closed, and where its records go.
//!
//! Design: `docs/dev/design/put-budget.md`.

pub(crate) mod close;
pub(crate) mod expected_appends;
pub(crate) mod inline_budget;
pub(crate) mod inline_pace;
pub(crate) mod put_budget;
pub(crate) mod upload_load;
pub(crate) mod upload_pace;
