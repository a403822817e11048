//! One step of a run, as the checks see it.

use carnax_core::time::Timestamp;
use carnax_metadata_state::invariant::Ledger;
use carnax_metadata_state::{Command, FeatureLevel, Reply, State};

use crate::scenario::{FrozenFault, Scenario};

pub(crate) struct Change<'a> {
    pub(crate) scenario: &'a Scenario,
    /// The level of the cluster before the step.
    pub(crate) level: FeatureLevel,
    /// Whether dead jobs may be dropped instead of kept, as entries of level 12 do.
    pub(crate) drops_dead: bool,
    pub(crate) accepted: Vec<(&'a Command, &'a Reply)>,
    pub(crate) before: &'a Ledger,
    pub(crate) after: &'a Ledger,
    /// The state after the step.
    pub(crate) state: &'a State,
}

/// A check that has failed.
#[derive(Debug)]
pub(crate) struct Violation {
    /// The same for all violations of a check, so that shrinking stays with one fault.
    pub(crate) rule: &'static str,
    pub(crate) detail: String,
}

pub(crate) type Checked = Result<(), Violation>;

pub(crate) fn require(holds: bool, rule: &'static str, detail: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(Violation { rule, detail: detail() }) }
}

impl Change<'_> {
    pub(crate) fn now(&self) -> Timestamp {
        self.state.log_time()
    }

    /// Whether an accepted command matches.
    pub(crate) fn has(&self, matches: impl Fn(&Command) -> bool) -> bool {
        self.accepted.iter().any(|(command, _)| matches(command))
    }

    pub(crate) fn tolerates(&self, fault: FrozenFault) -> bool {
        self.scenario.tolerates(fault, self.level)
    }
}
