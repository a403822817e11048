//! Each node compares its log time with the clocks of the voters, and asks the object store before a large correction. If
//! the store has no clock, the leader pauses deletions instead.
//!
//! Design: `docs/dev/design/log-time.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use carnax_core::object_key::INCARNATION;
use carnax_core::problem::Problem;
use carnax_core::time::{Timestamp, Utc};
use carnax_metadata_state::deliberate_bugs::{DeliberateBug, makes};
use carnax_metadata_state::{Command, FeatureLevel};
use carnax_platform::log_repeated;
use carnax_rpc::AlterSettings;
use carnax_rpc::concern::ClockOffset;
use tokio_util::sync::CancellationToken;

use crate::handle::Handle;
use crate::local::deletion_pause::DeletionPause;
use crate::local::log_clock::{LogClock, Reading, Witness, distance};
use crate::metrics;

const PERIOD: Duration = Duration::from_millis(500);
/// The time in a slower answer could seem wrong.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the leader asks a store that contradicts the voters, in case its clock was the wrong one.
const DISPUTE_PERIOD: Duration = Duration::from_secs(60);
/// The same while the contradiction stops appends.
const OUTAGE_PERIOD: Duration = Duration::from_secs(5);
/// The value of `delete.late.until.ms` while log time may still be late.
const NO_END: Timestamp = Timestamp::from_millis(i64::MAX);
/// Added to `delete.late.by.ms`, so that a clock that drifts seldom changes it.
const LATENESS_RESERVE: Duration = Duration::from_mins(1);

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
    shutdown.run_until_cancelled(futures::future::join(ask_when_needed(&handle), work)).await;
}

/// Asks once at the start, so that a later election needs no store, and then only if a clock jumps or is wrong.
async fn ask_when_needed(handle: &Handle) {
    let own = handle.stamper().own_clocks();
    let mut question = Some(Reading { time: own.wall, at: own.monotonic });
    loop {
        if let Some(voters) = question {
            let answer = ask_store(handle, voters).await;
            handle.findings().witness_failure = answer.as_ref().err().cloned();
            match answer {
                Ok(witness) => handle.stamper().with(|clock, _| clock.hear(witness)),
                Err(error) => {
                    log_repeated!(info, %error, "failed to read the clock of the object store");
                    handle.doubt_bucket();
                }
            }
            handle.compare_clocks();
        }

        tokio::time::sleep(PERIOD).await;
        let leads = handle.raft().leadership().leads;
        question = handle.stamper().with(|clock, _| next_question(clock, leads));
    }
}

fn next_question(clock: &LogClock, leads: bool) -> Option<Reading> {
    let period = if clock.is_behind() { OUTAGE_PERIOD } else { DISPUTE_PERIOD };
    let is_old = leads && clock.dispute().is_some_and(|dispute| dispute.age >= period);
    clock.time_of_voters().filter(|_| is_old || clock.unwitnessed().is_some())
}

async fn ask_store(handle: &Handle, voters: Reading) -> Result<Witness, String> {
    if handle.overrides_bucket() {
        return Ok(Witness::NoClock);
    }

    let asked = handle.stamper().own_clocks().monotonic;
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, handle.store().time(INCARNATION)).await;
    let at = handle.stamper().own_clocks().monotonic;

    // A process that was paused finds the answer before its timeout.
    let answer = answer.ok().filter(|_| at.saturating_sub(asked) <= ANSWER_TIMEOUT);
    let answer = answer.ok_or_else(|| format!("timeout after {ANSWER_TIMEOUT:?}"))?;
    Ok(match answer.map_err(|error| error.to_string())? {
        None => Witness::NoClock,
        Some(_) if makes(DeliberateBug::FollowWithoutWitness) => Witness::Answered { voters, store: voters },
        Some(time) => Witness::Answered { voters, store: Reading { time, at } },
    })
}

async fn lead(handle: &Handle) -> Result<(), Problem> {
    handle.compare_clocks_as_leader().await?;
    update_pause(handle).await?;
    note_lateness(handle).await
}

/// Stores how late the time of records may be, and when that has ended. Retention then keeps them longer.
async fn note_lateness(handle: &Handle) -> Result<(), Problem> {
    if handle.feature_level() < FeatureLevel::AGE_FROM_APPEND {
        return Ok(());
    }

    let view = handle.raft().state();
    let is_noted = view.state.late_until() == Some(NO_END);
    let (now, lateness) = handle.stamper().with(|clock, own| (clock.stamp(own), clock.lateness()));
    let Some(lateness) = lateness else { return Ok(()) };

    let mut entries = BTreeMap::new();
    if is_noted == lateness.is_zero() {
        let until = if is_noted { now } else { NO_END };
        entries.insert("delete.late.until.ms".to_owned(), Some(until.millis().to_string()));
    }
    if lateness + ClockOffset::TOLERANCE > view.state.late_by() && !lateness.is_zero() {
        let late_by = lateness + LATENESS_RESERVE;
        entries.insert("delete.late.by.ms".to_owned(), Some(late_by.as_millis().to_string()));
    }

    if !entries.is_empty() {
        handle.propose(Command::AlterSettings(AlterSettings { entries })).await?;
    }
    Ok(())
}

async fn update_pause(handle: &Handle) -> Result<(), Problem> {
    let view = handle.raft().state();
    let stored = DeletionPause::of(&view.state);
    let (now, jump, ahead) =
        handle.stamper().with(|clock, own| (clock.stamp(own), clock.due_step(), clock.ahead()));
    let pause = match jump {
        Some(jump) => stored.for_jump(now, jump),
        None => ahead.map_or(stored, |ahead| stored.updated(now, ahead)),
    };
    // Below the floor, no entry has a time. The step waits for its pause until the level is raised.
    if pause == stored || !handle.has_floor() {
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
