//! The queues of a simulation: a host with the messages, and its clients on the simulated network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_platform::entropy::Entropy;
use carnax_platform::network::Network;
use carnax_platform::rpc::{CallError, Channel, ChannelSettings, Router, serve};
use carnax_rpc::{self as rpc, Callers};
use carnax_sqs::{
    Call, Failure, MemoryQueue, MessageQueue, OutgoingMessage, QueueError, QueueFuture, Queues, Receipt,
    Receive, ReceivedMessage, Sent,
};
use serde::{Deserialize, Serialize};

use crate::world::{SeededEntropy, SimulatedClock, SimulatedNetwork, SplitMix, faults_end, now};

const ADDRESS: &str = "queues:9324";
/// In addition to the wait time of a receive.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The rate of lost responses until the faults end.
const LOST_PER_MILLE: u64 = 30;
/// The rate of rejected requests until the faults end.
const REJECTED_PER_MILLE: u64 = 50;

/// The queues by URL. They are kept when the host crashes.
pub(crate) type QueuesByUrl = Arc<BTreeMap<&'static str, MemoryQueue>>;

#[derive(Debug, Serialize, Deserialize)]
struct Request {
    queue: String,
    operation: Operation,
}

#[derive(Debug, Serialize, Deserialize)]
enum Operation {
    Send(Vec<Message>),
    Receive { messages_max: usize, wait_ms: u64, visibility_ms: u64 },
    Delete(Vec<String>),
    Extend(Vec<(String, u64)>),
}

#[derive(Debug, Serialize, Deserialize)]
struct Message {
    id: String,
    body: String,
    group: Option<String>,
    deduplication: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Delivery {
    id: String,
    receipt: String,
    body: String,
    group: Option<String>,
    sequence: Option<u128>,
    sent: i64,
    receive_count: u32,
}

#[derive(Debug, Serialize, Deserialize)]
enum Response {
    Sent(Vec<(String, Option<u128>)>),
    Received(Vec<Delivery>),
    /// For each message, whether it was in flight.
    Done(Vec<bool>),
}

impl rpc::Call for Request {
    const NAME: &'static str = "SimulatedQueue";
    const CALLERS: Callers = Callers::All;
    type Reply = Response;
}

/// Creates queues with these URLs. Their names follow the last slash.
pub(crate) fn create(urls: &[&'static str]) -> Result<QueuesByUrl, QueueError> {
    let queue = |url: &&'static str| {
        let name = url.rsplit('/').next().unwrap_or_default();
        Ok((*url, MemoryQueue::new(name, Arc::new(SimulatedClock::default()))?))
    };
    urls.iter().map(queue).collect::<Result<_, _>>().map(Arc::new)
}

/// Runs the host of the queues until it crashes.
pub(crate) async fn run(queues: QueuesByUrl, entropy: Arc<SeededEntropy>) -> std::io::Result<()> {
    let listener = SimulatedNetwork.listen("0.0.0.0:9324").await?;
    let router = Router::new().unary(move |request: Request| {
        let queues = Arc::clone(&queues);
        let mut random = SplitMix(entropy.next_u64());
        async move {
            let has_faults = now() < faults_end();
            if has_faults && random.chance(REJECTED_PER_MILLE) {
                return Err(Problem::new(ErrorCode::Unavailable, "simulated failure"));
            }
            let queue = queues.get(request.queue.as_str());
            let queue = queue.ok_or_else(|| Problem::new(ErrorCode::InvalidValue, "unknown queue"))?;
            let response = handle(queue, request.operation).await;
            if has_faults && random.chance(LOST_PER_MILLE) {
                return Err(Problem::new(ErrorCode::OutcomeUnknown, "simulated loss of the response"));
            }
            response.map_err(|error| Problem::new(ErrorCode::InvalidValue, error))
        }
    });
    serve(listener, router, std::future::pending()).await
}

async fn handle(queue: &MemoryQueue, operation: Operation) -> Result<Response, QueueError> {
    let done =
        |results: Vec<Result<(), QueueError>>| Response::Done(results.iter().map(Result::is_ok).collect());
    Ok(match operation {
        Operation::Send(messages) => {
            let message = |Message { id, body, group, deduplication }| OutgoingMessage {
                id,
                body,
                group,
                deduplication,
                ..OutgoingMessage::default()
            };
            let messages: Vec<OutgoingMessage> = messages.into_iter().map(message).collect();
            let sent: Vec<Sent> = queue.send(&messages).await?.into_iter().collect::<Result<_, _>>()?;
            Response::Sent(sent.into_iter().map(|sent| (sent.message_id, sent.sequence)).collect())
        }
        Operation::Receive { messages_max, wait_ms, visibility_ms } => {
            let wait = Duration::from_millis(wait_ms);
            let visibility = Duration::from_millis(visibility_ms);
            let received = queue.receive(Receive { messages_max, wait, visibility }).await?;
            let delivery = |message: ReceivedMessage| Delivery {
                id: message.id,
                receipt: message.receipt.as_str().to_owned(),
                body: message.body,
                group: message.group,
                sequence: message.sequence,
                sent: message.sent.millis(),
                receive_count: message.receive_count,
            };
            Response::Received(received.into_iter().map(delivery).collect())
        }
        Operation::Delete(receipts) => {
            let receipts: Vec<Receipt> = receipts.into_iter().map(Receipt::new).collect();
            done(queue.delete(&receipts).await?)
        }
        Operation::Extend(extensions) => {
            let extension =
                |(receipt, millis): (String, u64)| (Receipt::new(receipt), Duration::from_millis(millis));
            let extensions: Vec<_> = extensions.into_iter().map(extension).collect();
            done(queue.extend(&extensions).await?)
        }
    })
}

/// Opens clients of the queues.
#[derive(Debug)]
pub(crate) struct RemoteQueues;

impl Queues for RemoteQueues {
    fn open<'a>(&'a self, url: &'a str) -> QueueFuture<'a, Arc<dyn MessageQueue>> {
        let opened = RemoteQueue::open(url).map(|queue| Arc::new(queue) as Arc<dyn MessageQueue>);
        Box::pin(std::future::ready(opened))
    }
}

/// A client of one queue.
#[derive(Debug)]
pub(crate) struct RemoteQueue {
    url: String,
    channel: Channel,
}

impl RemoteQueue {
    pub(crate) fn open(url: &str) -> Result<Self, QueueError> {
        let channel = Channel::new(Arc::new(SimulatedNetwork), ADDRESS, &ChannelSettings::default());
        let failure = |error: std::io::Error| Failure::Misconfigured { said: error.to_string() };
        let channel = channel.map_err(|error| on(url, Call::Open, failure(error)))?;
        Ok(Self { url: url.to_owned(), channel })
    }

    async fn send_request(
        &self,
        call: Call,
        operation: Operation,
        wait: Duration,
    ) -> Result<Response, QueueError> {
        let request = Request { queue: self.url.clone(), operation };
        let response = self.channel.call(request, wait + TIMEOUT).await;
        response.map_err(|error| {
            let said = error.to_string();
            let failure = match &error {
                CallError::NotSent { .. } => Failure::Unavailable { said },
                CallError::Refused(problem) if problem.code == ErrorCode::Unavailable => {
                    Failure::Throttled { said }
                }
                CallError::Refused(problem) if problem.code == ErrorCode::InvalidValue => {
                    Failure::Invalid { reason: said }
                }
                CallError::Refused(_) | CallError::NoAnswer { .. } => Failure::OutcomeUnknown { said },
            };
            on(&self.url, call, failure)
        })
    }

    /// Sends an operation on messages in flight.
    async fn change(
        &self,
        call: Call,
        operation: Operation,
    ) -> Result<Vec<Result<(), QueueError>>, QueueError> {
        let Response::Done(done) = self.send_request(call, operation, Duration::ZERO).await? else {
            unexpected_response()
        };
        let result = |done| if done { Ok(()) } else { Err(on(&self.url, call, Failure::NotInFlight)) };
        Ok(done.into_iter().map(result).collect())
    }
}

fn on(queue: &str, call: Call, failure: Failure) -> QueueError {
    QueueError { queue: queue.to_owned(), call, failure }
}

fn unexpected_response() -> ! {
    unreachable!("unexpected response of a queue")
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl MessageQueue for RemoteQueue {
    fn name(&self) -> &str {
        &self.url
    }

    fn send<'a>(&'a self, messages: &'a [OutgoingMessage]) -> QueueFuture<'a, Vec<Result<Sent, QueueError>>> {
        let message = |message: &OutgoingMessage| Message {
            id: message.id.clone(),
            body: message.body.clone(),
            group: message.group.clone(),
            deduplication: message.deduplication.clone(),
        };
        let operation = Operation::Send(messages.iter().map(message).collect());
        Box::pin(async move {
            let Response::Sent(sent) = self.send_request(Call::Send, operation, Duration::ZERO).await? else {
                unexpected_response()
            };
            Ok(sent.into_iter().map(|(message_id, sequence)| Ok(Sent { message_id, sequence })).collect())
        })
    }

    fn receive(&self, request: Receive) -> QueueFuture<'_, Vec<ReceivedMessage>> {
        let Receive { messages_max, wait, visibility } = request;
        let operation =
            Operation::Receive { messages_max, wait_ms: millis(wait), visibility_ms: millis(visibility) };
        Box::pin(async move {
            let Response::Received(received) = self.send_request(Call::Receive, operation, wait).await?
            else {
                unexpected_response()
            };
            let message = |delivery: Delivery| ReceivedMessage {
                id: delivery.id,
                receipt: Receipt::new(delivery.receipt),
                body: delivery.body,
                attributes: BTreeMap::new(),
                trace_header: None,
                group: delivery.group,
                sequence: delivery.sequence,
                sent: Timestamp::from_millis(delivery.sent),
                receive_count: delivery.receive_count,
            };
            Ok(received.into_iter().map(message).collect())
        })
    }

    fn delete<'a>(&'a self, receipts: &'a [Receipt]) -> QueueFuture<'a, Vec<Result<(), QueueError>>> {
        let receipts = receipts.iter().map(|receipt| receipt.as_str().to_owned()).collect();
        Box::pin(self.change(Call::Delete, Operation::Delete(receipts)))
    }

    fn extend<'a>(
        &'a self,
        extensions: &'a [(Receipt, Duration)],
    ) -> QueueFuture<'a, Vec<Result<(), QueueError>>> {
        let extension = |(receipt, time): &(Receipt, Duration)| (receipt.as_str().to_owned(), millis(*time));
        let extensions = extensions.iter().map(extension).collect();
        Box::pin(self.change(Call::Extend, Operation::Extend(extensions)))
    }
}
