//! Deduplication of append requests.

use std::time::Duration;

use carnax_core::id::MessageId;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::{FindAppend, IdempotencyStamp, OnceKey, ProducerStamp, UnitCommit, UnitOutcome};

use crate::append::acknowledge::Appended;

/// How retries of a request are recognized.
#[derive(Debug, Clone)]
pub enum Deduplication {
    /// Not at all: a retry is appended again.
    None,
    Producer(ProducerStamp),
    Key(IdempotencyStamp),
    /// By a once key, which also recognizes other requests, and perhaps by an idempotency key.
    Once {
        once: OnceKey,
        idempotency: Option<IdempotencyStamp>,
        /// As in [`UnitCommit`].
        lost: Vec<MessageId>,
    },
}

impl Deduplication {
    /// Whether the request may be a recognizable retry.
    pub fn is_some(&self) -> bool {
        !matches!(self, Self::None)
    }

    /// The response to a request that the frontend refuses: the stored one if it is a retry, or else the refusal.
    pub(super) async fn stored_or(
        &self,
        client: &MetadataClient,
        refusal: Problem,
    ) -> Result<Appended, Problem> {
        if !self.is_some() {
            return Err(refusal);
        }
        Box::pin(stored_response(client, self.commit())).await?.ok_or(refusal)
    }

    /// A unit commit that contains only the deduplication fields.
    pub(super) fn commit(&self) -> UnitCommit {
        match self.clone() {
            Self::None => UnitCommit::default(),
            Self::Producer(stamp) => UnitCommit { producer: Some(stamp), ..UnitCommit::default() },
            Self::Key(stamp) => UnitCommit { idempotency: Some(stamp), ..UnitCommit::default() },
            Self::Once { once, idempotency, lost } => {
                UnitCommit { once: Some(once), idempotency, lost, ..UnitCommit::default() }
            }
        }
    }
}

/// Looks up the response to an earlier attempt, which may have met other schemas, limits and times.
///
/// # Errors
/// Those of a query. A refusal would then wrongly tell the client that its records were not stored.
pub(super) async fn stored_response(
    client: &MetadataClient,
    unit: UnitCommit,
) -> Result<Option<Appended>, Problem> {
    match client.query(FindAppend { unit }).await.map(|found| found.outcome) {
        Ok(Some(UnitOutcome::Duplicate { slices, append_time })) => {
            Ok(Some(Appended { slices, append_time, duplicate: true, budget_wait: Duration::ZERO }))
        }
        Ok(_) => Ok(None),
        Err(problem) => Err(problem),
    }
}
