//! Merges, key compaction, manifest pages, retention and orphans.

pub(crate) mod agenda;
pub(crate) mod compaction_lag;
pub(crate) mod compaction_turns;
pub(crate) mod compaction_worker;
pub(crate) mod erasure;
pub(crate) mod key_compaction;
pub(crate) mod manifests;
pub(crate) mod merging;
pub(crate) mod next_job;
pub(crate) mod orphans;
pub(crate) mod page_in;
pub(crate) mod retention;
pub(crate) mod rounds;
pub(crate) mod tables;
pub(crate) mod timestamps;
