//! `carnax queue redrive`: sends dead messages back. The server does this, and the jobs keep their ids. This file appends
//! the dead letters itself for servers before version 0.6, and for a caller that may only describe the queue.
//!
//! The progress is a second queue, on the dead-letter topic. Each append acknowledges the dead letters that it contains,
//! so none is sent twice or left out, even if the command is killed or runs twice at the same time. The offsets of a
//! consumer group would do the same, but they expire.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use carnax::{
    Admin, Client, ErrorCode, Header, MessagePosition, PartitionIndex, PutQueue, QueueDetails, QueueResponse,
    ReceivedMessage, Record, Redriven, SettleResult, dead_letter_header,
};
use carnax_core::id::MessageId;
use carnax_core::json_record::ParsedRecord;
use carnax_core::limits;
use carnax_core::metadata::{QueueConfig, QueueOrder};
use carnax_core::record::DELIVER_AT_HEADER;
use carnax_core::topic::TopicName;
use carnax_rpc::redrive_queue;
use carnax_rpc::schedule::delivery_time;
use clap::Args;
use serde::Serialize;

use super::listing::{parse_position, position_name};
use crate::output::{Output, message};
use crate::words::counted;

/// How long a run waits for the dead letters that an interrupted one has leased. An append may take longer.
const LEASE_MS: u32 = 5_000;
const RECEIVE_WAIT: Duration = Duration::from_secs(1);
/// The errors of an append that one record can cause.
const REFUSALS: [ErrorCode; 3] = [ErrorCode::InvalidValue, ErrorCode::TooLarge, ErrorCode::PartitionNotFound];
/// The most bytes in an append of several records.
const APPEND_BYTES: usize = limits::REQUEST_BODY_BYTES_MAX / 4;

#[derive(Debug, Args)]
pub(crate) struct Redrive {
    /// Name of the queue; the progress is stored in the queue QUEUE.redrive
    queue: String,
    /// Append dead letters to this topic, so that other readers of the original topic do not get the records again
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Send only this message: its id or TOPIC/PARTITION/OFFSET from `carnax queue messages --state dead`; repeatable
    #[arg(long, value_name = "MESSAGE", value_parser = parse_chosen, conflicts_with = "to")]
    message: Vec<Chosen>,
}

#[derive(Debug, Clone)]
enum Chosen {
    Id(String),
    Position(MessagePosition),
}

#[derive(Debug, Default, Serialize)]
struct Counts {
    sent: u64,
    /// Dead letters without the contents of their messages.
    incomplete: u64,
    /// Dead letters that their destination does not accept.
    refused: u64,
}

#[derive(Debug)]
struct Letter {
    receipt: String,
    /// Its offset and partition in the dead-letter topic.
    position: String,
    bytes: usize,
    action: Action,
}

#[derive(Debug)]
enum Action {
    /// Append the record to this topic.
    Send(String, Box<Record>),
    OfOtherQueue,
    Incomplete,
    /// With the reason.
    Refused(String),
}

/// What the command does at a letter that it cannot send. It receives them in order, so it can pass one only by finishing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OnRefusal {
    /// The letter stays in the list of dead messages.
    Stop,
    Skip,
}

impl Redrive {
    pub(super) async fn run(self, client: &Client, out: &mut Output) -> anyhow::Result<()> {
        let admin = client.admin();
        let QueueDetails { queue, kept, .. } = admin.queue_details(&self.queue).await?;
        let topic = queue.config.get(QueueConfig::DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty());
        ensure!(
            topic.is_some() || self.to.is_none(),
            "--to needs dead letters, but queue {} has no dead.letter.topic",
            self.queue
        );
        let mut counts = Counts::default();
        if self.message.is_empty() {
            match admin.redrive_all(&self.queue, self.to.as_deref()).await {
                // The appends need fewer permissions.
                Err(error) if error.is(ErrorCode::FeatureLevelTooLow) || error.is(ErrorCode::Forbidden) => {
                    if let Some(topic) = topic {
                        // Old servers cannot discard a letter, so one that is never accepted would stop all later ones.
                        let refused =
                            if error.is(ErrorCode::Forbidden) { OnRefusal::Stop } else { OnRefusal::Skip };
                        self.append_letters(client, &queue, topic, refused, &mut counts).await?;
                        if counts.sent > 0 && error.is(ErrorCode::Forbidden) {
                            message(&format!(
                                "warning: the jobs have new ids, because the server refused the redrive: {error}"
                            ));
                        }
                    }
                    if kept > 0 && self.to.is_none() {
                        counts.add_redriven(&admin.redrive(&self.queue, None).await?);
                    }
                }
                result => counts.add_redriven(
                    &result.context("redrive stopped; run the same command again to continue")?,
                ),
            }
            if kept > 0 && self.to.is_some() {
                message(&format!(
                    "warning: run again without --to for {} without a dead letter",
                    counted(kept, "message")
                ));
            }
        } else {
            let (mut ids, mut positions) = (Vec::new(), Vec::new());
            for chosen in &self.message {
                match chosen {
                    Chosen::Id(id) => ids.push(id.as_str()),
                    Chosen::Position(position) => positions.push(position.clone()),
                }
            }
            counts.add_redriven(&admin.redrive_jobs(&self.queue, &ids).await?);
            counts.add_redriven(&redrive_positions(&admin, &self.queue, &positions).await?);
        }
        out.document(&counts, |counts| {
            format!("sent back {} of {}\n", counted(counts.sent, "dead letter"), self.queue)
        })?;
        ensure!(
            counts.refused == 0,
            "{} refused and skipped: correct the cause and run the command again, or use `carnax queue discard`",
            counted(counts.refused, "dead letter")
        );
        Ok(())
    }

    async fn append_letters(
        &self,
        client: &Client,
        queue: &QueueResponse,
        topic: &str,
        refused: OnRefusal,
        counts: &mut Counts,
    ) -> anyhow::Result<()> {
        let admin = client.admin();
        let progress = redrive_queue(&queue.name).to_string();
        put_progress(client, &progress, topic).await?;
        if queue.dead > 0 {
            message(&format!(
                "warning: run again for {} not yet in {topic}",
                counted(queue.dead, "dead message")
            ));
        }

        // The ends at the start. Without them, a message that always fails would be sent again and again.
        let mut ends = BTreeMap::new();
        loop {
            let mut remaining = 0;
            for position in admin.queue_details(&progress).await?.queue.partitions {
                let end = ends.entry(position.partition).or_insert(position.high_watermark);
                remaining += (*end).min(position.high_watermark).0.saturating_sub(position.start_offset.0);
            }
            if remaining == 0 {
                break;
            }
            let max = u32::try_from(remaining).unwrap_or(u32::MAX).min(limits::RECEIVE_MESSAGES_MAX);
            let letters =
                client.queue(&progress).receive().max(max).wait(RECEIVE_WAIT).send().await?.messages;
            let letters = letters.into_iter().map(|letter| self.letter(letter, &queue.topics)).collect();
            let result = send_all(client, &progress, letters, refused, counts).await;
            result.with_context(|| {
                format!(
                    "stopped after {}; run the same command again to continue",
                    counted(counts.sent, "dead letter")
                )
            })?;
        }
        Ok(())
    }

    fn letter(&self, letter: ReceivedMessage, sources: &[TopicName]) -> Letter {
        let ReceivedMessage { receipt, topic, partition, offset, timestamp, key, value, mut headers, .. } =
            letter;
        // The job was moved to an earlier time, and must not wait for this one again.
        if delivery_time(&headers).is_ok_and(|time| time > Some(timestamp)) {
            headers.retain(|header| header.key != DELIVER_AT_HEADER);
        }
        let is_added = |header: &Header| header.key.starts_with(dead_letter_header::PREFIX.as_bytes());
        let (added, headers): (Vec<_>, Vec<_>) = headers.into_iter().partition(is_added);
        // The last header with a name counts, because a message can be the dead letter of another queue.
        let text = |name: &str| {
            let header = added.iter().rfind(|header| header.key == name)?;
            std::str::from_utf8(header.value.as_deref()?).ok()
        };
        let header_parts = headers.iter().flat_map(|header| [Some(&header.key), header.value.as_ref()]);
        let bytes = header_parts.chain([key.as_ref(), value.as_ref()]).flatten().map(bytes::Bytes::len).sum();
        let action = match (text(dead_letter_header::TOPIC), text(dead_letter_header::OMITTED)) {
            _ if text(dead_letter_header::QUEUE) != Some(self.queue.as_str()) => Action::OfOtherQueue,
            // Any writer of the dead-letter topic can set this header, but the append uses the caller's permissions.
            (Some(origin), None)
                if self.to.is_none() && !sources.iter().any(|source| source.as_str() == origin) =>
            {
                Action::Refused(format!("{origin:?} is not a topic of the queue"))
            }
            (Some(origin), None) => {
                let partition = text(dead_letter_header::PARTITION).and_then(|number| number.parse().ok());
                let partition = partition.map(PartitionIndex).filter(|_| self.to.is_none());
                let record = ParsedRecord { partition, timestamp: None, key, value, headers };
                Action::Send(self.to.as_deref().unwrap_or(origin).to_owned(), Box::new(record.into()))
            }
            _ => Action::Incomplete,
        };
        Letter { receipt, position: format!("{offset} of {topic}/{partition}"), bytes, action }
    }
}

impl Counts {
    fn add_redriven(&mut self, redriven: &Redriven) {
        self.sent += redriven.redriven;
        for skipped in &redriven.skipped {
            *(if skipped.incomplete { &mut self.incomplete } else { &mut self.refused }) += 1;
            message(&format!(
                "warning: {} was not sent: {}",
                position_name(&skipped.position),
                skipped.reason
            ));
        }
    }

    fn add(&mut self, Letter { position, action, .. }: &Letter) {
        match action {
            Action::Send(..) => self.sent += 1,
            Action::OfOtherQueue => {}
            Action::Incomplete => {
                self.incomplete += 1;
                message(&format!(
                    "warning: dead letter {position} was not sent, because it does not contain its message"
                ));
            }
            Action::Refused(reason) => {
                self.refused += 1;
                message(&format!("warning: dead letter {position} was not sent: {reason}"));
            }
        }
    }
}

/// As ids, the positions of jobs also lead to their dead letters. Servers before version 0.6 refuse that form.
async fn redrive_positions(
    admin: &Admin,
    queue: &str,
    positions: &[MessagePosition],
) -> anyhow::Result<Redriven> {
    let names: Vec<String> = positions.iter().map(position_name).collect();
    match admin.redrive_jobs(queue, &names.iter().map(String::as_str).collect::<Vec<_>>()).await {
        Err(error) if !error.retryable() => Ok(admin.redrive(queue, Some(positions)).await?),
        result => Ok(result?),
    }
}

fn parse_chosen(text: &str) -> anyhow::Result<Chosen> {
    if text.parse::<MessageId>().is_ok() {
        return Ok(Chosen::Id(text.to_owned()));
    }
    parse_position(text).map(Chosen::Position)
}

/// Creates the queue of the progress, or moves it to a new dead-letter topic.
async fn put_progress(client: &Client, progress: &str, topic: &str) -> anyhow::Result<()> {
    let config = QueueConfig {
        lease_ms: LEASE_MS,
        deliveries_max: limits::QUEUE_DELIVERIES_MAX,
        order: QueueOrder::Partition,
        dead_letter_topic: None,
    };
    let config = config.to_entries();
    let settings = config.iter().fold(PutQueue::new([topic]), |queue, (name, value)| queue.set(name, value));
    let existing = match client.admin().queue_details(progress).await {
        // Unlike a change, this needs only the grant `group`.
        Err(error) if error.is(ErrorCode::QueueNotFound) => {
            return Ok(client.queue(progress).declare(&settings).await?);
        }
        existing => existing?.queue,
    };

    let is_progress = config.iter().all(|(name, value)| existing.config.get(name) == Some(value));
    ensure!(is_progress, "queue {progress} exists with other settings, and cannot store the progress");
    if !existing.topics.iter().map(TopicName::as_str).eq([topic]) {
        client.admin().put_queue(progress, &settings).await?;
    }
    Ok(())
}

/// Sends dead letters in order, until another run takes them. An append that is too large or is refused is halved, until
/// the dead letter that causes it is alone.
async fn send_all(
    client: &Client,
    progress: &str,
    letters: Vec<Letter>,
    refused: OnRefusal,
    counts: &mut Counts,
) -> anyhow::Result<()> {
    let mut batches = vec![letters];
    while let Some(mut batch) = batches.pop().filter(|batch| !batch.is_empty()) {
        let unsent =
            batch.iter().position(|letter| matches!(letter.action, Action::Incomplete | Action::Refused(_)));
        match unsent.filter(|_| refused == OnRefusal::Stop) {
            Some(0) => {
                counts.add(&batch[0]);
                bail!("dead letter {} stays dead: correct the cause, or discard it", batch[0].position);
            }
            Some(index) => batches.push(batch.split_off(index)),
            None => {}
        }

        if batch.len() == 1 || batch.iter().map(|letter| letter.bytes).sum::<usize>() <= APPEND_BYTES {
            match (send(client, progress, &batch).await, batch.as_mut_slice()) {
                (Ok(true), sent) => {
                    sent.iter().for_each(|letter| counts.add(letter));
                    continue;
                }
                (Ok(false), _) => break,
                (Err(error), _) if !REFUSALS.iter().any(|code| error.is(*code)) => return Err(error.into()),
                (Err(error), [letter]) => {
                    ensure!(matches!(letter.action, Action::Send(..)), error);
                    letter.action = Action::Refused(error.to_string());
                }
                (Err(_), _) => {}
            }
        }
        if batch.len() > 1 {
            batches.push(batch.split_off(batch.len() / 2));
        }
        batches.push(batch);
    }
    Ok(())
}

/// Returns false if another run has taken the dead letters.
async fn send(client: &Client, progress: &str, letters: &[Letter]) -> Result<bool, carnax::RequestError> {
    let receipts: Vec<String> = letters.iter().map(|letter| letter.receipt.clone()).collect();
    if !letters.iter().any(|letter| matches!(letter.action, Action::Send(..))) {
        let settle = receipts.into_iter().fold(client.queue(progress).settle(), carnax::Settle::ack);
        return Ok(settle
            .send()
            .await?
            .results
            .iter()
            .all(|settled| settled.result != SettleResult::LeaseLost));
    }
    let mut append = client.append().ack(receipts);
    for letter in letters {
        if let Action::Send(topic, record) = &letter.action {
            append = append.to(topic.clone(), (**record).clone());
        }
    }
    match append.send().await {
        Err(error) if error.is(ErrorCode::LeaseLost) => Ok(false),
        result => result.map(|_| true),
    }
}
