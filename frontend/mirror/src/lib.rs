//! Mirrors: copies of the topics of another cluster, at the same offsets.
//!
//! ```text
//! worker ── lease ─▶ part ─┬─ copy        locate → fetch → check → append, for its partitions
//!                          ├─ topics      part 0: topics, configurations and bounds, every 5 s
//!                          ├─ applications   part 0: groups, schemas and ACLs
//!                          └─ promotion   part 0: fence → wait for the ends → promote
//! ```
//!
//! Invariants: a worker stores nothing itself. Each copy and each step has a condition that the state machine checks, so a
//! second worker only wastes work. Without changes at the source, nothing is written.
//!
//! Design: `docs/dev/design/mirrors.md`.

mod applications;
pub(crate) mod config;
mod copy;
mod creation;
mod ends;
mod fence;
pub mod forward;
pub mod inspect;
mod part;
mod promotion;
pub mod source;
mod topics;
mod worker;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::mirror::{
    CHANGES_MAX, ChangeMirror, ListMirroredTopics, ListMirrors, MirrorChange, MirrorId, MirrorList,
    MirrorStatus, TopicChange, TopicStatus,
};
use carnax_rpc::{Call, MessageRange};
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::applications::Groups;
use carnax_frontend_base::metadata_client::{CommandError, MetadataClient};
use carnax_frontend_log::append::Accept;

use self::copy::Memory;
use self::source::Sources;

/// Maximum number of forwarded ranges in one report. Further ranges count as direct writes.
const FORWARDED_RANGES_MAX: usize = 100_000;

#[derive(Debug)]
pub struct Mirrors {
    pub sources: Sources,
    client: Arc<MetadataClient>,
    accept: Arc<Accept>,
    memory: Memory,
    forwarded: Mutex<Vec<MessageRange>>,
    /// The mirrors whose source has not answered a lookup of offsets, and until when it gets no further ones.
    silent_sources: Mutex<BTreeMap<String, Instant>>,
}

/// Changes of topics, divided into commands.
#[derive(Debug, Default)]
pub struct Changes {
    commands: Vec<Vec<(TopicId, TopicChange)>>,
    /// The number of partitions in the last command.
    partitions: usize,
}

impl Mirrors {
    pub fn new(sources: Sources, accept: Arc<Accept>, append_memory: Arc<Semaphore>) -> Self {
        let client = Arc::clone(&accept.context.client);
        Self {
            sources,
            client,
            accept,
            memory: Memory::new(append_memory),
            forwarded: Mutex::default(),
            silent_sources: Mutex::default(),
        }
    }

    pub fn list(&self) -> BoxFuture<'_, Result<MirrorList, Problem>> {
        Box::pin(self.ask_leader(ListMirrors {}))
    }

    /// A mirror, and the log time.
    pub async fn find(&self, name: &str) -> Result<(MirrorStatus, Timestamp), Problem> {
        let MirrorList { mirrors, log_time } = self.list().await?;
        let found = mirrors.into_iter().find(|status| status.mirror.name == name);
        let missing = || {
            Problem::new(
                ErrorCode::RouteNotFound,
                format!("mirror {:.64} not found", name.escape_debug().to_string()),
            )
        };
        Ok((found.ok_or_else(missing)?, log_time))
    }

    /// In order of their ids.
    pub fn topics(&self, mirror: MirrorId) -> BoxFuture<'_, Result<Vec<TopicStatus>, Problem>> {
        Box::pin(async move {
            let mut topics: Vec<TopicStatus> = Vec::new();
            loop {
                let after = topics.last().map(|topic| topic.id);
                let page = self.ask_leader(ListMirroredTopics { mirror, after }).await?;
                topics.extend(page.topics);
                if !page.more {
                    return Ok(topics);
                }
            }
        })
    }

    pub fn change(&self, change: MirrorChange) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async move { self.ask_leader(ChangeMirror { change }).await.map(drop) })
    }

    /// Fails with the first refusal, after all other changes were made.
    pub async fn change_topics(&self, mirror: MirrorId, changes: Changes) -> Result<(), Problem> {
        self.try_changes(mirror, changes)
            .await?
            .into_iter()
            .next()
            .map_or(Ok(()), |(_, problem)| Err(problem))
    }

    /// Records offsets that the source has assigned to forwarded records.
    fn note_forwarded(&self, range: MessageRange) {
        let mut forwarded = lock(&self.forwarded);
        if forwarded.len() < FORWARDED_RANGES_MAX {
            forwarded.push(range);
        }
    }

    /// Returns the refusals.
    async fn try_changes(
        &self,
        mirror: MirrorId,
        changes: Changes,
    ) -> Result<Vec<(TopicId, Problem)>, Problem> {
        let mut refused = Vec::new();
        for changes in changes.commands {
            let changed =
                self.ask_leader(ChangeMirror { change: MirrorChange::Topics(mirror, changes) }).await?;
            refused.extend(changed.refused.into_iter().map(|(id, problem)| (id, problem.described())));
        }
        Ok(refused)
    }

    async fn ask_leader<C: Call + Clone>(&self, call: C) -> Result<C::Reply, Problem> {
        Box::pin(self.client.idempotent_command(call)).await.map_err(CommandError::into_problem)
    }
}

impl Changes {
    /// One change for each topic.
    pub fn of<'a>(
        topics: impl IntoIterator<Item = &'a TopicStatus>,
        change: impl Fn(&TopicStatus) -> TopicChange,
    ) -> Self {
        let mut changes = Self::default();
        topics.into_iter().for_each(|topic| changes.push(topic.id, topic.partitions.len(), change(topic)));
        changes
    }

    fn push(&mut self, id: TopicId, partitions: usize, change: TopicChange) {
        self.partitions += partitions;
        let has_room = self.partitions <= limits::TOPIC_PARTITIONS_MAX as usize;
        match self.commands.last_mut().filter(|last| has_room && last.len() < CHANGES_MAX) {
            Some(last) => last.push((id, change)),
            None => {
                self.commands.push(vec![(id, change)]);
                self.partitions = partitions;
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
