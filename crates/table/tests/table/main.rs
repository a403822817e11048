//! Tables through the public interface, with a map as the bucket.

mod bucket;
mod copying;
mod external;
mod keys;
mod metadata;
mod periods;
mod plain;
mod random;
mod typed;
mod versions;
