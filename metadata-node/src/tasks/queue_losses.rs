//! Logs the messages that queues drop, expire or forget.
//!
//! Every node logs them, so that a change of the leader hides none. A queue gets one report per minute, and the next one
//! includes what happened in between.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::name::GroupName;
use carnax_metadata_state::answer::{self, QueueLosses};
use carnax_platform::log_rate::LogRate;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

const PERIOD: Duration = Duration::from_secs(2);

pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let current = || -> BTreeMap<GroupName, QueueLosses> {
        let view = handle.raft().state();
        answer::queue_losses(&view.state).map(|(queue, losses)| (queue.clone(), losses)).collect()
    };
    let (rate, mut logged) = (LogRate::default(), current());
    while shutdown.run_until_cancelled(tokio::time::sleep(PERIOD)).await.is_some() {
        let former = std::mem::replace(&mut logged, current());
        for (queue, losses) in &mut logged {
            let before = former.get(queue).copied().unwrap_or_default();
            if *losses != before && rate.admit(queue.clone()).is_some() {
                report(queue, before, *losses);
            } else {
                *losses = before;
            }
        }
    }
}

fn report(queue: &GroupName, before: QueueLosses, after: QueueLosses) {
    for (before, total, event) in [
        (before.dropped, after.dropped, "messages died without a dead letter, see `carnax queue redrive`"),
        (before.expired, after.expired, "unfinished messages removed by retention or a trim"),
        (before.forgotten, after.forgotten, "dead messages removed by retention, a trim or their limit"),
    ] {
        // A lower total belongs to a new queue with the same name.
        let messages = total.checked_sub(before).unwrap_or(total);
        if messages > 0 {
            tracing::warn!(%queue, messages, total, "{event}");
        }
    }
}
