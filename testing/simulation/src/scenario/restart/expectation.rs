//! The rule for what a fault may stop.
//!
//! A frontend must serve, unless the fault has stopped it or its links, or fails a request without which serving is
//! impossible or unsafe. In the latter case, its status must name the cause.

use carnax_core::object_key::INCARNATION;
use carnax_object_store::Verb;
use carnax_rpc::bucket::MARKS;
use carnax_rpc::standby::FENCE;

use super::{Procedure, Restart};
use crate::bucket::requests::{ObjectKind, RequestFault};
use crate::scenario::progress::{Host, LastingFault};
use crate::scenario::{FRONTENDS, NODES};

type Request = (Verb, ObjectKind);

/// The records themselves.
const RECORDS: [Request; 4] = [
    (Verb::PutIfAbsent, ObjectKind::Segment),
    (Verb::Get, ObjectKind::Segment),
    (Verb::Get, ObjectKind::Merged),
    (Verb::Get, ObjectKind::Page),
];
/// These show a new frontend that it has the bucket of its nodes.
const FRONTEND_START: [Request; 3] = [
    (Verb::Get, ObjectKind::Document(INCARNATION)),
    (Verb::Get, ObjectKind::Document(MARKS)),
    (Verb::CompareAndSwap, ObjectKind::Document(MARKS)),
];
/// These show a new majority that its cluster is neither replaced nor fenced, and that its folders are not outdated.
const MAJORITY_START: [Request; 4] = [
    (Verb::Get, ObjectKind::Document(INCARNATION)),
    (Verb::Get, ObjectKind::Document(FENCE)),
    (Verb::List, ObjectKind::Archive),
    (Verb::List, ObjectKind::Snapshot),
];
/// The clock of the store, which tells a downtime from a jump of the nodes' clocks.
const STORE_TIME: [Request; 1] = [(Verb::Head, ObjectKind::Document(INCARNATION))];

/// What a frontend must do after the restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expectation {
    /// It appends and reads.
    Serves,
    /// Otherwise, the first line of its status names the cause, and it serves as soon as that is repaired.
    ServesOrNames(Cause),
    Nothing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    ObjectStore,
    Clock,
}

impl Restart {
    pub(crate) fn expectation(&self, fault: Option<&LastingFault>, frontend: Host) -> Expectation {
        match fault {
            Some(fault) if fault.stops(frontend) => Expectation::Nothing,
            Some(LastingFault::Links(host, ..)) if *host == frontend => Expectation::Nothing,
            Some(LastingFault::Requests(fault)) if self.needs(fault, frontend) => {
                Expectation::ServesOrNames(Cause::ObjectStore)
            }
            // A late store looks the same as nodes whose clocks have jumped while they were down.
            Some(LastingFault::WrongStoreClock(..0)) if self.procedure == Procedure::AfterDowntime => {
                Expectation::ServesOrNames(Cause::Clock)
            }
            _ => Expectation::Serves,
        }
    }

    /// Whether a frontend depends on one of the failing requests.
    fn needs(&self, fault: &RequestFault, frontend: Host) -> bool {
        if let Some(server) = fault.server {
            return server == frontend;
        }

        let fails = |requests: &[Request]| requests.iter().any(|(verb, kind)| fault.covers(*verb, *kind));
        let restarted_nodes = self.servers.iter().filter(|server| !FRONTENDS.contains(server)).count();
        fails(&RECORDS)
            || (self.servers.contains(&frontend) && fails(&FRONTEND_START))
            || (restarted_nodes > NODES.len() / 2 && fails(&MAJORITY_START))
            || (self.procedure == Procedure::AfterDowntime && fails(&STORE_TIME))
    }
}
