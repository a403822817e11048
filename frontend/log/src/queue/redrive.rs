//! Redrives dead messages. A retry creates no duplicates.
//!
//! A message without a dead letter is delivered again from its offset. A dead letter is appended to the partition that it came from.
//!
//! Design: `docs/dev/design/failed-jobs.md`.

mod letters;

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::problem::{Problem, Reason};
use carnax_core::time::Timestamp;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::{CommandError, MetadataClient};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    DescribeQueue, ListMessages, ListedRange, MessagePosition, MessageSelection, MessageState, QueueConfig,
    RedriveMessages,
};
use futures::future::BoxFuture;
use tokio::sync::Semaphore;

use self::letters::LetterRedrive;
use super::page::{containing, messages, readable_topics};
use super::{QueueEngine, named};
use crate::append::Accept;

/// A redrive of one queue, with the permissions of its caller.
#[derive(Debug)]
pub struct Redrive<'a> {
    pub queues: &'a QueueEngine,
    pub accept: &'a Accept,
    /// Memory for append requests, in bytes.
    pub append_memory: &'a Arc<Semaphore>,
    pub queue: &'a GroupName,
    pub caller: &'a Caller,
    /// The topic for the dead letters, in place of their origins. Kept messages then stay.
    pub to: Option<&'a TopicName>,
    /// When the first request of the redrive was made. Later letters stay, or jobs that always fail would never let it end.
    pub began: Option<Timestamp>,
}

/// The result of a redrive.
#[derive(Debug)]
pub struct Redriven {
    /// The messages that were examined, in order.
    pub fates: Vec<(MessagePosition, Fate)>,
    /// The messages that the selection named. It is empty for a selection of all messages.
    pub chosen: BTreeSet<MessagePosition>,
    /// Whether the remaining messages need another redrive.
    pub more: bool,
}

/// What a redrive did with a message.
#[derive(Debug)]
pub enum Fate {
    Sent,
    /// It was sent back before, has no record, or belongs to another queue.
    NotDead,
    /// Its dead letter does not contain it.
    Incomplete,
    Refused(String),
}

impl Redrive<'_> {
    /// Sends the first messages of a selection back. Cancellation: the outcome is unknown.
    pub fn run(&self, selection: MessageSelection) -> BoxFuture<'_, Result<Redriven, Problem>> {
        Box::pin(async move {
            let mut max = limits::RECEIVE_MESSAGES_MAX;
            loop {
                match Box::pin(self.send_back(selection.clone(), max)).await {
                    // The queue may never have room for that many, and neither may one append.
                    Err(problem)
                        if max > 1
                            && (problem.reason() == Some(Reason::QueueFull)
                                || problem.code == ErrorCode::TooLarge) =>
                    {
                        max /= 10
                    }
                    result => return result.map_err(|problem| named(self.queue, problem)),
                }
            }
        })
    }

    /// Sends either kept messages or dead letters, so that a refusal has no effect.
    async fn send_back(&self, selection: MessageSelection, max: u32) -> Result<Redriven, Problem> {
        let Self { queue: name, caller, .. } = *self;
        let queue = self.client().query(DescribeQueue { queue: name.clone(), with_details: false }).await?;
        let state = MessageState::Dead;
        let (mut topics, chosen) = match &selection {
            MessageSelection::After(_) => (readable_topics(&queue, state, caller)?, BTreeSet::new()),
            MessageSelection::Only(chosen) => (
                chosen.iter().map(|message| message.topic.clone()).collect(),
                chosen.iter().cloned().collect(),
            ),
        };
        topics.dedup();
        if let Some(to) = self.to {
            let has_letters = |topic: &TopicName| {
                queue.config.get(QueueConfig::DEAD_LETTER_TOPIC).is_some_and(|name| name == topic.as_str())
            };
            // The jobs would leave the list of dead messages, and reach no worker.
            if has_letters(to) {
                let detail = format!("invalid to: {to} is the dead-letter topic; name a topic of the queue");
                return Err(Problem::new(ErrorCode::InvalidValue, detail));
            }
            topics.retain(has_letters);
        }
        topics.iter().try_for_each(|topic| caller.check(Operation::Read, Resource::Topic(topic.as_str())))?;
        let page = self
            .client()
            .query(ListMessages { queue: name.clone(), state, topics, selection, max, soonest: None })
            .await?;
        let letters = LetterRedrive {
            redrive: self,
            queue: &queue,
            passes_others: chosen.is_empty(),
            erasure: page.erasure,
        };
        let fates = match page.ranges.chunk_by(|a, b| a.history.is_letter == b.history.is_letter).next() {
            Some(ranges) if ranges[0].history.is_letter => letters.send(ranges).await?,
            Some(ranges) => self.revive(ranges).await?,
            None => Vec::new(),
        };
        let listed: u64 = page.ranges.iter().map(|listed| listed.messages.range.count()).sum();
        let more = page.more || (fates.len() as u64) < listed;
        Ok(Redriven { fates, chosen, more })
    }

    async fn revive(&self, listed: &[ListedRange]) -> Result<Vec<(MessagePosition, Fate)>, Problem> {
        let command = RedriveMessages {
            queue: self.queue.clone(),
            ranges: listed.iter().map(|listed| listed.messages.range).collect(),
        };
        let revived = self.client().command(command).await.map_err(CommandError::into_problem)?.ranges;
        let fate = |range| if containing(&revived, range).is_some() { Fate::Sent } else { Fate::NotDead };
        Ok(listed
            .iter()
            .flat_map(|listed| messages(&listed.messages))
            .map(|(position, range)| (position, fate(range)))
            .collect())
    }

    fn client(&self) -> &MetadataClient {
        &self.queues.components.client
    }
}
