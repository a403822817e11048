//! The place of a partition at the source.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicPartition;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::mirror::{Stop, TopicChange};

use super::batches::Recent;
use crate::Changes;
use crate::part::Part;
use crate::source::{Bound, Position, Source};

#[derive(Debug, Clone)]
pub(super) struct Cursor {
    /// The index of the partition in its part.
    pub(super) index: usize,
    pub(super) on: TopicPartition,
    pub(super) position: Position,
    /// The leader epoch of the batch before the position.
    pub(super) epoch: Option<i32>,
    /// As in the state.
    pub(super) may_skip_to: Offset,
    pub(super) leader: i32,
    /// A broker in this zone that the leader has named, and when.
    pub(super) replica: Option<(i32, Timestamp)>,
    pub(super) recent: Recent,
    /// Counts the times that the position was set back.
    pub(super) generation: u32,
}

/// Why a partition was not fetched.
#[derive(Debug)]
pub(super) enum Obstacle {
    Failure(Problem),
    OutOfRange,
    Unreadable(String),
}

impl Cursor {
    pub(super) fn offset(&self) -> Offset {
        Offset(self.position.offset.unsigned_abs())
    }

    /// Finds the leader, and checks that it continues the copy. Requires that all fetched records are committed.
    /// Returns false if the state must be read again.
    pub(super) async fn locate(&mut self, part: &Part, obstacle: Option<Obstacle>) -> Result<bool, Problem> {
        let source = part.source().await?;
        let change = match obstacle {
            _ if !self.find_leader(&source).await? => Some(self.stop(Stop::Truncated)),
            Some(Obstacle::Unreadable(reason)) => Some(self.stop(Stop::Unreadable(reason))),
            Some(Obstacle::OutOfRange) => Some(self.out_of_range(&source).await?),
            Some(Obstacle::Failure(_)) | None => None,
        };
        let Some(change) = change else { return Ok(true) };
        let mut changes = Changes::default();
        changes.push(self.on.topic, 1, change.clone());
        let is_accepted = part.mirrors.try_changes(part.id.mirror, changes).await?.is_empty();
        match change {
            _ if !is_accepted => return Ok(false),
            TopicChange::Skip { to, .. } if to <= self.may_skip_to => {
                (self.position.offset, self.epoch) = (to.as_i64(), None)
            }
            TopicChange::Skip { from, to, .. } => {
                let Position { topic, partition, .. } = &self.position;
                tracing::warn!(topic, partition, %from, %to, "source deleted uncopied records: see `carnax mirror status`");
                return Ok(false);
            }
            _ => {
                let Position { topic, partition, offset, .. } = &self.position;
                tracing::error!(
                    topic,
                    partition,
                    offset,
                    "mirrored partition stopped: see `carnax mirror status`"
                );
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the leader has all copied records. Fetches name its epoch, so they fail once it changes.
    async fn find_leader(&mut self, source: &Source) -> Result<bool, Problem> {
        let Position { topic, partition, offset, leader_epoch, .. } = &mut self.position;
        let leader = source.leader(topic, *partition).await?;
        (self.leader, self.replica, *leader_epoch) = (leader.broker, None, leader.epoch);
        let Some(epoch) = self.epoch.filter(|_| leader.epoch >= 0) else { return Ok(true) };
        let end = source.epoch_end(topic, *partition, epoch).await?;
        if end.end_offset < 0 {
            let detail = format!(
                "the leader of {topic}/{partition} does not know the copied epoch {epoch}: check whether the topic was replaced"
            );
            return Err(Problem::new(ErrorCode::Conflict, detail));
        }
        Ok(end.leader_epoch >= epoch && end.end_offset >= *offset)
    }

    async fn out_of_range(&self, source: &Source) -> Result<TopicChange, Problem> {
        let Position { topic, partition, offset, .. } = &self.position;
        let wanted = [(topic.clone(), *partition)];
        let start = source.offsets(&wanted, Bound::Start).await.remove(0)?;
        if start > *offset {
            return Ok(TopicChange::Skip {
                partition: self.on.partition,
                from: self.offset(),
                to: Offset(start.unsigned_abs()),
            });
        }
        // The leader has refused an offset that is not below its start. It may have grown again since.
        Ok(self.stop(Stop::Truncated))
    }

    fn stop(&self, stop: Stop) -> TopicChange {
        TopicChange::Stop { partition: self.on.partition, at: self.offset(), stop }
    }
}
