//! Makes the demo and all test commands share one build. This crate has no code.
//!
//! Cargo compiles a library again for each set of features, together with everything that depends on it, and the set
//! depends on the packages that a command selects. The manifest of this crate enables all features that the workspace
//! uses, and the tests of every crate depend on it. A test of `carnax-tidy` names the features that are missing here.
