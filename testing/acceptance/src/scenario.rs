//! The scenarios. Each starts its own clusters and returns a report.

mod benchmark;
mod certificates;
mod chaos;
mod console;
mod exactly_once;
mod history;
mod hostile;
mod idle;
mod many_topics;
mod observability;
mod queue;
mod restore;
mod steady;
mod upgrade;
mod woken_consumer;

use anyhow::Result;
use clap::ValueEnum;
use futures::future::LocalBoxFuture;

use crate::report::Report;
use crate::setup::Settings;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// Kill, pause and disconnect servers while idempotent producers write [rounds: kills]
    Chaos,
    /// Count records with a group whose members are killed, as are the servers [rounds: kills]
    ExactlyOnce,
    /// Work on a queue with failing messages while workers, frontends and the leader are killed [rounds: flights]
    Queue,
    /// Lose all metadata disks under load and restore the cluster from its bucket [rounds: appends]
    Restore,
    /// Replace every server with a newer version under load [rounds: clusters]
    Upgrade,
    /// Replace all TLS certificates and their authority under load [rounds: replacements]
    Certificates,
    /// Check that an idle cluster sends no requests to the object store and to SQS [rounds: seconds]
    Idle,
    /// Create, list and append to thousands of topics [rounds: topics]
    ManyTopics,
    /// Find one request in logs and traces, and a stopped node in the cluster status
    Observability,
    /// Use the web console in headless Chromium
    Console,
    /// Open idle connections and send malicious requests [rounds: connections]
    Hostile,
    /// Kill the example of a consumer that runs as a Lambda function [rounds: appends]
    WokenConsumer,
    /// Measure objects, memory and fetches while records are appended, merged and deleted [rounds: seconds]
    Steady,
    /// Measure fetches from a partition with a long history [rounds: slices]
    History,
    /// Compare latency, throughput and CPU time with the object store and with other programs [rounds: seconds]
    Benchmark,
}

impl Scenario {
    /// The default of `--rounds`.
    pub fn default_rounds(self) -> usize {
        match self {
            Self::Upgrade | Self::Observability | Self::Console => 1,
            Self::Certificates => 3,
            Self::ExactlyOnce => 30,
            Self::Idle => 60,
            Self::Chaos => 200,
            Self::Benchmark => 300,
            Self::Steady => 600,
            Self::WokenConsumer => 1_000,
            Self::Restore => 2_000,
            Self::Hostile | Self::ManyTopics => 5_000,
            Self::Queue => 50_000,
            Self::History => 1_000_000,
        }
    }

    /// Runs the scenario. As an `async fn`, all scenarios would be compiled again in each program that calls it.
    ///
    /// # Errors
    /// A check has failed, or a server does not work.
    pub fn run(self, settings: &Settings) -> LocalBoxFuture<'_, Result<Report>> {
        match self {
            Self::Chaos => Box::pin(chaos::run(settings)),
            Self::ExactlyOnce => Box::pin(exactly_once::run(settings)),
            Self::Queue => Box::pin(queue::run(settings)),
            Self::Restore => Box::pin(restore::run(settings)),
            Self::Upgrade => Box::pin(upgrade::run(settings)),
            Self::Certificates => Box::pin(certificates::run(settings)),
            Self::Idle => Box::pin(idle::run(settings)),
            Self::ManyTopics => Box::pin(many_topics::run(settings)),
            Self::Observability => Box::pin(observability::run(settings)),
            Self::Console => Box::pin(console::run(settings)),
            Self::Hostile => Box::pin(hostile::run(settings)),
            Self::WokenConsumer => Box::pin(woken_consumer::run(settings)),
            Self::Steady => Box::pin(steady::run(settings)),
            Self::History => Box::pin(history::run(settings)),
            Self::Benchmark => Box::pin(benchmark::run(settings)),
        }
    }
}
