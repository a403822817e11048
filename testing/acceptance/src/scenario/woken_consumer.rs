//! Kills the example of a consumer that runs as a Lambda function, also between its append and its response.
//!
//! Three environments process the wake-up events of one queue under an emulator of the Lambda runtime API. The outputs
//! must be exact.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use carnax::Client;
use carnax_lambda_runtime_emulator::{EventSource, Function, FunctionSettings, InvokeError};
use carnax_platform::clock::SystemClock;
use carnax_sqs::MemoryQueue;
use carnax_sqs_test_server::SqsTestServer;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::watch;

use crate::binaries;
use crate::cluster::{Plan, ProcessCluster};
use crate::counts::{self, Count};
use crate::flights::{Flights, TOPIC};
use crate::random::Random;
use crate::report::Report;
use crate::setup::{Settings, start_with_topic, wait_for_wakeups};
use crate::traffic;

const OUTPUT: &str = "late-flights";
const GROUP: &str = "late-flights";
const QUEUE: &str = "woken";
const QUEUE_ARN: &str = "arn:aws:sqs:us-east-1:000000000000:woken";
const INVOCATION_TIMEOUT: Duration = Duration::from_secs(30);
/// A flight is late from this arrival delay on.
const LATE_MINUTES: f64 = 15.0;

#[derive(Deserialize)]
struct Output {
    #[serde(flatten)]
    count: Count,
    late: u64,
}

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("woken-consumer");
    let queue = Arc::new(MemoryQueue::new(QUEUE, Arc::new(SystemClock::new()))?);
    let sqs = SqsTestServer::start([Arc::clone(&queue)]).await;
    let plan = Plan { sqs_endpoint: Some(sqs.endpoint()), ..Plan::new(&settings.binaries) };
    let cluster = start_with_topic(&plan).await?;
    let client = cluster.client(&[0, 1])?;
    client.admin().create_topic(OUTPUT, 4, &[]).await.context("failed to create a topic")?;
    client.admin().put_wakeup(TOPIC, "late", &sqs.queue_url(QUEUE), Some(Duration::ZERO)).await?;

    let started = Instant::now();
    let all_sent = watch::Sender::new(false);
    let writing = async {
        append_flights(&client, settings).await?;
        wait_for_wakeups(&client).await?;
        all_sent.send_replace(true);
        anyhow::Ok(())
    };
    let process = async |number| {
        let environment = Environment::new(&cluster, &queue, number, settings.seed)?;
        environment.process_events(&queue, &all_sent.subscribe()).await
    };
    let ((), first, second, third) = tokio::try_join!(writing, process(0), process(1), process(2))?;
    let invocations = first.invocations + second.invocations + third.invocations;
    let killed = first.killed + second.killed + third.killed;
    report.add(format!(
        "{invocations} invocations in {:.0} s, {killed} killed",
        started.elapsed().as_secs_f64()
    ));
    ensure!(killed > 0, "no invocation was killed");

    let group = client.admin().group_offsets(GROUP, &[TOPIC]).await?;
    ensure!(group.lag == 0, "the queue is empty, but the group has a lag: {group:?}");
    let stored = traffic::read_flights(&client, TOPIC, &settings.flights).await?;
    let outputs: Vec<Output> = traffic::read_json(&client, OUTPUT).await?;
    let mut late: BTreeMap<String, u64> = BTreeMap::new();
    for output in &outputs {
        *late.entry(output.count.carrier.clone()).or_default() += output.late;
    }
    let expected = count_late_flights(&settings.flights)?;
    ensure!(late == expected, "wrong number of late flights: expected {expected:?}, actual {late:?}");
    let counts: Vec<Count> = outputs.into_iter().map(|output| output.count).collect();
    counts::check(&counts::keys(&settings.flights, &stored)?, &counts)?;
    report.add(format!("{} outputs cover every record of {TOPIC} once", counts.len()));
    cluster.end()?;
    Ok(report)
}

/// Writes the flights in `settings.rounds` appends.
async fn append_flights(client: &Client, settings: &Settings) -> Result<()> {
    let lines: Vec<usize> = (0..settings.flights.0.len()).collect();
    for lines in lines.chunks(lines.len().div_ceil(settings.rounds.max(1))) {
        let mut append = client.append();
        for line in lines {
            append = append.to(TOPIC, traffic::record(&settings.flights, *line));
        }
        append.send().await.context("failed to append flights")?;
    }
    Ok(())
}

fn count_late_flights(flights: &Flights) -> Result<BTreeMap<String, u64>> {
    let mut late = BTreeMap::new();
    for flight in &flights.0 {
        let carrier = std::str::from_utf8(&flight.key)?.to_owned();
        let flight: Value = serde_json::from_slice(&flight.value)?;
        let is_late = flight["arr_delay"].as_f64().is_some_and(|minutes| minutes >= LATE_MINUTES);
        *late.entry(carrier).or_default() += u64::from(is_late);
    }
    Ok(late)
}

/// An environment of the Lambda function. A killed process is replaced for the next event.
struct Environment {
    source: EventSource,
    settings: FunctionSettings,
    function: Option<Function>,
    random: Random,
    /// The duration of the last invocation that was not disturbed.
    duration: Duration,
    counts: InvocationCounts,
}

#[derive(Debug, Default)]
struct InvocationCounts {
    invocations: usize,
    killed: usize,
}

impl Environment {
    fn new(cluster: &ProcessCluster, queue: &Arc<MemoryQueue>, number: usize, seed: u64) -> Result<Self> {
        let endpoints = cluster.frontends.iter().map(|frontend| format!("http://{}", frontend.address));
        let mut endpoints: Vec<String> = endpoints.collect();
        endpoints.rotate_left(number % 2);
        // The first environment does not process all records of an event.
        let records_max = if number == 0 { "25" } else { "10000" };
        let log: PathBuf = cluster.log_of(&format!("woken-consumer-{number}"))?;
        let mut settings = FunctionSettings::new(binaries::woken_consumer()?)
            .variable("CARNAX_ENDPOINT", endpoints.join(","))
            .variable("CARNAX_INPUT", TOPIC)
            .variable("CARNAX_OUTPUT", OUTPUT)
            .variable("CARNAX_GROUP", GROUP)
            .variable("CARNAX_RECORDS_MAX", records_max);
        settings.log = Some(log);
        Ok(Self {
            source: EventSource::new(Arc::clone(queue) as _, QUEUE_ARN),
            settings,
            function: None,
            random: Random::new(seed.wrapping_add(number as u64)),
            duration: Duration::from_millis(100),
            counts: InvocationCounts::default(),
        })
    }

    /// Processes events until all were sent and the queue is empty.
    async fn process_events(
        mut self,
        queue: &MemoryQueue,
        all_sent: &watch::Receiver<bool>,
    ) -> Result<InvocationCounts> {
        loop {
            self.source.messages_max = 1 + self.random.below(10);
            let messages = self.source.receive(Duration::from_secs(1)).await?;
            if messages.is_empty() {
                let depth = queue.depth();
                if *all_sent.borrow() && depth.visible + depth.in_flight == 0 {
                    return Ok(self.counts);
                }
                continue;
            }
            let function = match self.function.take() {
                Some(function) => function,
                None => Function::start(&self.settings).await.context("failed to start the consumer")?,
            };
            function.ready().await?;
            let response = self.invoke(&function, &self.source.event(&messages)).await?;
            self.counts.invocations += 1;
            match &response {
                Ok(_) => {}
                Err(InvokeError::Exited(_)) => self.counts.killed += 1,
                Err(error) => bail!("invocation failed: {error}"),
            }
            self.source.settle(&messages, response).await?;
            self.function = Some(function).filter(Function::is_alive);
        }
    }

    /// Kills a quarter of the invocations at a random time, and a quarter between the append and the response.
    async fn invoke(&mut self, function: &Function, event: &Value) -> Result<Result<Value, InvokeError>> {
        match self.random.below(4) {
            0 => {
                let delay = self.random.millis(0..u64::try_from(self.duration.as_millis())? * 3 / 2 + 1);
                let killing = async {
                    tokio::time::sleep(delay).await;
                    function.kill().await
                };
                let (response, killed) = tokio::join!(function.invoke(event), killing);
                killed.context("failed to kill the consumer")?;
                Ok(response)
            }
            1 => {
                let result = function.invoke_until_response(event, INVOCATION_TIMEOUT).await;
                let status = function.kill().await.context("failed to kill the consumer")?;
                Ok(Err(result.err().unwrap_or(InvokeError::Exited(status))))
            }
            _ => {
                let started = Instant::now();
                let response = function.invoke(event).await;
                self.duration = started.elapsed();
                Ok(response)
            }
        }
    }
}
