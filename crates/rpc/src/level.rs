//! The feature levels at which this build serves.
//!
//! A feature that code outside `apply` checks gets a constant here, made with [`above_floor`].
//!
//! Design: `docs/dev/design/feature-levels.md`.

/// The level of this build.
pub const CURRENT: u32 = 17;
/// The level of the previous release, and the lowest one at which a cluster serves.
pub const FLOOR: u32 = CURRENT - 1;

/// Nodes serve [`RepeatCalls`](crate::RepeatCalls).
pub const REPEAT_CALLS: u32 = above_floor(17);

/// Returns the level of a feature that is checked outside `apply`.
///
/// # Panics
/// If every serving cluster has the feature. In a constant, that stops the build until its checks are deleted.
pub const fn above_floor(level: u32) -> u32 {
    assert!(level > FLOOR, "every serving cluster has this feature: delete its checks outside `apply`");
    level
}
