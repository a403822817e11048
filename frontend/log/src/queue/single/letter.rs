//! Finds the dead letters of messages. The metadata nodes know most; others are searched by their headers, up to a limit.

use std::collections::BTreeMap;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::dead_letter_header;
use carnax_core::id::{MessageId, PartitionIndex};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{
    DescribeQueue, KeyHashes, ListMessages, MessagePosition, MessageSelection, MessageState, MessageStatus,
    QueueConfig,
};
use futures::future::BoxFuture;

use super::{Message, Messages};
use crate::queue::named;
use crate::queue::page::{Entry, Page};

/// Pages of unfinished letters that one request reads. Each has up to 1,000 records or 1 MiB.
const PAGES_MAX: usize = 20;

/// The result of a search.
#[derive(Debug, Default)]
pub struct Letters {
    /// By the ids of the records that have died.
    pub found: BTreeMap<MessageId, Letter>,
    /// A message whose letter can be beyond the limit.
    unreached: Option<MessageId>,
}

#[derive(Debug)]
pub struct Letter {
    pub topic: TopicName,
    pub id: MessageId,
}

impl Letters {
    /// # Errors
    /// `invalid_value` if the search has ended at its limit.
    pub fn complete(self) -> Result<BTreeMap<MessageId, Letter>, Problem> {
        let Some(id) = self.unreached else { return Ok(self.found) };
        let detail = format!(
            "dead letter of message {id} not found in the first {PAGES_MAX} pages of dead letters: use the id of the \
             letter, from the list of dead messages"
        );
        Err(Problem::new(ErrorCode::InvalidValue, detail))
    }
}

impl<'a> Messages<'a> {
    /// Finds the first unfinished letter of each dead-lettered message among some.
    pub fn letters<'b>(self, messages: &'b mut [Message]) -> BoxFuture<'b, Result<Letters, Problem>>
    where
        'a: 'b,
    {
        Box::pin(async move {
            let mut copied: Vec<&mut Message> =
                messages.iter_mut().filter(|message| message.status == MessageStatus::DeadLettered).collect();
            if copied.is_empty() {
                return Ok(Letters::default());
            }
            let Some(topic) = self.letter_topic().await? else { return Ok(Letters::default()) };
            let letter = |message: &&mut Message| {
                Some((message.id, Letter { topic: topic.clone(), id: message.letter? }))
            };
            let known = copied.iter().filter_map(letter).collect();
            copied.retain(|message| message.letter.is_none());
            let unread = copied.iter_mut().filter(|message| message.is_readable && message.value.is_none());
            let unread: Vec<&mut Message> = unread.map(|message| &mut **message).collect();
            self.read_all(unread).await?;
            let mut wanted = BTreeMap::new();
            for Message { id, topic, value, .. } in copied {
                let origin =
                    MessagePosition { topic: topic.clone(), partition: id.on.partition, offset: id.offset };
                wanted.insert(origin, (*id, *value));
            }
            self.search(topic, wanted, known).await
        })
    }

    async fn letter_topic(self) -> Result<Option<TopicName>, Problem> {
        let queue =
            self.client().query(DescribeQueue { queue: self.queue.clone(), with_details: false }).await;
        let config = queue.map_err(|problem| named(self.queue, problem))?.config;
        let topic: Option<TopicName> =
            config.get(QueueConfig::DEAD_LETTER_TOPIC).and_then(|name| name.parse().ok());
        if let Some(topic) = &topic {
            self.caller.check(Operation::Read, Resource::Topic(topic.as_str()))?;
        }
        Ok(topic)
    }

    /// `wanted` has the id of each message, and the hash of its value if that is known.
    async fn search(
        self,
        topic: TopicName,
        mut wanted: BTreeMap<MessagePosition, (MessageId, Option<u64>)>,
        mut found: BTreeMap<MessageId, Letter>,
    ) -> Result<Letters, Problem> {
        if wanted.is_empty() {
            return Ok(Letters { found, unreached: None });
        }
        let mut after = None;
        for _ in 0..PAGES_MAX {
            let request = ListMessages {
                queue: self.queue.clone(),
                state: MessageState::Dead,
                topics: vec![topic.clone()],
                selection: MessageSelection::After(after.take()),
                max: limits::RECEIVE_MESSAGES_MAX,
                soonest: None,
            };
            let listed = self.client().query(request).await.map_err(|problem| named(self.queue, problem))?;
            let page = Page::read(&self.queues.components.fetch, &listed.ranges, self.caller).await?;
            after = page.entries.last().filter(|_| page.is_cut || listed.more).map(Entry::last_position);
            for entry in page.entries {
                let Some(origin) = self.origin(&entry) else { continue };
                let Some(&(id, value)) = wanted.get(&origin) else { continue };
                let Some(record) = entry.record() else { continue };
                // The headers have no topic id, so the letter can be from an earlier topic of the same name.
                if value.zip(record.value.as_deref()).is_some_and(|(hash, own)| hash != KeyHashes::hash(own))
                {
                    continue;
                }
                wanted.remove(&origin);
                found.insert(id, Letter { topic: topic.clone(), id: entry.id() });
            }
            if wanted.is_empty() || after.is_none() {
                return Ok(Letters { found, unreached: None });
            }
        }
        Ok(Letters { found, unreached: wanted.into_values().next().map(|(id, _)| id) })
    }

    /// The message that a record is a letter of; `None` unless it is from this queue.
    fn origin(self, entry: &Entry) -> Option<MessagePosition> {
        entry.letter_header(dead_letter_header::QUEUE).filter(|queue| *queue == self.queue.as_str())?;
        Some(MessagePosition {
            topic: entry.letter_header(dead_letter_header::TOPIC)?.parse().ok()?,
            partition: PartitionIndex(entry.letter_header(dead_letter_header::PARTITION)?.parse().ok()?),
            offset: Offset(entry.letter_header(dead_letter_header::OFFSET)?.parse().ok()?),
        })
    }
}
