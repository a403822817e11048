//! The concerns about wrong clocks.

use std::time::Duration;

use carnax_core::time::Timestamp;
use carnax_platform::quantity::describe_duration;
use carnax_rpc::concern::{ClockOffset, Concern, Kind};

use crate::local::log_clock::{Dispute, distance};

pub(crate) fn of_clock(server: &str, ClockOffset { ahead_ms }: ClockOffset) -> Concern {
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let amount = rounded(Duration::from_millis(ahead_ms.unsigned_abs()));
    let problem = format!("the clock of {server} is {amount} {direction} the time of the cluster");
    Concern::new(Kind::Clock, problem, "synchronize the clocks")
}

/// The concern about a log time that is ahead of the majority of the voters.
pub(crate) fn of_log_time(ahead: Duration) -> Option<Concern> {
    (ahead > ClockOffset::TOLERANCE).then(|| {
        let problem = format!(
            "log time is {} ahead of the clocks of the metadata nodes, and runs slower",
            rounded(ahead)
        );
        Concern::new(
            Kind::Clock,
            problem,
            "correct the clocks, or if they are right, see docs/operate/clocks.md",
        )
    })
}

/// The concern about an object store that contradicts the majority of the voters.
pub(crate) fn of_dispute(Dispute { voters, store, .. }: Dispute) -> Concern {
    let problem = format!(
        "the clocks of most metadata nodes are {} the clock of the object store, so log time follows neither",
        difference(voters, store)
    );
    Concern::new(
        Kind::Clock,
        problem,
        "correct the wrong clocks, which may be that of the store, or see docs/operate/clocks.md",
    )
}

/// The concern about a correction for which the object store cannot be asked.
pub(crate) fn of_missing_witness(voters: Timestamp, log_time: Timestamp, failure: &str) -> Concern {
    let problem = format!(
        "the clocks of most metadata nodes are {} log time, which waits for the object store to confirm them ({failure})",
        difference(voters, log_time)
    );
    Concern::new(
        Kind::Clock,
        problem,
        "correct the clocks, or if they are right, let the nodes reach the object store",
    )
}

fn difference(time: Timestamp, from: Timestamp) -> String {
    format!("{} {}", rounded(distance(time, from)), if time > from { "ahead of" } else { "behind" })
}

/// A measured offset is slightly too small, and 30 days should not appear as 29.
fn rounded(offset: Duration) -> String {
    describe_duration(offset + (offset / 100).min(Duration::from_secs(30 * 60)))
}
