//! The rules above the [floor](FeatureLevel::FLOOR): the only ones that a serving cluster can lack.
//!
//! When the floor reaches a gate, the build fails. Move the constant to `rules.rs` if `apply` uses it, and delete all its other
//! uses.

use super::FeatureLevel;

macro_rules! gates {
    ($($(#[$doc:meta])* $name:ident = $level:ident;)*) => {
        impl FeatureLevel {
            $($(#[$doc])* pub const $name: Self = Self::$level;)*
        }

        $(const _: u32 = carnax_rpc::level::above_floor(FeatureLevel::$name.0);)*
    };
}

gates! {
    /// A token can have the grant `alter` on groups.
    ALTER_ON_GROUPS = V0_8;
    /// Nodes refuse callers that prove neither a certificate nor the server key.
    SERVER_KEY = V0_8;
    /// An erasure of keys also covers the dead letters and error texts of their jobs.
    ERASURE_OF_LETTERS = V0_8;
    /// A partition remembers that it has lost records whose keys belong into other partitions.
    LOST_STRAYS = V0_8;
    /// Retention counts from the append of a record, whatever its timestamp.
    AGE_FROM_APPEND = V0_8;
    /// Offsets of groups expire only below the log start, and unused groups are evicted near a limit.
    KEPT_OFFSETS = V0_8;
    /// Retention waits for dead letters, and queues count each job and letter that is removed unfinished.
    COUNTED_LOSSES = V0_8;
    /// A queue with `order=key` has no unfinished jobs from before its topic got more partitions.
    ORDERED_GROWTH = V0_8;
    /// A change of only the settings of a queue does not create it.
    SETTINGS_NEED_QUEUE = V0_8;
    /// Plans name inline slices without their bytes, which `ReadInlineSlices` returns. Below it, plans end at a limit of
    /// inline bytes, and workers depend on `RepeatedSlices`.
    INLINE_READS = V0_8;
    /// Nodes refuse with the codes `disk_full` and `clock_uncertain` instead of `unavailable`.
    REFUSAL_CODES = V0_8;
}
