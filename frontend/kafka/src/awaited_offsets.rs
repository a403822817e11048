//! Wakes a librdkafka producer that waits for a group coordinator which has stopped.
//!
//! After AddOffsetsToTxn, librdkafka sends the offsets to the coordinator that it has cached. If that frontend is gone, the library
//! asks for another one only when one of its connections opens or closes, and it has no timeout. The connection that has served
//! AddOffsetsToTxn is therefore closed if the offsets do not arrive. It carries no records, and its requests are retried.
//!
//! Design: `docs/dev/design/transactions.md`.

use std::time::Duration;

use carnax_core::name::TransactionalId;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::DescribeTransaction;
use tokio::sync::watch;
use tokio::time::timeout;

/// Longer than the second in which librdkafka does not repeat a lookup, and than the interval of the broker list.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The transaction to which a connection has added a group, until the connection ends that transaction.
#[derive(Debug, Default)]
pub(crate) struct AwaitedOffsets(watch::Sender<Option<TransactionalId>>);

impl AwaitedOffsets {
    pub(crate) fn note_group_added(&self, id: TransactionalId) {
        self.0.send_replace(Some(id));
    }

    pub(crate) fn note_ended(&self) {
        self.0.send_if_modified(|awaited| awaited.take().is_some());
    }

    /// Waits until the connection must be closed. Any frontend can receive the offsets, so the metadata nodes are asked.
    pub(crate) async fn overdue(&self, client: &MetadataClient) {
        let mut awaited = self.0.subscribe();
        loop {
            let Some(id) = awaited.borrow_and_update().clone() else {
                let _ = awaited.changed().await;
                continue;
            };
            if timeout(CHECK_INTERVAL, awaited.changed()).await.is_ok() {
                continue;
            }

            let described = Box::pin(client.query(DescribeTransaction { id })).await;
            let is_current = awaited.has_changed().is_ok_and(|changed| !changed);
            if is_current && described.is_ok_and(|transaction| transaction.summary.offsets == 0) {
                return;
            }
        }
    }
}
