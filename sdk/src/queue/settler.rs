//! Sends the settlement of a worker in parts that the cluster and its gateway accept.

use std::time::Duration;

use carnax_core::http::{ReceiptResult, SettleResult};
use carnax_core::limits;

use super::requests::Settle;
use crate::error::RequestError;

/// Divides a settlement that is too large. After an error or a drop, some parts may have been applied, and can be repeated.
pub(super) async fn send(settle: Settle, timeout: Duration) -> Result<Vec<ReceiptResult>, RequestError> {
    let (queue, mut parts, mut results) = (settle.queue.clone(), vec![settle.request], Vec::new());
    while let Some(request) = parts.pop() {
        if request.len() > limits::RECEIVE_MESSAGES_MAX as usize {
            parts.extend(request.halves());
            continue;
        }
        let part = Settle { queue: queue.clone(), request };
        let response = match part.send_with_attempt_timeout(timeout).await {
            Err(error) if error.is_too_large() && part.request.len() > 1 => {
                parts.extend(part.request.halves());
                continue;
            }
            result => result?,
        };
        warn_of_lost_leases(&queue.name, response.results.get(..part.request.ack.len()).unwrap_or_default());
        results.extend(response.results);
    }
    Ok(results)
}

pub(super) fn warn_of_lost_leases(queue: &str, acks: &[ReceiptResult]) {
    let messages = acks.iter().filter(|ack| ack.result == SettleResult::LeaseLost).count();
    if messages > 0 {
        tracing::warn!(queue, messages, "leases ended before the acknowledgement, messages may be repeated");
    }
}
