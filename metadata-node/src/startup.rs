//! What a node needs before it serves: its environment, its identity and its cluster.

pub(crate) mod bootstrap;
pub(crate) mod bucket_identity;
pub(crate) mod components;
pub(crate) mod identity;
pub(crate) mod join;
pub(crate) mod lifecycle;
pub(crate) mod obstacle;
pub(crate) mod pairing;
pub(crate) mod traces;
pub(crate) mod waiting;
