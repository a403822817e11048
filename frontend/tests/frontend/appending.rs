//! Appends over HTTP.

pub(crate) mod appends;
pub(crate) mod invalid_appends;
mod once;
pub(crate) mod quorum;
pub(crate) mod request_bodies;
pub(crate) mod round_trips;
pub(crate) mod timestamps;
pub(crate) mod unset_timestamps;
mod wrong_machine;
