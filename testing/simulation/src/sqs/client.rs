//! Sends messages to a queue whose messages become records, and receives the events about these records from another
//! queue.

use std::collections::BTreeSet;
use std::time::Duration;

use carnax::raw::FetchRequest;
use carnax::{Client, Offset, PartitionIndex, RequestError};
use carnax_core::record::Batch;
use carnax_rpc::CommitEvent;
use carnax_sqs::{BATCH_ENTRIES_MAX, MessageQueue, OutgoingMessage, Receipt, Receive, send_one};

use crate::clients::{KEEP_ALL, client, create_topic, retry};
use crate::history::{QueueHistory, Recorder};
use crate::scenario::{FRONTENDS, RECOVERY_TIMEOUT};
use crate::sqs::host::RemoteQueue;
use crate::world::{SplitMix, faults_end, now};

/// The queue whose messages become records.
pub(crate) const INBOX: &str = "https://sqs.us-east-1.amazonaws.com/000000000000/inbox.fifo";
/// The queue for the events of a wake-up.
pub(crate) const EVENTS: &str = "https://sqs.us-east-1.amazonaws.com/000000000000/told";

const TOPIC: &str = "carried";
const PARTITIONS: u32 = 2;
const MESSAGE_GROUPS: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sends messages until the faults end, and then waits for all records and events.
pub(crate) async fn run(seed: u64, recorder: Recorder) -> turmoil::Result {
    let mut random = SplitMix(seed);
    let client = client(&FRONTENDS, seed)?;
    let inbox = RemoteQueue::open(INBOX)?;
    create_topic(&client, TOPIC, PARTITIONS, &KEEP_ALL).await;
    retry(async || client.admin().put_wakeup(TOPIC, "told", EVENTS, None).await).await;
    while now() < faults_end() {
        let group = format!("g{}", random.below(MESSAGE_GROUPS));
        let body = format!("{:016x}", random.next());
        let message = OutgoingMessage {
            id: "m".to_owned(),
            body: body.clone(),
            group: Some(group.clone()),
            // The queue stores the message once, even if it is sent again.
            deduplication: Some(body.clone()),
            ..OutgoingMessage::default()
        };
        while let Err(error) = send_one(&inbox, &message).await {
            if !error.is_retryable() {
                return Err(error.into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        recorder.lock().queues.sent.entry(group).or_default().push(body);
        tokio::time::sleep(random.between(Duration::ZERO, Duration::from_millis(250))).await;
    }
    wait_for_records_and_events(&client, &recorder).await
}

async fn wait_for_records_and_events(client: &Client, recorder: &Recorder) -> turmoil::Result {
    let events = RemoteQueue::open(EVENTS)?;
    let expected = recorder.lock().queues.sent.values().map(Vec::len).sum::<usize>();
    loop {
        let is_last = now() >= faults_end() + RECOVERY_TIMEOUT;
        let mut stored = QueueHistory::default();
        for partition in 0..PARTITIONS {
            match read_partition(client, partition, &mut stored).await {
                Ok(end) => drop(stored.ends.insert(partition, end)),
                Err(error) if is_last => return Err(format!("failed to read {TOPIC}: {error:?}").into()),
                Err(error) => tracing::debug!(%error, "failed to read, retrying"),
            }
        }
        let is_queue_empty = receive_events(&events, recorder).await;
        let records = stored.stored.values().map(Vec::len).sum::<usize>();
        let has_all_events = {
            let queues = &mut recorder.lock().queues;
            queues.stored = stored.stored;
            queues.ends = stored.ends;
            queues.first_missing_event().is_none()
        };
        if is_last || (records >= expected && is_queue_empty && has_all_events) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Adds the records of a partition, and returns its end.
async fn read_partition(
    client: &Client,
    partition: u32,
    stored: &mut QueueHistory,
) -> Result<u64, RequestError> {
    let mut from = 0;
    loop {
        let request = FetchRequest::new(PartitionIndex(partition), Offset(from));
        let response = client.raw().fetch(TOPIC, &request).await?;
        let mut batches = response.batches;
        while let Ok(Some(batch)) = Batch::parse_next(&mut batches) {
            let base = u64::try_from(batch.header().base_offset).unwrap_or(u64::MAX);
            let records = batch.records().into_iter().flatten().flatten();
            for record in records.filter(|record| base + u64::from(record.offset_delta) >= from) {
                let text = |bytes: Option<&bytes::Bytes>| {
                    String::from_utf8_lossy(bytes.map_or(&[], |bytes| &bytes[..])).into_owned()
                };
                let group = stored.stored.entry(text(record.key.as_ref())).or_default();
                group.push(text(record.value.as_ref()));
            }
        }
        from = response.next_offset.0;
        if response.next_offset == response.high_watermark {
            return Ok(from);
        }
    }
}

/// Receives all events. Returns false if that fails.
async fn receive_events(events: &RemoteQueue, recorder: &Recorder) -> bool {
    let request = Receive {
        messages_max: BATCH_ENTRIES_MAX,
        wait: Duration::ZERO,
        visibility: Duration::from_secs(10),
    };
    loop {
        let Ok(messages) = events.receive(request).await else { return false };
        if messages.is_empty() {
            return true;
        }
        for message in &messages {
            let Ok(event) = serde_json::from_str::<CommitEvent>(&message.body) else { continue };
            let notified = &mut recorder.lock().queues.notified;
            for range in event.partitions {
                notified.entry(range.partition.0).or_default().push(range.from.0..range.to.0);
            }
        }
        let receipts: Vec<Receipt> = messages.into_iter().map(|message| message.receipt).collect();
        // Events that are not deleted are received again, which is harmless.
        let _ = events.delete(&receipts).await;
    }
}

impl QueueHistory {
    /// The first partition and offset without an event.
    pub(crate) fn first_missing_event(&self) -> Option<(u32, u64)> {
        self.ends.iter().find_map(|(partition, end)| {
            let mut ranges = self.notified.get(partition).cloned().unwrap_or_default();
            ranges.sort_unstable_by_key(|range| range.start);
            let mut next = 0;
            for range in ranges {
                if range.start > next {
                    break;
                }
                next = next.max(range.end);
            }
            (next < *end).then_some((*partition, next))
        })
    }

    /// Describes the first message group whose records differ from its messages.
    pub(crate) fn first_difference(&self) -> Option<String> {
        let groups: BTreeSet<&String> = self.sent.keys().chain(self.stored.keys()).collect();
        groups.into_iter().find_map(|group| {
            let sent = self.sent.get(group).map_or(&[][..], Vec::as_slice);
            let stored = self.stored.get(group).map_or(&[][..], Vec::as_slice);
            if sent == stored {
                return None;
            }
            let equal = sent.iter().zip(stored).take_while(|(sent, stored)| sent == stored).count();
            Some(format!(
                "group {group}: {} messages, {} records, the first {equal} equal; expected {:?}, actual {:?}",
                sent.len(),
                stored.len(),
                sent.get(equal),
                stored.get(equal)
            ))
        })
    }
}
