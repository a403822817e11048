//! The calls between frontends and metadata nodes, with one current message for each call.
//!
//! This crate is not published, so a message may gain fields. Each needs a default, because servers of two versions call
//! each other during an upgrade.
//!
//! Releases up to 0.3 exported their messages from `carnax-core`, where they cannot change. A message is re-exported
//! from there until it needs a change; a definition in this crate then replaces it under the same name.

/// Implements [`Call`] for requests. The name of a request is its name on the wire.
#[macro_export]
macro_rules! calls {
    (made by $callers:ident: $($request:ident => $reply:ty;)*) => {
        $(impl $crate::Call for $request {
            const NAME: &'static str = stringify!($request);
            const CALLERS: $crate::Callers = $crate::Callers::$callers;
            type Reply = $reply;
        })*
    };
}

pub use carnax_core::metadata::*;
