//! The settings of a producer.

use std::time::Duration;

use carnax_core::limits;
use carnax_core::record::Compression;
use carnax_core::temporary_producer::{Lifetime, epoch_at};
use carnax_core::topic::TopicName;

use super::Producer;
use super::settings::Settings;
use super::shared::Shared;
use crate::client::Client;
use crate::error::RequestError;
use crate::transport::parse;

/// Leaves space for the frame headers besides the batches.
const REQUEST_BYTES_MAX: usize = limits::REQUEST_BODY_BYTES_MAX / 2;

/// The settings of a [`Producer`].
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// use std::time::Duration;
/// use carnax::record::Compression;
///
/// let producer = client
///     .producer("flights")
///     .linger(Duration::from_millis(20))
///     .compression(Compression::Zstd)
///     .memory_bytes(64 * 1024 * 1024)
///     .build()
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct ProducerBuilder {
    client: Client,
    topic: String,
    settings: Settings,
    idempotent: bool,
    producer_id: Option<String>,
    max_in_flight: Option<usize>,
    max_in_flight_per_partition: Option<usize>,
}

impl Client {
    /// Returns a builder for a producer of one topic.
    pub fn producer(&self, topic: impl Into<String>) -> ProducerBuilder {
        let settings = Settings {
            linger: Duration::from_millis(5),
            batch_bytes: limits::BATCH_BYTES_DEFAULT,
            request_bytes: REQUEST_BYTES_MAX,
            memory_bytes: 32 * 1024 * 1024,
            compression: Compression::None,
            max_in_flight: 5,
            max_in_flight_per_partition: 1,
            send_timeout: Duration::from_secs(60),
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            retry_unknown_outcomes: true,
            stop_at_failure: false,
        };
        ProducerBuilder {
            client: self.clone(),
            topic: topic.into(),
            settings,
            idempotent: true,
            producer_id: None,
            max_in_flight: None,
            max_in_flight_per_partition: None,
        }
    }
}

impl ProducerBuilder {
    /// Sets how long a record waits for others in the same batch (default 5 ms). With zero, records are sent at once.
    #[must_use]
    pub fn linger(mut self, linger: Duration) -> Self {
        self.settings.linger = linger;
        self
    }

    /// Sets the size of a batch before compression (default about 1 MiB, at most `max.message.bytes` of the topic).
    /// Full batches do not linger. A larger record gets its own batch, up to the limit of the topic.
    #[must_use]
    pub fn batch_bytes(mut self, bytes: usize) -> Self {
        self.settings.batch_bytes = bytes;
        self
    }

    /// Sets the size of all batches in a request, before compression (default and maximum 8 MiB). A Lambda frontend
    /// lowers the maximum.
    #[must_use]
    pub fn request_bytes(mut self, bytes: usize) -> Self {
        self.settings.request_bytes = bytes.min(REQUEST_BYTES_MAX);
        self
    }

    /// Sets the memory for accepted records whose delivery is not complete (default 32 MiB). Each record needs about
    /// 300 bytes besides its content. When the memory is full, `send` waits. The encoded requests in flight need
    /// additional memory.
    #[must_use]
    pub fn memory_bytes(mut self, bytes: u32) -> Self {
        self.settings.memory_bytes = bytes;
        self
    }

    /// Sets the compression of batches (default: none).
    #[must_use]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.settings.compression = compression;
        self
    }

    /// Sets whether each record is stored only once, even if requests are repeated (default: yes). See [`Producer`].
    #[must_use]
    pub fn idempotent(mut self, idempotent: bool) -> Self {
        self.idempotent = idempotent;
        self
    }

    /// Sets an id that the producer keeps after a restart: up to 512 visible ASCII characters (default: random). Among
    /// several producers with the same id, only the one that was built last can store records.
    ///
    /// Use a different id for each topic, because the cluster treats all requests with the same id as one producer. It
    /// keeps such an id for `producer.window.ms`, and a random one only for minutes.
    #[must_use]
    pub fn producer_id(mut self, id: impl Into<String>) -> Self {
        self.producer_id = Some(id.into());
        self
    }

    /// Sets the number of requests in flight (default 5, at least 1). With idempotence, the maximum is 8, the number of
    /// replies that the cluster keeps, and the default for a Lambda frontend is 1.
    #[must_use]
    pub fn max_in_flight(mut self, requests: usize) -> Self {
        self.max_in_flight = Some(requests.max(1));
        self
    }

    /// Sets the number of requests in flight with records of the same partition, at least 1. With idempotence, there is
    /// no separate limit by default. Without, the default is 1, because retries could otherwise change the order of
    /// records.
    #[must_use]
    pub fn max_in_flight_per_partition(mut self, requests: usize) -> Self {
        self.max_in_flight_per_partition = Some(requests.max(1));
        self
    }

    /// Sets how long `send` waits for memory (default 60 s).
    #[must_use]
    pub fn send_timeout(mut self, timeout: Duration) -> Self {
        self.settings.send_timeout = timeout;
        self
    }

    /// Sets the time from `send` to the end of the delivery, including retries (default 120 s). If the outcome is
    /// unknown then, determining it can take one more request timeout. A request ends with its oldest record, so others
    /// in it can fail up to an eighth of this time earlier.
    #[must_use]
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.settings.delivery_timeout = timeout;
        self
    }

    /// Sets the timeout of one attempt (default 30 s).
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.settings.request_timeout = timeout;
        self
    }

    /// Sets whether requests with an unknown outcome are repeated (default: yes). Has no effect with idempotence, where
    /// repeating is always safe.
    ///
    /// If enabled, each record is stored *at least* once unless its delivery fails, and may be stored twice. If
    /// disabled, each record is stored *at most* once, and an unknown outcome is reported with
    /// [`SideEffects::Possible`](crate::SideEffects).
    #[must_use]
    pub fn retry_unknown_outcomes(mut self, retry: bool) -> Self {
        self.settings.retry_unknown_outcomes = retry;
        self
    }

    /// Stops the producer at the first failure, so that the stored records are exactly those before the failed one, in
    /// the order of `send` over all partitions (default: later records are still sent).
    ///
    /// All later deliveries fail with the same error. If [`side_effects`](crate::producer::ProduceError::side_effects) are
    /// possible, these records may be stored. Without idempotence, only one request is in flight.
    #[must_use]
    pub fn stop_at_failure(mut self, stop: bool) -> Self {
        self.settings.stop_at_failure = stop;
        self
    }

    /// Starts the producer. With a producer id, raises its epoch: when this returns, earlier producers with the same id
    /// can no longer store records.
    ///
    /// # Errors
    /// `topic_not_found`; `Invalid` for an invalid producer id, or one without idempotence; any other [`RequestError`].
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub async fn build(self) -> Result<Producer, RequestError> {
        let topic: TopicName = parse(&self.topic)?;
        let route = Box::pin(self.client.refresh_route(&topic)).await?;
        let mut settings = self.settings;
        if let Some(bytes) = route.append_bytes_max {
            // The rest is for the headers of the batches.
            settings.request_bytes = settings.request_bytes.min(bytes.get() / 8 * 7);
        }
        let in_order = route.in_flight_max.filter(|_| self.idempotent).map_or(usize::MAX, usize::from);
        settings.max_in_flight = self.max_in_flight.unwrap_or(settings.max_in_flight.min(in_order));
        let default_per_partition = if self.idempotent { settings.max_in_flight } else { 1 };
        settings.max_in_flight_per_partition =
            self.max_in_flight_per_partition.unwrap_or(default_per_partition);
        if settings.stop_at_failure && !self.idempotent {
            settings.max_in_flight = 1;
        }
        let mut epoch = 0;
        let producer = match (self.idempotent, self.producer_id) {
            (true, Some(id)) => {
                epoch = Box::pin(self.client.admin().raise_producer_epoch(&id, None)).await?.epoch;
                Some(parse(&id)?)
            }
            (true, None) => {
                // After the last attempt of a request, raising the epoch can take one more timeout.
                let retry_time = settings.delivery_timeout.saturating_add(settings.request_timeout);
                epoch = epoch_at(self.client.cluster_time());
                Some(parse(&Lifetime::for_retries(retry_time).id(&self.client.unique_id()))?)
            }
            (false, Some(_)) => {
                return Err(RequestError::invalid("a producer id requires idempotence"));
            }
            (false, None) => None,
        };
        Ok(Producer::start(Shared::new(self.client, topic, producer, settings, route), epoch))
    }
}
