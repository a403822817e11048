//! `POST /v1/queues/{queue}/settle`, and the translation between receipts and settlements.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use carnax_core::http::{ReceiptResult, ReleasedReceipt, SettleRequest, SettleResponse, SettleResult};
use carnax_core::limits;
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_rpc::{LeaseRef, MessagesSettled, SettleAction, SettleMessages, Settlement, UnsettledReason};
use http::HeaderMap;

use super::queue_name;
use crate::http::parameters;
use crate::http::problem::Failure;
use crate::metrics::Metrics;
use crate::queue::receipt::{Receipt, check_count};
use crate::services::Services;

/// The receipts of a request, in its order.
#[derive(Debug)]
pub(super) struct Receipts(Vec<SentReceipt>);

#[derive(Debug)]
struct SentReceipt {
    text: String,
    action: SettleAction,
    /// The index of its settlement and its offset; `None` if it is no receipt of the queue.
    position: Option<(usize, Offset)>,
}

/// Acknowledges, releases, renews or rejects leased messages.
///
/// Each receipt has its own result. The request can be repeated.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/settle", operation_id = "settle_messages", tag = "queues", params(("queue" = String, Path)),
    request_body = SettleRequest,
    responses((status = 200, description = "The result for each receipt", body = SettleResponse), (status = "default", body = carnax_core::problem::ProblemDocument))
)]
pub(crate) async fn settle(
    State(services): State<Arc<Services>>,
    Path(queue): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<SettleResponse>, Failure> {
    let queue = queue_name(&services, &queue).await?;
    let SettleRequest { ack, release, renew, reject, lease_ms } = services.document(body, &headers).await?;
    let lease_ms = lease_millis(lease_ms)?;
    let mut actions: Vec<_> = ack.into_iter().map(|text| (text, SettleAction::Acknowledge)).collect();
    for ReleasedReceipt { receipt, delay_ms } in release {
        let delay_ms = millis("delay_ms", delay_ms, 0, limits::QUEUE_DELAY_MS_MAX)?;
        actions.push((receipt, SettleAction::Release { delay_ms }));
    }
    actions.extend(renew.into_iter().map(|text| (text, SettleAction::Renew { lease_ms })));
    actions.extend(reject.into_iter().map(|text| (text, SettleAction::Reject)));
    if actions.is_empty() {
        return Err(parameters::invalid("no receipts: expected ack, release, renew or reject").into());
    }
    let (receipts, settlements) = Receipts::parse(&queue, actions)?;
    let settled = services.queues.settle(SettleMessages { queue, settlements, release: None }).await?;
    Ok(Json(SettleResponse { results: receipts.results(&settled, &services.metrics) }))
}

impl Receipts {
    /// Returns one settlement for each run of messages with the same lease and action.
    ///
    /// # Errors
    /// `too_large`.
    pub(super) fn parse(
        queue: &GroupName,
        actions: Vec<(String, SettleAction)>,
    ) -> Result<(Self, Vec<Settlement>), Problem> {
        check_count(actions.len())?;
        let mut sent: Vec<SentReceipt> = Vec::with_capacity(actions.len());
        let mut valid = Vec::with_capacity(actions.len());
        // Only neighbors with the same action are sorted, so that the actions on a message stay in order.
        let mut run = 0_usize;
        for (text, action) in actions {
            run += usize::from(sent.last().is_some_and(|last| last.action != action));
            if let Some(receipt) = Receipt::parse(&text).filter(|receipt| receipt.queue == *queue) {
                valid.push((run, receipt, sent.len()));
            }
            sent.push(SentReceipt { text, action, position: None });
        }
        valid.sort_unstable();
        let mut settlements: Vec<Settlement> = Vec::new();
        for (_, receipt, index) in valid {
            let action = sent[index].action;
            let is_added = settlements.last_mut().is_some_and(|last| match last.lease {
                LeaseRef::Id(lease) if last.action == action => receipt.extends(lease, &mut last.range),
                _ => false,
            });
            if !is_added {
                settlements.push(Settlement {
                    range: receipt.range(),
                    lease: LeaseRef::Id(receipt.lease),
                    action,
                });
            }
            sent[index].position = Some((settlements.len() - 1, receipt.offset));
        }
        Ok((Self(sent), settlements))
    }

    pub(super) fn results(self, settled: &MessagesSettled, metrics: &Metrics) -> Vec<ReceiptResult> {
        let result = |SentReceipt { text, action, position }| {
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
    lease_ms
        .map(|value| millis("lease_ms", value, limits::QUEUE_LEASE_MS_MIN, limits::QUEUE_LEASE_MS_MAX))
        .transpose()
}

fn millis(name: &str, value: u64, min: u32, max: u32) -> Result<u32, Problem> {
    u32::try_from(value).ok().filter(|value| (min..=max).contains(value)).ok_or_else(|| {
        parameters::invalid(&format!("invalid {name} {value}: expected {min} to {max}"))
            .with(|facts| facts.limit = Some(max.into()))
    })
}
