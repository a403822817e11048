//! Fetches and event streams over HTTP.

mod downloads;
pub(crate) mod fetch_partitions;
pub(crate) mod fetches;
mod inline_slices;
mod key_costs;
mod key_placement;
pub(crate) mod keys;
pub(crate) mod polling;
pub(crate) mod reading;
pub(crate) mod streams;
mod tails;
