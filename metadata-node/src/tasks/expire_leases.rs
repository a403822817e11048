//! The leader ends the last allowed leases of messages when their time is up, which makes the messages dead. Other leases
//! end without a command.

use std::time::Duration;

use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, answer};
use carnax_platform::log_repeated;
use futures::{StreamExt, stream};
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;

const PERIOD: Duration = Duration::from_millis(500);
/// Queues whose commands are proposed together.
const CONCURRENT_QUEUES_MAX: usize = 8;

/// Ends leases while this node leads, until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let ticks = async {
        loop {
            tokio::time::sleep(PERIOD).await;
            let now = handle.log_time();
            while handle.raft().leadership().leads && expire(&handle, now).await {}
        }
    };
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = ticks => {}
    }
}

/// Returns whether it made progress, so that more may be left.
async fn expire(handle: &Handle, now: Timestamp) -> bool {
    let queues = answer::queues_with_expired_leases(&handle.raft().state().state, now);
    let has_work = !queues.is_empty();
    let proposals = stream::iter(queues).map(|queue| handle.propose(Command::ExpireLeases { queue }));
    let mut outcomes = proposals.buffer_unordered(CONCURRENT_QUEUES_MAX);
    while let Some(outcome) = outcomes.next().await {
        if let Err(problem) = outcome {
            log_repeated!(info, %problem, "failed to end the leases of a queue, retrying");
            return false;
        }
    }
    has_work
}
