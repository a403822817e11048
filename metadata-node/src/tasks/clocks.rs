//! Each node compares its log time with the clocks of the voters. The leader also pauses and resumes deletions.
//!
//! Design: `docs/dev/design/log-time.md`.

use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_core::time::Utc;
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_platform::log_repeated;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::local::deletion_pause::DeletionPause;
use crate::local::log_clock::distance;
use crate::metrics;

const PERIOD: Duration = Duration::from_millis(500);

/// Runs until `shutdown`.
pub(crate) async fn run(handle: Handle, shutdown: CancellationToken) {
    let mut leadership = handle.raft().watch_leadership();
    let work = async {
        loop {
            let leads = leadership.borrow_and_update().leads;
            if !leads {
                handle.compare_clocks();
            } else if let Err(problem) = lead(&handle).await {
                log_repeated!(info, %problem, "failed to follow the clocks, retrying");
            }
            let agreed = if leads { handle.agreed_time() } else { None };
            let offset = agreed.map(|agreed| distance(agreed, handle.stamper().own_clocks().wall));
            handle.metrics().clock_offset.set(metrics::millis(offset.unwrap_or_default()));

            if let Ok(Err(_)) = tokio::time::timeout(PERIOD, leadership.changed()).await {
                return;
            }
        }
    };
    shutdown.run_until_cancelled(work).await;
}

async fn lead(handle: &Handle) -> Result<(), Problem> {
    handle.compare_clocks_as_leader().await?;
    let view = handle.raft().state();
    let stored = DeletionPause::of(&view.state);
    let (now, jump, ahead) =
        handle.stamper().with(|clock, own| (clock.stamp(own), clock.due_step(), clock.ahead()));
    let pause = match jump {
        Some(jump) => stored.for_jump(now, jump),
        None => ahead.map_or(stored, |ahead| stored.updated(now, ahead)),
    };
    if pause == stored || view.state.feature_level() < Some(FeatureLevel::DELETION_PAUSE) {
        return Ok(());
    }

    handle.propose(Command::AlterSettings(pause.change_from(stored))).await?;
    match pause.at {
        Some(at) => tracing::warn!(
            trusted_time = format!("{:.3}", Utc(at)),
            jump_seconds = jump.map(|jump| jump.as_secs()),
            "deletions paused after a sleep, a downtime or a jump of the clock: see `carnax cluster status`"
        ),
        None => tracing::info!("deletions resumed"),
    }
    handle.compare_clocks();
    Ok(())
}
