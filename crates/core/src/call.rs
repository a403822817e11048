//! The shapes of calls between servers. `carnax-rpc` has the messages, and `carnax-platform` the transport.
//!
//! Messages are encoded as MessagePack with named fields in gRPC frames. Errors are [`Problem`](crate::problem::Problem)s. For
//! calls that only the leader can serve, other nodes return `not_leader`, with the leader in the facts if it is known.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A call with one reply.
pub trait Call: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name of the call on the wire; never changes.
    const NAME: &'static str;
    /// The roles that can make the call.
    const CALLERS: Callers;
    /// The reply type.
    type Reply: Serialize + DeserializeOwned + Send + Sync + 'static;
}

/// A call with a stream of replies.
pub trait StreamCall: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name of the call on the wire; never changes.
    const NAME: &'static str;
    /// The roles that can make the call.
    const CALLERS: Callers;
    /// The type of one reply.
    type Item: Serialize + DeserializeOwned + Send + Sync + 'static;
}

/// A call with a stream of requests and a stream of replies.
pub trait BidirectionalCall: Send + Sync + 'static {
    /// The name of the call on the wire; never changes.
    const NAME: &'static str;
    /// The roles that can make the call.
    const CALLERS: Callers;
    /// The type of one request.
    type Request: Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The type of one reply.
    type Reply: Serialize + DeserializeOwned + Send + Sync + 'static;
}

/// The processes that can make a call. With TLS, the names in the caller's certificate determine its role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Callers {
    /// Frontends, workers and command-line tools.
    Frontends,
    /// Metadata nodes.
    Nodes,
    /// Frontends and metadata nodes.
    All,
}

impl Callers {
    /// Whether a caller with these roles can make the call.
    pub const fn include(self, node: bool, frontend: bool) -> bool {
        match self {
            Self::Frontends => frontend,
            Self::Nodes => node,
            Self::All => node || frontend,
        }
    }

    /// The name in error messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Frontends => "frontends",
            Self::Nodes => "metadata nodes",
            Self::All => "members of the cluster",
        }
    }
}
