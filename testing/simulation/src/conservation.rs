//! The conservation check: what was acknowledged stays until a documented rule removes it, and what was removed stays gone.
//!
//! ```text
//! set up ─▶ a few operations ─▶ idle period, downtime or restore ─▶ compare every view with the model
//!                  ▲                                                              │
//!                  └──────────────────────────────────────────────────────────────┘
//! ```
//!
//! One user sends one request at a time, and nothing fails, so the model knows the outcome of each operation. It does not
//! predict maintenance: it learns of a removal from a view, and then requires a reason. The first finding ends the seed.

mod api;
mod cluster;
mod erasure;
mod groups;
mod idle;
mod job_lists;
mod keys;
mod log;
mod model;
mod queue;
mod tables;
mod user;

use std::rc::Rc;
use std::time::Duration;

pub(crate) use self::cluster::Cluster;
use self::model::{DAY, EVENTS, JOBS, PROFILES};
use self::user::User;
use crate::hosts::HostResult;
use crate::scenario::conservation::Conservation;
use crate::world;

/// Longer than retention and its wait for jobs together.
const DURATION_MIN: Duration = Duration::from_hours(15 * 24);
/// Each step of the cleanup may wait for the one before it, so one long period would not be enough.
const FINAL_IDLE_PERIODS: usize = 3;

#[derive(Debug, Clone, Copy)]
enum Operation {
    Append(&'static str),
    DeleteKeys,
    AddPartition,
    Trim,
    Erase,
    CommitOffsets,
    DeleteGroup,
    Work,
    Redrive,
    GiveUpJob,
}

/// Runs until the last round, or until the first finding.
pub(crate) async fn run(plan: Conservation, cluster: Rc<Cluster>) -> HostResult {
    let mut user = User::new(plan, cluster);
    Box::pin(run_rounds(&mut user)).await.map_err(|finding| format!("conservation: {finding:#}").into())
}

async fn run_rounds(user: &mut User) -> anyhow::Result<()> {
    user.await_log_time().await?;
    user.create_topics().await?;
    user.create_queue().await?;

    let operations = operations(&user.plan);
    let end = world::wall().saturating_add(DURATION_MIN);
    let rounds = user.plan.rounds;
    for _ in (0..).take_while(|round| *round < rounds || world::wall() < end) {
        for _ in 0..2 + user.random.below(6) {
            let operation = user.random.pick(&operations);
            tracing::info!(?operation, "next operation");
            Box::pin(perform(user, operation)).await?;
        }

        if user.plan.has_restores && user.random.chance(250) {
            Box::pin(user.lose_disks_and_restore()).await?;
        } else {
            user.idle().await?;
        }
        Box::pin(user.check_views()).await?;
    }

    if user.plan.awaits_expiry {
        for _ in 0..FINAL_IDLE_PERIODS {
            user.idle_for(40 * DAY).await?;
        }
        Box::pin(user.check_views()).await?;
        user.check_all_expired()?;
    }
    Ok(())
}

/// The operations of a seed, each as often as its weight says.
fn operations(plan: &Conservation) -> Vec<Operation> {
    let weights = [
        (Operation::Append(EVENTS), plan.events.is_some(), 4),
        (Operation::CommitOffsets, plan.has_groups, 3),
        (Operation::DeleteGroup, plan.has_groups, 1),
        (Operation::Append(PROFILES), plan.profiles.is_some(), 5),
        (Operation::DeleteKeys, plan.profiles.is_some(), 3),
        (Operation::Append(JOBS), plan.queue.is_some(), 4),
        (Operation::Work, plan.queue.is_some(), 5),
        (Operation::Redrive, plan.queue.is_some(), 1),
        (Operation::GiveUpJob, plan.queue.is_some(), 1),
        (Operation::AddPartition, plan.adds_partitions, 1),
        (Operation::Trim, plan.has_trims, 1),
        (Operation::Erase, plan.has_erasures, 1),
    ];
    let possible = weights.into_iter().filter(|(_, is_possible, _)| *is_possible);
    possible.flat_map(|(operation, _, weight)| std::iter::repeat_n(operation, weight)).collect()
}

async fn perform(user: &mut User, operation: Operation) -> anyhow::Result<()> {
    match operation {
        Operation::Append(topic) => user.append_values(topic).await,
        Operation::DeleteKeys => user.append_tombstones(PROFILES).await,
        Operation::AddPartition => user.add_partition().await,
        Operation::Trim => user.trim().await,
        Operation::Erase => {
            user.erase_key().await?;
            user.check_views().await
        }
        Operation::CommitOffsets => user.commit_offsets().await,
        Operation::DeleteGroup => user.delete_group().await,
        Operation::Work => user.work().await,
        Operation::Redrive => user.redrive().await,
        Operation::GiveUpJob => user.give_up_job().await,
    }
}

impl User {
    /// Compares every view with the model.
    async fn check_views(&mut self) -> anyhow::Result<()> {
        for topic in self.model.topic_names() {
            self.check_log(topic).await?;
            self.check_keys(topic).await?;
            self.check_table(topic).await?;
        }

        self.check_groups().await?;
        self.check_jobs().await?;
        self.check_erasures().await?;
        self.count("checks");
        Ok(())
    }
}
