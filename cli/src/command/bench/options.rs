//! The options of `carnax bench`.

use std::time::{Duration, Instant};

use carnax_object_store::ObjectStoreUrl;
use carnax_platform::quantity;
use clap::{Args, ValueEnum};

use super::load::Schedule;
use crate::object_store::S3Options;

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Part {
    /// Concurrent appends, and uploads to the object store
    Append,
    /// The time until a consumer receives a new record
    EndToEnd,
    /// Reading all appended records, and the same bytes from the object store
    CatchUp,
    /// The cost of idempotence and of atomic appends to many partitions
    Guarantees,
}

#[derive(Debug, Clone, Args)]
pub(super) struct BenchOptions {
    /// Measure this object store for comparison, with the same sizes and concurrency: s3://bucket/prefix, gs://…, az://… or file:///dir
    ///
    /// Fetches are compared with reads of the same bytes if this is the object store of the cluster.
    #[arg(long, env = "CARNAX_OBJECT_STORE", value_name = "URL")]
    pub(super) object_store: Option<ObjectStoreUrl>,
    #[command(flatten)]
    pub(super) s3: S3Options,
    /// Measure appends and uploads for this many seconds each
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = quantity::seconds)]
    pub(super) duration: Duration,
    /// Alternate this many times between the log and the object store
    #[arg(long, value_name = "COUNT", default_value = "5", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) rounds: u32,
    /// Run only these parts; catch-up reads need appends [default: all]
    #[arg(long, value_enum, value_name = "PART", value_delimiter = ',', hide_default_value = true)]
    pub(super) parts: Vec<Part>,
    /// Set the size of record values, in bytes, KiB or MiB
    #[arg(long, value_name = "BYTES", default_value = "1KiB", value_parser = quantity::bytes::<usize>)]
    pub(super) record_bytes: usize,
    /// Set the size of append requests, fetches and raw objects, in bytes, KiB or MiB
    #[arg(long, value_name = "BYTES", default_value = "1MiB", value_parser = quantity::bytes::<usize>)]
    pub(super) request_bytes: usize,
    /// Limit the number of records per append request
    #[arg(long, value_name = "COUNT")]
    pub(super) request_records: Option<u64>,
    /// Send this many append requests per second, and as many uploads between them [default: as many as possible]
    #[arg(long, value_name = "PER_SECOND", value_parser = parse_rate)]
    pub(super) rate: Option<f64>,
    /// Set the number of concurrent requests
    #[arg(long, default_value = "16")]
    pub(super) concurrency: usize,
    /// Set the number of partitions of the temporary topic
    #[arg(long, default_value = "12")]
    pub(super) partitions: u32,
    /// Set the number of records for end-to-end latency, and of atomic appends
    #[arg(long, value_name = "COUNT", default_value = "200")]
    pub(super) samples: usize,
    /// Read through other frontends, whose caches do not contain the new records [default: those of --endpoint]
    #[arg(long, value_name = "URL[,URL…]", value_delimiter = ',')]
    pub(super) fetch_endpoint: Vec<String>,
    /// Report the CPU time of this local process during uploads and reads, such as a proxy of the object store
    #[arg(long, value_name = "PID")]
    pub(super) reference_pid: Option<u32>,
}

impl BenchOptions {
    pub(super) fn includes(&self, part: Part) -> bool {
        self.parts.is_empty() || self.parts.contains(&part)
    }

    /// The schedule for `--rate`. `phase` delays all calls by a part of their interval.
    pub(super) fn schedule(&self, phase: f64, end: Instant) -> Option<Schedule> {
        let interval = Duration::from_secs_f64(1.0 / self.rate?);
        Some(Schedule { first: Instant::now() + interval.mul_f64(phase), interval, end })
    }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate: &f64| rate.is_finite() && *rate > 0.0);
    rate.ok_or_else(|| "expected a number of requests per second".to_owned())
}
