//! Whether a node is fit to lead. Its report is the list of its concerns.
//!
//! Design: `docs/dev/design/fitness.md`.

use carnax_rpc::concern::{Concern, Kind};

/// A fault that makes a node unfit. A later one stops more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    Clock,
    Certificate,
    Store,
    Disk,
}

impl Fault {
    const ALL: [Self; 4] = [Self::Clock, Self::Certificate, Self::Store, Self::Disk];

    /// The worst fault among the concerns of a node. `None` means fit, and is less than any fault.
    pub(crate) fn worst(concerns: &[Concern]) -> Option<Self> {
        let is_found = |fault: &Self| concerns.iter().any(|concern| concern.kind == fault.kind().as_str());
        Self::ALL.into_iter().rfind(is_found)
    }

    pub(crate) const fn kind(self) -> Kind {
        match self {
            Self::Clock => Kind::Clock,
            Self::Certificate => Kind::Certificate,
            Self::Store => Kind::ObjectStore,
            Self::Disk => Kind::DiskFull,
        }
    }
}
