//! `POST /v1/queues/{queue}/settle`, and the translation between receipts and settlements.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::http::{ReceiptResult, SettleResponse, SettleResult, content_type};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_frontend_base::metrics::Metrics;
use carnax_frontend_log::queue::receipt::{Receipt, check_count};
use carnax_frontend_services::Services;
use carnax_rpc::{
    LeaseRef, MessagesSettled, QUEUE_ERROR_BYTES_MAX, SettleAction, SettleMessages, Settlement,
    UnsettledReason,
};
use http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::body::read_document_of;
use crate::parameters;
use crate::problem::Failure;

/// Fits the most error texts, even if JSON escapes each of their bytes.
const BODY_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// Ends or extends leases, with up to 1,000 receipts in all.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SettleRequest {
    /// Receipts of messages that are finished.
    ack: Vec<String>,
    /// Messages to deliver again.
    release: Vec<ReleasedReceipt>,
    /// Receipts of messages whose leases are renewed.
    renew: Vec<String>,
    /// Messages to reject, which become dead.
    reject: Vec<RejectedReceipt>,
    /// Messages to deliver again without counting this delivery. Their results come last.
    postpone: Vec<PostponedReceipt>,
    /// Duration of the renewed leases; default: `lease.ms` of the queue.
    lease_ms: Option<u64>,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ReleasedReceipt {
    receipt: String,
    /// Minimum time until the next delivery, up to 12 hours; default: the backoff of the queue.
    delay_ms: Option<u64>,
    /// The default of `delay_ms` if the queue has no backoff.
    #[serde(default)]
    default_delay_ms: u64,
    /// Why the delivery failed; cut to 1,024 bytes.
    error: Option<String>,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(untagged, deny_unknown_fields, expecting = "expected a receipt, or an object with receipt and error")]
enum RejectedReceipt {
    Receipt(String),
    WithError { receipt: String, error: Option<String> },
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PostponedReceipt {
    receipt: String,
    /// Minimum time until the next delivery, up to 12 hours.
    delay_ms: u64,
}

/// The receipts of a request, in its order.
#[derive(Debug)]
pub(super) struct Receipts(Vec<SentReceipt>);

#[derive(Debug)]
pub(super) struct SentReceipt {
    text: String,
    action: SettleAction,
    error: Option<String>,
    /// The index of its settlement and its offset; `None` if it is no receipt of the queue.
    position: Option<(usize, Offset)>,
}

/// Acknowledges, releases, renews, rejects or postpones leased messages.
///
/// Each receipt has its own result. The request can be repeated.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/settle", operation_id = "settle_messages", tag = "queues", params(("queue" = String, Path)),
    request_body = SettleRequest,
    responses((status = 200, description = "The result for each receipt", body = SettleResponse))
)]
pub(crate) async fn settle(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<SettleResponse>, Failure> {
    let queue = parameters::group(&queue)?;
    let (request, _memory) =
        read_document_of::<SettleRequest>(&services, body, &headers, BODY_BYTES_MAX, &[content_type::JSON])
            .await?;
    let (receipts, settlements) = Receipts::parse(&queue, request.receipts()?)?;
    let settled = services.queues.settle(SettleMessages { queue, settlements, release: None }).await?;
    Ok(Json(SettleResponse { results: receipts.results(&settled, &services.metrics) }))
}

impl SettleRequest {
    fn receipts(self) -> Result<Vec<SentReceipt>, Problem> {
        let Self { ack, release, renew, reject, postpone, lease_ms } = self;
        check_count(ack.len() + release.len() + renew.len() + reject.len() + postpone.len())?;
        let lease_ms = lease_millis(lease_ms)?;
        let delay = |name, value| parameters::in_range(name, value, 0, limits::QUEUE_DELAY_MS_MAX);
        let mut sent: Vec<_> =
            ack.into_iter().map(|text| SentReceipt::new(text, SettleAction::Acknowledge, None)).collect();
        for ReleasedReceipt { receipt, delay_ms, default_delay_ms, error } in release {
            let action = match delay_ms {
                Some(delay_ms) => SettleAction::Release { delay_ms: delay("delay_ms", delay_ms)? },
                None => {
                    SettleAction::Retry { default_delay_ms: delay("default_delay_ms", default_delay_ms)? }
                }
            };
            sent.push(SentReceipt::new(receipt, action, error));
        }
        sent.extend(
            renew.into_iter().map(|text| SentReceipt::new(text, SettleAction::Renew { lease_ms }, None)),
        );
        sent.extend(reject.into_iter().map(|rejected| match rejected {
            RejectedReceipt::Receipt(receipt) => SentReceipt::new(receipt, SettleAction::Reject, None),
            RejectedReceipt::WithError { receipt, error } => {
                SentReceipt::new(receipt, SettleAction::Reject, error)
            }
        }));
        for PostponedReceipt { receipt, delay_ms } in postpone {
            let action = SettleAction::Postpone { delay_ms: delay("delay_ms", delay_ms)? };
            sent.push(SentReceipt::new(receipt, action, None));
        }
        if sent.is_empty() {
            return Err(parameters::invalid("no receipts: expected ack, release, renew, reject or postpone"));
        }
        Ok(sent)
    }
}

impl SentReceipt {
    /// A long error text is cut, because a refusal would also fail the other receipts of its request.
    pub(super) fn new(text: String, action: SettleAction, error: Option<String>) -> Self {
        let error = error.map(|error| error[..error.floor_char_boundary(QUEUE_ERROR_BYTES_MAX)].to_owned());
        Self { text, action, error, position: None }
    }
}

impl Receipts {
    /// Returns one settlement for each run of messages with the same lease, action and error.
    ///
    /// # Errors
    /// `too_large`.
    pub(super) fn parse(
        queue: &GroupName,
        mut sent: Vec<SentReceipt>,
    ) -> Result<(Self, Vec<Settlement>), Problem> {
        check_count(sent.len())?;
        let mut valid = Vec::with_capacity(sent.len());
        // Only neighbors with the same action are sorted, so that the actions on a message stay in order.
        let mut run = 0_usize;
        for (index, SentReceipt { text, action, .. }) in sent.iter().enumerate() {
            run += usize::from(sent[..index].last().is_some_and(|last| last.action != *action));
            if let Some(receipt) = Receipt::parse(text).filter(|receipt| receipt.queue == *queue) {
                valid.push((run, receipt, index));
            }
        }
        valid.sort_unstable();
        let mut settlements: Vec<Settlement> = Vec::new();
        for (_, receipt, index) in valid {
            let (action, error) = (sent[index].action, sent[index].error.take());
            let is_added = settlements.last_mut().is_some_and(|last| match last.lease {
                LeaseRef::Id(lease) if last.action == action && last.error == error => {
                    receipt.extends(lease, &mut last.range)
                }
                _ => false,
            });
            if !is_added {
                settlements.push(Settlement {
                    range: receipt.range(),
                    lease: LeaseRef::Id(receipt.lease),
                    action,
                    error,
                });
            }
            sent[index].position = Some((settlements.len() - 1, receipt.offset));
        }
        Ok((Self(sent), settlements))
    }

    pub(super) fn results(self, settled: &MessagesSettled, metrics: &Metrics) -> Vec<ReceiptResult> {
        let result = |SentReceipt { text, action, position, .. }| {
            let is_done = match position.map(|(settlement, offset)| settled.reason(settlement, offset)) {
                Some(None) => true,
                Some(Some(UnsettledReason::Finished)) => {
                    matches!(action, SettleAction::Acknowledge | SettleAction::Reject)
                }
                Some(Some(UnsettledReason::LeaseLost)) | None => false,
            };
            metrics.queues.leases_lost.inc_by(u64::from(!is_done));
            ReceiptResult {
                receipt: text,
                result: if is_done { SettleResult::Done } else { SettleResult::LeaseLost },
            }
        };
        self.0.into_iter().map(result).collect()
    }
}

/// # Errors
/// `invalid_value` outside the range of `lease.ms`.
pub(super) fn lease_millis(lease_ms: Option<u64>) -> Result<Option<u32>, Problem> {
    let (min, max) = (limits::QUEUE_LEASE_MS_MIN, limits::QUEUE_LEASE_MS_MAX);
    lease_ms.map(|value| parameters::in_range("lease_ms", value, min, max)).transpose()
}
