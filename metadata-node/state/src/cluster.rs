//! The cluster itself: its nodes, its settings and the sessions of its frontends.

pub(crate) mod fence;
pub(crate) mod node;
pub(crate) mod session;
pub(crate) mod settings;
