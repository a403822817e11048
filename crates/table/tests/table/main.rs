//! Tables through the public interface, with a map as the bucket.
#![cfg(test)]

mod bounds;
mod bucket;
mod copying;
mod database;
mod documents;
mod external;
mod failures;
mod history;
mod keys;
mod metadata;
mod migrations;
mod periods;
mod plain;
mod random;
mod ranges;
mod typed;
mod versions;
