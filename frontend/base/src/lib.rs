//! Settings, metrics, access control and the metadata client of a frontend.

pub mod access;
pub mod audit;
pub mod bucket_check;
pub mod config;
pub mod cpu_bound;
pub mod deliberate_bugs;
pub mod health;
pub mod iam;
pub mod metadata_client;
pub mod metrics;
pub mod quota;
