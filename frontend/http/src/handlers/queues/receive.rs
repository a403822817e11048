//! `POST /v1/queues/{queue}/receive`: leases messages and writes them as JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use carnax_core::error_code::ErrorCode;
use carnax_core::http::{ReceiveRequest, content_type};
use carnax_core::id::{MessageId, TopicPartition};
use carnax_core::json_record::StoredRecord;
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::cpu_bound::Budget;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use carnax_frontend_log::fetch::record_writer::RecordWriter;
use carnax_frontend_log::fetch::respond::{JsonSpace, ResponseLimit};
use carnax_frontend_log::queue::read::{LeasedRecords, damaged_until};
use carnax_frontend_log::queue::receipt::Receipt;
use carnax_frontend_log::queue::{Attempt, ReceiveOptions, Received};
use carnax_frontend_services::{Deadline, Services};
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{MessageRange, SettleAction};
use http::{HeaderMap, Uri};
use serde::Deserialize;

use super::settle::{Receipts, SentReceipt, lease_millis};
use crate::body::read_document_with_memory;
use crate::handlers::fetch;
use crate::parameters;
use crate::problem::Failure;
use crate::schemas::ReceiveResponse;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ReceiveQuery {
    #[serde(default)]
    encoding: RecordEncoding,
}

/// The messages of a response as JSON objects.
struct Messages<'a> {
    received: &'a Received,
    writer: &'a RecordWriter,
    space: JsonSpace,
    /// The start of the response, up to the last message.
    out: Vec<u8>,
    count: usize,
    is_full: bool,
    /// The bytes of the written records of each partition.
    sent: BTreeMap<TopicPartition, u64>,
    /// The messages that did not fit.
    unsent: Vec<MessageRange>,
    /// The messages that fit into no response or are damaged. Their delivery counts, so that they become dead.
    failed: Vec<MessageRange>,
    /// The error of the first of them.
    error: Option<Problem>,
}

/// Acknowledges the messages in `ack`, then leases new ones.
///
/// The request waits until there is a message. No other worker gets a message until it is released or its lease ends.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/receive", operation_id = "receive_messages", tag = "queues",
    params(("queue" = String, Path), ("encoding" = Option<RecordEncoding>, Query, description = "Representation of keys and values in JSON"),
        ("Carnax-Attempt" = Option<String>, Header, description = "A random id of the call, a slash, and the number of this attempt from 0. The messages of earlier attempts are given back")),
    request_body = ReceiveRequest,
    responses(
        (status = 200, description = "The messages; none if the wait has ended", body = ReceiveResponse))
)]
#[expect(clippy::too_many_arguments, reason = "each is a part of the request")]
pub(crate) async fn receive(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    caller: Caller,
    deadline: Option<Extension<Deadline>>,
    limit: Option<Extension<ResponseLimit>>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let limit = limit.map(|Extension(limit)| limit);
    let queue = parameters::group(&queue)?;
    let ReceiveQuery { encoding } = parameters::query(&uri)?;
    let (request, parsed) = read_document_with_memory::<ReceiveRequest>(&services, body, &headers).await?;
    let started = services.clock.monotonic();
    let acks =
        request.ack.into_iter().map(|text| SentReceipt::new(text, SettleAction::Acknowledge, None)).collect();
    let (receipts, settlements) = Receipts::parse(&queue, acks)?;
    let options = ReceiveOptions {
        queue,
        holder: None,
        partitions: None,
        max_messages: max_messages(request.max)?,
        max_bytes: fetch::max_bytes(request.max_bytes, limit)?,
        lease_ms: lease_millis(request.lease_ms)?,
        wait: fetch::wait(request.wait_ms, deadline.map(|Extension(deadline)| deadline))?,
        settlements,
        attempt: attempt(&headers, &caller)?,
        caller: &caller,
    };
    // A long poll must not hold the memory that heartbeats and settlements need.
    let _memory = services.requests.reserve_waiting(parsed.num_permits())?;
    drop(parsed);
    let received = services.queues.receive(options, Box::pin(std::future::pending())).await?;
    // The token may have been revoked during a long poll.
    if caller.needs_recheck(services.clock.monotonic().saturating_sub(started)) {
        check_access(&services.access.reauthenticate_after_poll(&caller).await?, &received)?;
    }
    let writer = RecordWriter::new(encoding, &services.fetch, |budget, used| {
        for records in &received.partitions {
            let _ = records.for_each(budget, |_, _, record| used.add(records.on.topic, record));
        }
    })
    .await?;
    let Messages { mut out, count, sent, unsent, failed, error, .. } =
        writer.with_records(|budget| Messages::write(&received, budget, &writer, JsonSpace::of(limit)));
    let Received { settled, lease_ms, partitions, memory, leases, .. } = received;
    for records in partitions {
        if let Some(sent) = sent.get(&records.on) {
            services.queues.charge(&records, records.share_of_bytes(*sent), &caller);
        }
    }
    let body = if let (0, Some(problem)) = (count, error) {
        Err(problem)
    } else {
        out.extend_from_slice(format!("],\"lease_ms\":{lease_ms},\"results\":").as_bytes());
        let results = receipts.results(&settled, &services.metrics);
        serde_json::to_writer(&mut out, &results).expect("results can be written to memory");
        out.push(b'}');
        Ok(services.fetch.memory.hold(out.into(), memory)?)
    };
    leases.settle(&[(SettleAction::Return, &unsent)]).await;
    if body.is_ok() {
        leases.deliver();
    } else {
        leases.fail(&failed).await;
    }
    Ok(([(http::header::CONTENT_TYPE, content_type::JSON)], body?).into_response())
}

impl<'a> Messages<'a> {
    fn write(
        received: &'a Received,
        budget: &mut Budget,
        writer: &'a RecordWriter,
        space: JsonSpace,
    ) -> Self {
        let out = b"{\"messages\":[".to_vec();
        let mut messages = Self {
            received,
            writer,
            space,
            out,
            count: 0,
            is_full: false,
            sent: BTreeMap::new(),
            unsent: Vec::new(),
            failed: Vec::new(),
            error: None,
        };
        for records in &received.partitions {
            let kept =
                if messages.is_full { Offset::ZERO } else { messages.write_partition(records, budget) };
            messages.unsent.extend(records.within(kept..Offset::MAX));
        }
        messages
    }

    /// Returns the offset before which the messages stay leased.
    fn write_partition(&mut self, records: &LeasedRecords, budget: &mut Budget) -> Offset {
        let mut too_large = None;
        let written = records.for_each(budget, |offset, deliveries, record| {
            let leases = &self.received.leases;
            let receipt = Receipt { queue: leases.queue.clone(), lease: leases.id, on: records.on, offset };
            let stored = StoredRecord {
                topic: Some(&records.topic.name),
                partition: Some(records.on.partition),
                offset,
                timestamp: record.timestamp,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &record.headers,
            };
            self.is_full = !self.push(&receipt, deliveries, &stored);
            too_large = (self.is_full && self.count == 0).then_some(offset);
            !self.is_full
        });
        let (kept, problem) = match (written, too_large) {
            (Ok(taken), None) => return taken,
            (Ok(_), Some(offset)) => (Offset(offset.0 + 1), self.too_large(records, offset)),
            (Err(problem), _) => (damaged_until(&problem), problem),
        };
        self.failed.extend(records.within(Offset::ZERO..kept));
        self.error.get_or_insert(problem);
        kept
    }

    /// Adds a message if there is space for it.
    fn push(&mut self, receipt: &Receipt, deliveries: u32, record: &StoredRecord<'_>) -> bool {
        let before = self.out.len();
        let bytes_max =
            if self.count == 0 && self.space.first_may_exceed { usize::MAX } else { self.space.bytes };
        let escaped_max = if self.count == 0 { self.space.escaped_bytes } else { 0 };
        if before + record.bytes() > bytes_max.max(escaped_max) {
            return false;
        }
        let separator = if self.count == 0 { "" } else { "," };
        let id = MessageId::new(receipt.on, receipt.offset);
        let (id, text) = match self.received.jobs.get(id) {
            Some(job) => (job, receipt.with_job(job)),
            None => (id, receipt.to_string()),
        };
        self.out.extend_from_slice(
            format!("{separator}{{\"receipt\":\"{text}\",\"id\":\"{id}\",\"deliveries\":{deliveries}")
                .as_bytes(),
        );
        // The fields of the record continue the object.
        let brace = self.out.len();
        self.writer.write(&mut self.out, record);
        self.out[brace] = b',';
        if self.out.len() > bytes_max && !(self.count == 0 && self.space.fits_escaped(&self.out)) {
            self.out.truncate(before);
            return false;
        }
        self.count += 1;
        *self.sent.entry(receipt.on).or_default() += record.bytes() as u64;
        true
    }

    fn too_large(&self, records: &LeasedRecords, offset: Offset) -> Problem {
        let limit = self.space.bytes as u64;
        let detail = format!(
            "message at offset {offset} too large for the response of a Lambda function: limit {limit} bytes; receive it \
             with encoding=base64, or through a frontend process"
        );
        Problem::new(ErrorCode::TooLarge, detail).with(|facts| {
            facts.topic = Some(records.topic.name.to_string());
            facts.partition = Some(records.on.partition);
            facts.limit = Some(limit);
        })
    }
}

fn attempt(headers: &HeaderMap, caller: &Caller) -> Result<Option<Attempt>, Problem> {
    let invalid =
        || parameters::invalid("header carnax-attempt: expected CALL/NUMBER, with a call of 1 to 128 bytes");
    let text = parameters::text_header(headers, "carnax-attempt")?;
    text.map(|text| Attempt::parse(text, caller).ok_or_else(invalid)).transpose()
}

pub(super) fn max_messages(max: Option<u32>) -> Result<u32, Problem> {
    parameters::in_range("max", max.unwrap_or(1).into(), 1, limits::RECEIVE_MESSAGES_MAX)
}

fn check_access(caller: &Caller, received: &Received) -> Result<(), Problem> {
    caller.check(Operation::Read, Resource::Group(received.leases.queue.as_str()))?;
    let check =
        |records: &LeasedRecords| caller.check(Operation::Read, Resource::Topic(records.topic.name.as_str()));
    received.partitions.iter().try_for_each(check)
}
