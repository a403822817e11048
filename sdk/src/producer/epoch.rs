//! Raises the epoch of a producer. The response shows which requests of the previous epoch were stored.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::http::{FencedEpochResponse, ProducerResponse};
use carnax_core::name::ProducerId;
use carnax_core::problem::Reason;
use carnax_core::time::Timestamp;
use tokio::time::Instant;

use crate::admin::producer::raise_epoch_request;
use crate::client::Client;
use crate::error::RequestError;
use crate::retry::Operation;

pub(super) enum RaiseResult {
    Raised {
        epoch: u32,
        previous: FencedEpochResponse,
    },
    /// The cluster has forgotten the temporary producer, and refuses its epoch for good.
    Expired {
        cluster_time: Timestamp,
    },
    /// Another producer has raised the epoch.
    Fenced(RequestError),
    Failed(RequestError),
}

pub(super) struct RaiseEpoch {
    pub(super) client: Client,
    pub(super) producer: ProducerId,
    pub(super) current: u32,
    pub(super) timeout: Duration,
}

impl RaiseEpoch {
    /// Always names the current epoch, so that a late attempt cannot end the new one.
    pub(super) async fn run(self) -> RaiseResult {
        match self.send().await {
            Ok(ProducerResponse { epoch, before: Some(previous), .. }) if previous.epoch == self.current => {
                RaiseResult::Raised { epoch, previous }
            }
            Ok(_) => RaiseResult::Failed(RequestError::Answer {
                endpoint: self.producer.to_string(),
                status: 200,
                reason: "result of the previous epoch missing".to_owned(),
            }),
            Err(error) if error.is(ErrorCode::Fenced) => RaiseResult::Fenced(error),
            Err(error) => match time_of_expiry(&error) {
                Some(cluster_time) => RaiseResult::Expired { cluster_time },
                None => RaiseResult::Failed(error),
            },
        }
    }

    async fn send(&self) -> Result<ProducerResponse, RequestError> {
        let operation = Operation {
            deadline: Instant::now() + self.timeout,
            attempt_timeout: self.timeout,
            repeat_unknown: true,
            handled_by_caller: None,
        };
        let request = raise_epoch_request(&self.producer, Some(self.current))?;
        self.client.execute(&request, operation).await?.json()
    }
}

fn time_of_expiry(error: &RequestError) -> Option<Timestamp> {
    let millis = error.actual().filter(|_| error.reason() == Some(Reason::ProducerExpired))?;
    millis.parse().ok().map(Timestamp::from_millis)
}
