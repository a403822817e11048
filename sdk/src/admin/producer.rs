//! Producer epochs, and the fencing tokens of partitions.

use carnax_core::http::{FencingTokenResponse, ProducerResponse, RaiseEpochRequest, SetFencingTokenRequest};
use carnax_core::id::PartitionIndex;
use carnax_core::name::ProducerId;
use http::Method;

use super::{Admin, topic_request};
use crate::error::RequestError;
use crate::transport::{ApiRequest, parse, percent_encoded};

/// Producers and fencing tokens.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// use carnax::record::PartitionIndex;
/// use carnax::Record;
///
/// let ledger = PartitionIndex(0);
/// client.admin().set_fencing_token("ledger", ledger, Some("writer-2")).await?;
/// // Appends with another token now fail, so the high watermark is final until this writer appends.
/// let next = client.admin().fencing_token("ledger", ledger).await?.high_watermark;
/// let append = client.append().to_partition("ledger", ledger, Record::new("opened"));
/// append.fencing_token("ledger", ledger, "writer-2").expect_next_offset("ledger", ledger, next).send().await?;
/// # Ok(())
/// # }
/// ```
impl Admin {
    /// Returns the fencing token and the high watermark of a partition.
    ///
    /// # Errors
    /// `topic_not_found`, `partition_not_found`; any other [`RequestError`].
    pub async fn fencing_token(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<FencingTokenResponse, RequestError> {
        self.send(&fencing_request(Method::GET, topic, partition)?, true).await?.json()
    }

    /// Sets or removes the fencing token of a partition, regardless of its current value. Appends with another token
    /// fail from then on; appends without a token are not checked.
    ///
    /// # Errors
    /// `topic_not_found`, `partition_not_found`; any other [`RequestError`].
    pub async fn set_fencing_token(
        &self,
        topic: &str,
        partition: PartitionIndex,
        token: Option<&str>,
    ) -> Result<FencingTokenResponse, RequestError> {
        let document = SetFencingTokenRequest { token: token.map(parse).transpose()?, from: None };
        let request = fencing_request(Method::PUT, topic, partition)?.json(&document)?;
        self.send(&request, true).await?.json()
    }

    /// Sets or removes the fencing token of a partition if its current value is `from`.
    ///
    /// Not repeated if the outcome is unknown, because the repeated request would fail after a success.
    ///
    /// # Errors
    /// `condition_failed` for another current value, with the [actual](RequestError::actual) token; `topic_not_found`,
    /// `partition_not_found`; any other [`RequestError`].
    pub async fn change_fencing_token(
        &self,
        topic: &str,
        partition: PartitionIndex,
        from: Option<&str>,
        token: Option<&str>,
    ) -> Result<FencingTokenResponse, RequestError> {
        let from = from.map(parse).transpose()?;
        let document = SetFencingTokenRequest { token: token.map(parse).transpose()?, from: Some(from) };
        let request = fencing_request(Method::PUT, topic, partition)?.json(&document)?;
        self.send(&request, false).await?.json()
    }

    /// Describes a producer: its epoch, its last sequence and the result of the previous epoch.
    ///
    /// # Errors
    /// `unknown_producer` if no append of this producer was accepted within the producer window; any other
    /// [`RequestError`].
    pub async fn describe_producer(&self, producer: &str) -> Result<ProducerResponse, RequestError> {
        let request = ApiRequest::new(Method::GET, producer_path(&parse(producer)?, ""));
        self.send(&request, true).await?.json()
    }

    /// Raises the epoch of a producer, so that no append of an earlier epoch is accepted any more. Returns the appends
    /// that were accepted.
    ///
    /// `from` is the current epoch of the caller; repeated requests then return the same result. Without `from`, the
    /// current epoch is raised, and an unknown producer starts with epoch 0. A repeated request, after an unknown
    /// outcome, raises it again.
    ///
    /// # Errors
    /// `fenced` if the epoch is higher than `from`, with the [actual](RequestError::actual) epoch; any other
    /// [`RequestError`].
    pub async fn raise_producer_epoch(
        &self,
        producer: &str,
        from: Option<u32>,
    ) -> Result<ProducerResponse, RequestError> {
        self.send(&raise_epoch_request(&parse(producer)?, from)?, true).await?.json()
    }
}

pub(crate) fn raise_epoch_request(
    producer: &ProducerId,
    from: Option<u32>,
) -> Result<ApiRequest, RequestError> {
    ApiRequest::new(Method::POST, producer_path(producer, "/epoch")).json(&RaiseEpochRequest { from })
}

fn producer_path(producer: &ProducerId, subpath: &str) -> String {
    format!("/v1/producers/{}{subpath}", percent_encoded(producer.as_str()))
}

fn fencing_request(
    method: Method,
    topic: &str,
    partition: PartitionIndex,
) -> Result<ApiRequest, RequestError> {
    topic_request(method, topic, &format!("/partitions/{partition}/fencing-token"))
}
