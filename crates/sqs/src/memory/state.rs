//! The state of a queue. The time is passed to all functions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use carnax_core::time::Timestamp;

use super::Depth;
use crate::attribute::Attribute;
use crate::error::Failure;
use crate::limits;
use crate::message::{OutgoingMessage, Receipt, ReceivedMessage, Sent};

/// Time for which a FIFO queue stores deduplication ids.
const DEDUPLICATION_TIME: Duration = Duration::from_mins(5);
/// Larger than 2⁶⁴, as in SQS, so that tests detect code that parses sequence numbers as `u64`.
const SEQUENCE_FIRST: u128 = 18_849_496_460_467_696_128;
const SEQUENCE_STEP: u128 = 256;

#[derive(Debug)]
pub(super) struct State {
    name: String,
    is_fifo: bool,
    /// Messages in the order of arrival.
    messages: BTreeMap<u64, Stored>,
    last_position: u64,
    /// Recently accepted messages and their time, by deduplication id.
    recent: BTreeMap<String, (Duration, Sent)>,
}

#[derive(Debug)]
pub(super) struct Stored {
    id: String,
    body: String,
    attributes: BTreeMap<String, Attribute>,
    trace_header: Option<String>,
    group: Option<String>,
    sequence: Option<u128>,
    sent: Timestamp,
    receive_count: u32,
    /// The message is in flight before this time.
    visible_at: Duration,
}

impl State {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            is_fifo: limits::is_fifo(name),
            messages: BTreeMap::new(),
            last_position: 0,
            recent: BTreeMap::new(),
        }
    }

    pub(super) fn depth(&self, now: Duration) -> Depth {
        let in_flight = self.messages.values().filter(|message| message.visible_at > now).count();
        Depth { visible: self.messages.len() - in_flight, in_flight }
    }

    pub(super) fn accept(&mut self, message: &OutgoingMessage, now: Duration, wall: Timestamp) -> Sent {
        self.recent.retain(|_, (at, _)| now.saturating_sub(*at) < DEDUPLICATION_TIME);
        let earlier = message.deduplication.as_ref().and_then(|id| self.recent.get(id));
        if let Some((_, sent)) = earlier {
            return sent.clone();
        }
        let position = self.next_position();
        let sent =
            Sent { message_id: format!("{}-{position}", self.name), sequence: self.sequence_at(position) };
        if let Some(id) = &message.deduplication {
            self.recent.insert(id.clone(), (now, sent.clone()));
        }
        let stored = Stored {
            id: sent.message_id.clone(),
            body: message.body.clone(),
            attributes: message.attributes.clone(),
            trace_header: message.trace_header.clone(),
            group: message.group.clone(),
            sequence: sent.sequence,
            sent: wall,
            receive_count: 0,
            visible_at: Duration::ZERO,
        };
        self.messages.insert(position, stored);
        sent
    }

    /// Adds messages to a dead-letter queue. They keep their ids and receive counts.
    pub(super) fn add_dead(&mut self, dead: Vec<Stored>) {
        for message in dead {
            let position = self.next_position();
            let sequence = self.sequence_at(position);
            self.messages.insert(position, Stored { sequence, visible_at: Duration::ZERO, ..message });
        }
    }

    /// Removes the messages that have reached the maximum number of deliveries.
    pub(super) fn remove_dead(&mut self, receives_max: u32, now: Duration) -> Vec<Stored> {
        let locked = self.locked_groups(now);
        let is_dead = |_: &u64, message: &mut Stored| {
            message.receive_count >= receives_max && message.is_free(&locked, now)
        };
        self.messages.extract_if(.., is_dead).map(|(_, message)| message).collect()
    }

    pub(super) fn take(&mut self, max: usize, visibility: Duration, now: Duration) -> Vec<ReceivedMessage> {
        let locked = self.locked_groups(now);
        let free = self.messages.iter_mut().filter(|(_, message)| message.is_free(&locked, now));
        free.take(max)
            .map(|(position, message)| {
                message.receive_count += 1;
                message.visible_at = now + visibility;
                message.deliver(Receipt::new(format!("{}/{position}/{}", self.name, message.receive_count)))
            })
            .collect()
    }

    /// Time until the next message in flight becomes visible.
    pub(super) fn next_visible(&self, now: Duration) -> Option<Duration> {
        let hidden = self.messages.values().filter(|message| message.visible_at > now);
        hidden.map(|message| message.visible_at - now).min()
    }

    pub(super) fn delete(&mut self, receipt: &Receipt, now: Duration) -> Result<(), Failure> {
        let (position, count) = self.read(receipt)?;
        let Some(message) = self.messages.get(&position) else { return Ok(()) };
        let is_latest = message.receive_count == count;
        if self.is_fifo && !(is_latest && message.visible_at > now) {
            return Err(Failure::NotInFlight);
        }
        // A standard queue reports success for an outdated receipt, but does nothing.
        if is_latest {
            self.messages.remove(&position);
        }
        Ok(())
    }

    pub(super) fn extend(
        &mut self,
        (receipt, visibility): &(Receipt, Duration),
        now: Duration,
    ) -> Result<(), Failure> {
        let (position, count) = self.read(receipt)?;
        let message = self.messages.get_mut(&position);
        match message.filter(|message| message.receive_count == count && message.visible_at > now) {
            Some(message) => {
                message.visible_at = now + Duration::from_secs(limits::whole_seconds(*visibility));
                Ok(())
            }
            None => Err(Failure::NotInFlight),
        }
    }

    /// Parses position and receive count of a receipt.
    fn read(&self, receipt: &Receipt) -> Result<(u64, u32), Failure> {
        let read = || {
            let rest = receipt.as_str().strip_prefix(self.name.as_str())?.strip_prefix('/')?;
            let (position, count) = rest.split_once('/')?;
            Some((position.parse().ok()?, count.parse().ok()?))
        };
        read().ok_or_else(|| Failure::invalid(format!("receipt of another queue: {receipt}")))
    }

    fn next_position(&mut self) -> u64 {
        self.last_position += 1;
        self.last_position
    }

    fn sequence_at(&self, position: u64) -> Option<u128> {
        self.is_fifo.then(|| SEQUENCE_FIRST + u128::from(position) * SEQUENCE_STEP)
    }

    /// The groups of a FIFO queue with messages in flight.
    fn locked_groups(&self, now: Duration) -> BTreeSet<String> {
        let in_flight = self.messages.values().filter(|message| self.is_fifo && message.visible_at > now);
        in_flight.filter_map(|message| message.group.clone()).collect()
    }
}

impl Stored {
    fn is_free(&self, locked: &BTreeSet<String>, now: Duration) -> bool {
        self.visible_at <= now && !self.group.as_ref().is_some_and(|group| locked.contains(group))
    }

    fn deliver(&self, receipt: Receipt) -> ReceivedMessage {
        ReceivedMessage {
            id: self.id.clone(),
            receipt,
            body: self.body.clone(),
            attributes: self.attributes.clone(),
            trace_header: self.trace_header.clone(),
            group: self.group.clone(),
            sequence: self.sequence,
            sent: self.sent,
            receive_count: self.receive_count,
        }
    }
}
