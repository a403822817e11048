//! Requests about messages that their ids name: find → read → change.
//!
//! The metadata nodes know neither the key of a message, nor each delivery time, nor whether its record was erased. The
//! records supply these.
//!
//! Design: `docs/dev/design/job-ids.md`.

pub mod letter;

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::dead_letter_header;
use carnax_core::id::MessageId;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::{CommandError, MetadataClient};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::schedule::delivery_time;
use carnax_rpc::{
    ChangeMessages, ChangeResult, DescribeQueue, FindMessages, FindOnceKey, FoundMessage, KeyHashes,
    ListMessages, ListedRange, MessageChange, MessageHistory, MessageRange, MessageSelection, MessageState,
    MessageStatus, OnceKey, QueueDescription, ReadableRange, UnsettledReason, refused_id,
};
use futures::future::BoxFuture;

use super::page::{Content, Entry, Page};
use super::progress::Progress;
use super::{QueueEngine, named};

/// Messages in one read. Each can be in a batch of its own.
const READ_MESSAGES_MAX: usize = 100;

/// The messages of a queue, with the permissions of a caller. If one of its futures is dropped, the outcome is unknown.
#[derive(Debug, Clone, Copy)]
pub struct Messages<'a> {
    pub queues: &'a QueueEngine,
    pub queue: &'a GroupName,
    pub caller: &'a Caller,
}

#[derive(Debug)]
pub struct Message {
    /// Its newest record.
    pub id: MessageId,
    /// The id of its first record, which the job keeps.
    pub job: MessageId,
    /// Its dead letter, if the metadata nodes know it.
    letter: Option<MessageId>,
    pub topic: TopicName,
    pub status: MessageStatus,
    pub history: MessageHistory,
    pub error: Option<String>,
    is_readable: bool,
    /// The hash of its key, once it was read.
    key: Option<u64>,
    /// The same for the value of a dead-lettered message.
    value: Option<u64>,
}

impl<'a> Messages<'a> {
    /// Returns a message, with the page of its record unless that is outside the log.
    pub fn get(self, id: MessageId) -> BoxFuture<'a, Result<(Message, Option<Page>), Problem>> {
        Box::pin(async move {
            let mut message = self.find(vec![id]).await?.remove(0);
            let page = if message.is_readable { Some(self.read(&mut [&mut message]).await?) } else { None };
            Ok((message, page))
        })
    }

    /// Returns the states that the metadata nodes know, in the order of the ids.
    pub async fn find(self, ids: Vec<MessageId>) -> Result<Vec<Message>, Problem> {
        let found = self.client().query(FindMessages { queue: self.queue.clone(), ids: ids.clone() }).await;
        let found = found.map_err(|problem| named(self.queue, problem))?.messages;
        let message =
            |(id, FoundMessage { job, record, letter, topic, status, is_readable, history, error })| {
                self.caller.check(Operation::Read, Resource::Topic(TopicName::as_str(&topic)))?;
                let status = status.ok_or_else(|| refused_id(Reason::UnknownMessage, id).described())?;
                let (id, job) = (record.unwrap_or(id), job.unwrap_or(id));
                Ok(Message {
                    id,
                    job,
                    letter,
                    topic,
                    status,
                    history,
                    error,
                    is_readable,
                    key: None,
                    value: None,
                })
            };
        ids.into_iter().zip(found).map(message).collect()
    }

    /// The job that holds a once key in one of some topics.
    pub async fn find_once(
        self,
        topics: Vec<TopicName>,
        once: OnceKey,
    ) -> Result<Option<MessageId>, Problem> {
        let found =
            self.client().query(FindOnceKey { queue: self.queue.clone(), topics, digest: once.digest }).await;
        let Some(job) = found.map_err(|problem| named(self.queue, problem))?.job else { return Ok(None) };
        Ok(self.queues.lost_key(job, once).await?.is_none().then_some(job))
    }

    /// Changes the messages to which a change applies, and returns a result for each id. The keys of a rescheduling are filled
    /// in here.
    pub fn change(
        self,
        ids: Vec<MessageId>,
        mut change: MessageChange,
    ) -> BoxFuture<'a, Result<Vec<ChangeResult>, Problem>> {
        Box::pin(async move {
            let mut messages = self.find(ids).await?;
            let records: Vec<_> = messages.iter().map(|message| message.id).collect();
            messages.sort_unstable_by_key(|message| message.id);
            messages.dedup_by_key(|message| message.id);
            self.read_for(&change, &mut messages).await?;
            let unchanged =
                |message: &Message| (message.id, ChangeResult { status: message.status, changed: false });
            let mut results: BTreeMap<_, _> = messages.iter().map(unchanged).collect();
            if change == MessageChange::Discard {
                results.extend(self.discard_letters_of(&mut messages).await?);
            }
            messages.retain(|message| change.applies_to(message.status));
            if let MessageChange::Reschedule { keys, .. } = &mut change {
                *keys = messages.iter().map(Message::known_key).collect::<Result<_, _>>()?;
            }
            let (letters, messages): (Vec<_>, Vec<_>) =
                messages.iter().partition(|message| message.history.is_letter);
            // Letters come first, because only their step can be refused for lack of a permission.
            if let Some(first) = letters.first() {
                let ids: Vec<_> = letters.iter().map(|letter| letter.id).collect();
                results.extend(self.discard_letters(&first.topic, &ids).await?);
            }
            if !messages.is_empty() {
                let ids: Vec<_> = messages.iter().map(|message| message.id).collect();
                let command = ChangeMessages { queue: self.queue.clone(), ids: ids.clone(), change };
                let changed = self.client().idempotent_command(command).await;
                results.extend(ids.into_iter().zip(changed.map_err(|error| self.refusal(error))?.results));
            }
            Ok(records.iter().map(|record| results[record]).collect())
        })
    }

    /// Describes the queue if the caller may read all its topics, including those of share consumers.
    pub async fn describe_own(self) -> Result<QueueDescription, Problem> {
        let queue =
            self.client().query(DescribeQueue { queue: self.queue.clone(), with_details: false }).await;
        let queue = queue.map_err(|problem| named(self.queue, problem))?;
        for topic in &queue.topics {
            self.caller.check(Operation::Read, Resource::Topic(topic.name.as_str()))?;
        }
        Ok(queue)
    }

    /// Reads the records on which the change or its result depends. Cancelling an unfinished message reads none.
    async fn read_for(self, change: &MessageChange, messages: &mut [Message]) -> Result<(), Problem> {
        let is_needed = |message: &&mut Message| {
            let depends_on_record = match message.status {
                MessageStatus::Scheduled | MessageStatus::Waiting => *change != MessageChange::Cancel,
                MessageStatus::Dead => message.history.is_letter,
                status => status == MessageStatus::Done,
            };
            message.is_readable && depends_on_record
        };
        let needed: Vec<&mut Message> = messages.iter_mut().filter(is_needed).collect();
        self.read_all(needed).await
    }

    async fn read_all(self, mut needed: Vec<&mut Message>) -> Result<(), Problem> {
        let mut done = 0;
        while done < needed.len() {
            let end = needed.len().min(done + READ_MESSAGES_MAX);
            done += self.read(&mut needed[done..end]).await?.entries.len();
        }
        Ok(())
    }

    /// Reads the records of the first messages, at least of one, and corrects their states.
    async fn read(self, messages: &mut [&mut Message]) -> Result<Page, Problem> {
        let listed = |message: &&mut Message| ListedRange {
            messages: ReadableRange { topic: message.topic.clone(), range: range_of(message.id), plan: None },
            history: message.history,
        };
        let ranges: Vec<_> = messages.iter().map(listed).collect();
        let page = Page::read(&self.queues.components.fetch, &ranges, self.caller).await?;
        for (message, entry) in messages.iter_mut().zip(&page.entries) {
            if message.history.is_letter && entry.record().is_some() {
                self.check_letter(message.id, entry)?;
            }
            message.correct(entry);
        }
        Ok(page)
    }

    /// Other queues and clients can write the dead-letter topic too.
    fn check_letter(self, id: MessageId, entry: &Entry) -> Result<(), Problem> {
        if entry.letter_header(dead_letter_header::QUEUE) != Some(self.queue.as_str()) {
            return Err(refused_id(Reason::ForeignMessage, id).described());
        }
        let origin = entry.letter_header(dead_letter_header::TOPIC).unwrap_or_default();
        self.caller.check(Operation::Read, Resource::Topic(origin))
    }

    /// Returns the results of the dead-lettered messages whose letters it has discarded.
    async fn discard_letters_of(
        self,
        messages: &mut [Message],
    ) -> Result<Vec<(MessageId, ChangeResult)>, Problem> {
        let found = self.letters(messages).await?.complete()?;
        let Some(first) = found.values().next() else { return Ok(Vec::new()) };
        let origins: BTreeMap<_, _> = found.iter().map(|(id, letter)| (letter.id, *id)).collect();
        let ids: Vec<_> = origins.keys().copied().collect();
        let results = self.discard_letters(&first.topic, &ids).await?.into_iter();
        Ok(results.filter(|(_, result)| result.changed).map(|(id, result)| (origins[&id], result)).collect())
    }

    async fn discard_letters(
        self,
        topic: &TopicName,
        letters: &[MessageId],
    ) -> Result<Vec<(MessageId, ChangeResult)>, Problem> {
        // The list is empty, but has the erasure whose lease redrives use.
        let list = ListMessages {
            queue: self.queue.clone(),
            state: MessageState::Dead,
            topics: Vec::new(),
            selection: MessageSelection::After(None),
            max: 1,
            soonest: None,
        };
        let erasure = self.client().query(list).await?.erasure;

        let progress = Progress::new(self.queue, erasure, self.client(), self.caller)?;
        progress.put(topic).await?;
        let ranges: Vec<_> = letters.iter().copied().map(range_of).collect();
        let claimed = progress.claim(ranges).await?;
        let settled = progress.discard(&claimed).await?;
        let result = |letter: &MessageId| {
            let index = claimed.iter().position(|range| *range == range_of(*letter));
            let status = match index.map(|index| settled.reason(index, letter.offset)) {
                Some(None) => MessageStatus::Discarded,
                // A redrive has taken it meanwhile.
                Some(Some(UnsettledReason::LeaseLost)) => MessageStatus::Dead,
                Some(Some(UnsettledReason::Finished)) | None => MessageStatus::Finished,
            };
            (*letter, ChangeResult { status, changed: status == MessageStatus::Discarded })
        };
        Ok(letters.iter().map(result).collect())
    }

    fn refusal(self, error: CommandError) -> Problem {
        named(self.queue, error.into_problem())
    }

    fn client(self) -> &'a MetadataClient {
        &self.queues.components.client
    }
}

impl Message {
    fn known_key(&self) -> Result<Option<u64>, Problem> {
        if self.is_readable {
            return Ok(self.key);
        }
        let detail =
            format!("message {} follows an open transaction: reschedule it after that has ended", self.id);
        Err(Problem::new(ErrorCode::TooManyRequests, detail)
            .with(|facts| facts.retry_after_seconds = Some(1)))
    }

    fn correct(&mut self, entry: &Entry) {
        match &entry.content {
            Content::Record(record) => {
                self.key = record.key.as_deref().map(KeyHashes::hash);
                if self.status == MessageStatus::DeadLettered {
                    self.value = record.value.as_deref().map(KeyHashes::hash);
                }
                if let Some(now) = self.history.as_of {
                    self.history.due =
                        delivery_time(&record.headers).ok().flatten().filter(|time| *time > now);
                    self.status =
                        self.history.due.map_or(MessageStatus::Waiting, |_| MessageStatus::Scheduled);
                }
            }
            Content::Hole(_) => {
                let needs_record = matches!(
                    self.status,
                    MessageStatus::Scheduled | MessageStatus::Waiting | MessageStatus::Done
                );
                if needs_record || self.history.is_letter {
                    (self.status, self.history.due) = (MessageStatus::Finished, None);
                }
            }
            Content::Damaged => {}
        }
    }
}

fn range_of(MessageId { on, offset, .. }: MessageId) -> MessageRange {
    MessageRange { on, from: offset, to: Offset(offset.0 + 1) }
}
