//! The concerns about wrong clocks.

use std::time::Duration;

use carnax_platform::quantity::describe_duration;
use carnax_rpc::concern::{ClockOffset, Concern, Kind};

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

/// A measured offset is slightly too small, and 30 days should not appear as 29.
fn rounded(offset: Duration) -> String {
    describe_duration(offset + (offset / 100).min(Duration::from_secs(30 * 60)))
}
