//! Selects the clients of a seed.

use std::sync::Arc;

use carnax_object_store::MemoryStore;
use turmoil::Sim;

use crate::bucket::Objects;
use crate::clients::{Clients, backlog, below_floor, operator, upgrade};
use crate::combined::CombinedRun;
use crate::history::Recorder;
use crate::hosts::{HostResult, NodeHost};
use crate::kafka::returning::{self, Library};
use crate::kafka::transaction::{self, Role};
use crate::pipeline::tables;
use crate::scenario::pipeline::{COUNTERS, Pipeline, WORKERS};
use crate::scenario::tables::{TABLE_READERS, Tables};
use crate::scenario::{
    FRONTENDS, KAFKA_CONSUMERS, KAFKA_MEMBERS, KAFKA_PRODUCERS, MEMBERS, PRODUCERS, READERS, Scenario,
    WRITERS,
};
use crate::world::{self, SeededEntropy, SplitMix};
use crate::{cleanup, clients, kafka, members, observer, pipeline, producers, restore, sqs, streams};

/// From this seed on, a reader polls the ends of the input through each frontend.
const TAIL_SEEDS: u64 = 26_000_000;

/// That producer needs about as much simulated time as the rest of its seed.
const SEEDS_PER_SLOW_PRODUCER: u64 = 4;

/// Adds the host of the clients, and that of the queues.
pub(super) fn add(
    sim: &mut Sim<'_>,
    scenario: &Scenario,
    nodes: &[NodeHost],
    bucket: Arc<MemoryStore>,
    objects: Objects,
    recorder: &Recorder,
) {
    let mut clients = Clients::default();
    let mut seeds = SplitMix(scenario.seed ^ 0xc11e);
    if let Some((pipeline, features)) = scenario.pipeline.zip(scenario.combined) {
        add_restore(&mut clients, &mut seeds, scenario, nodes, recorder);
        let run = CombinedRun {
            scenario: scenario.clone(),
            pipeline,
            features,
            bucket,
            recorder: recorder.clone(),
        };
        let recorder = recorder.clone();
        return sim.client("clients", async move {
            Box::pin(run.run(clients, seeds)).await?;
            Box::pin(observer::locate_keys(&recorder)).await
        });
    }
    if let Some((pipeline, rules)) = scenario.pipeline.zip(scenario.tables) {
        let timeout = pipeline.transaction_timeout;
        clients.add(transaction::run(Role::Sink, timeout, seeds.next(), scenario.pacing, recorder.clone()));
        add_table_clients(&mut clients, &mut seeds, rules, recorder);
        add_restore(&mut clients, &mut seeds, scenario, nodes, recorder);
        let (scenario, recorder) = (scenario.clone(), recorder.clone());
        return sim.client("clients", async move {
            Box::pin(tables::set_up(seeds.next(), &scenario, pipeline, rules, &recorder)).await?;
            clients.run().await?;
            Box::pin(tables::finish(seeds.next(), &scenario, rules, &recorder)).await
        });
    }
    if let Some(rules) = scenario.pipeline {
        add_pipeline_clients(&mut clients, &mut seeds, scenario, rules, recorder);
        add_restore(&mut clients, &mut seeds, scenario, nodes, recorder);
        let (scenario, recorder) = (scenario.clone(), recorder.clone());
        return sim.client("clients", async move {
            Box::pin(pipeline::set_up(seeds.next(), &scenario, rules, &recorder)).await?;
            clients.run().await?;
            Box::pin(pipeline::finish(seeds.next(), &scenario, &recorder)).await?;
            if scenario.seed.is_multiple_of(SEEDS_PER_SLOW_PRODUCER) {
                Box::pin(transaction::slow::run(seeds.next(), &objects, &recorder)).await?;
            }
            Box::pin(observer::locate_keys(&recorder)).await
        });
    }
    if scenario.outage.is_some() {
        clients.add(clients::write_slowly(seeds.next(), recorder.clone()));
        clients.add(observer::watch_ends(recorder.clone()));
    } else {
        add_http_clients(&mut clients, &mut seeds, scenario, nodes, recorder);
    }
    let final_reads = read_everything(seeds.next(), scenario.clone(), recorder.clone());
    if scenario.has_kafka {
        add_kafka_clients(&mut clients, &mut seeds, scenario, recorder);
    }
    if scenario.has_streams {
        for frontend in 0..FRONTENDS.len() {
            clients.add(streams::run(frontend, scenario.pacing, recorder.clone()));
        }
    }
    if scenario.has_backlog() {
        clients.add(backlog::run(seeds.next(), recorder.clone()));
    }
    add_operations(sim, &mut clients, scenario, nodes, recorder);
    sim.client("clients", async {
        clients.run().await?;
        final_reads.await
    });
}

fn add_http_clients(
    clients: &mut Clients,
    seeds: &mut SplitMix,
    scenario: &Scenario,
    nodes: &[NodeHost],
    recorder: &Recorder,
) {
    for _ in scenario.producers..WRITERS {
        clients.add(clients::write(seeds.next(), recorder.clone()));
    }
    for _ in 0..READERS {
        clients.add(clients::read(seeds.next(), recorder.clone()));
    }
    if scenario.seed >= TAIL_SEEDS {
        for frontend in 0..FRONTENDS.len() {
            clients.add(clients::poll_ends(frontend, seeds.next(), recorder.clone()));
        }
    }
    for name in PRODUCERS.into_iter().take(scenario.producers) {
        clients.add(producers::run(name, seeds.next(), scenario.key_window, recorder.clone()));
    }
    if scenario.has_temporary_producers() {
        clients.add(producers::temporary::run(seeds.next(), recorder.clone()));
    }
    for name in MEMBERS.into_iter().take(scenario.members) {
        clients.add(members::run_member(name, seeds.next(), recorder.clone()));
    }
    for _ in 0..scenario.standalone_consumers {
        clients.add(members::run_standalone(seeds.next(), recorder.clone()));
    }
    clients.add(cleanup::write(seeds.next(), scenario.clone(), recorder.clone()));
    clients.add(cleanup::read(seeds.next(), recorder.clone()));
    clients.add(observer::run(seeds.next(), recorder.clone()));
    add_restore(clients, seeds, scenario, nodes, recorder);
}

fn add_pipeline_clients(
    clients: &mut Clients,
    seeds: &mut SplitMix,
    scenario: &Scenario,
    rules: Pipeline,
    recorder: &Recorder,
) {
    let counters = (0..).zip(COUNTERS).map(|(key, _)| (Role::Counter(key), rules.transaction_timeout));
    for (role, timeout) in counters.chain([(Role::Sink, rules.sink_timeout)]) {
        clients.add(transaction::run(role, timeout, seeds.next(), scenario.pacing, recorder.clone()));
    }
    clients.add(transaction::run_reader(seeds.next(), scenario.pacing, recorder.clone()));
    clients.add(pipeline::write(seeds.next(), recorder.clone()));
    clients.add(pipeline::read(seeds.next(), recorder.clone()));
    for _ in 0..WORKERS {
        clients.add(pipeline::worker::run(seeds.next(), recorder.clone()));
    }
}

fn add_table_clients(clients: &mut Clients, seeds: &mut SplitMix, rules: Tables, recorder: &Recorder) {
    clients.add(pipeline::write(seeds.next(), recorder.clone()));
    clients.add(pipeline::read(seeds.next(), recorder.clone()));
    clients.add(tables::write(seeds.next(), rules, recorder.clone()));
    clients.add(tables::rebuild(seeds.next(), rules, recorder.clone()));
    clients.add(tables::watch(seeds.next(), rules, recorder.clone()));
    for _ in 0..TABLE_READERS {
        clients.add(tables::read(seeds.next(), rules, recorder.clone()));
    }
    clients.add(clients::registry::run(seeds.next(), recorder.clone()));
}

fn add_restore(
    clients: &mut Clients,
    seeds: &mut SplitMix,
    scenario: &Scenario,
    nodes: &[NodeHost],
    recorder: &Recorder,
) {
    if let (Some(lost_at), Some(first)) = (scenario.disks_lost_at, nodes.first()) {
        let margin = scenario.offset_margin;
        clients.add(restore::run(seeds.next(), lost_at, margin, first.clone(), recorder.clone()));
    }
}

fn add_kafka_clients(clients: &mut Clients, seeds: &mut SplitMix, scenario: &Scenario, recorder: &Recorder) {
    let pacing = scenario.pacing;
    for _ in 0..if scenario.outage.is_some() { 1 } else { KAFKA_PRODUCERS } {
        clients.add(kafka::run_producer(seeds.next(), pacing, recorder.clone()));
    }
    if scenario.outage.is_none_or(|outage| outage.has_members) {
        for name in KAFKA_MEMBERS {
            clients.add(kafka::run_member(name, seeds.next(), pacing, recorder.clone()));
        }
    }
    for name in KAFKA_CONSUMERS.into_iter().take(scenario.consumers) {
        clients.add(kafka::run_consumer(name, scenario.members > 0, seeds.next(), pacing, recorder.clone()));
    }
    for number in 1..=scenario.kafka_connections {
        clients.add(kafka::run_connection(number, seeds.next(), recorder.clone()));
    }
    for frontend in 0..FRONTENDS.len() {
        clients.add(kafka::run_committer(frontend, seeds.next(), pacing, recorder.clone()));
    }
    clients.add(kafka::run_watcher(seeds.next(), pacing, recorder.clone()));
    clients.add(kafka::run_reader(seeds.next(), pacing, recorder.clone()));
    if scenario.has_returning_producers() {
        clients.add(returning::change_limit(seeds.next()));
        for library in [Library::Java, Library::Librdkafka] {
            clients.add(returning::run(library, seeds.next(), pacing, recorder.clone()));
        }
    }
}

/// Reads all records and offsets when the cluster has settled.
async fn read_everything(seed: u64, scenario: Scenario, recorder: Recorder) -> HostResult {
    tokio::time::sleep(world::settled().saturating_sub(world::now())).await;
    let client = clients::client(&FRONTENDS, seed)?;
    if scenario.has_kafka {
        kafka::read_all(&client, &recorder).await?;
    }
    clients::read_all(&client, &recorder).await?;
    if scenario.outage.is_some() {
        return Ok(());
    }
    cleanup::read_all(&client, &recorder).await?;
    members::read_final_offsets(seed, &recorder).await
}

/// Adds the queues with their client, the operator, and the checks of an upgrade.
fn add_operations(
    sim: &mut Sim<'_>,
    clients: &mut Clients,
    scenario: &Scenario,
    nodes: &[NodeHost],
    recorder: &Recorder,
) {
    let operations = &scenario.operations;
    let mut seeds = SplitMix(scenario.seed ^ 0x0be7);
    if operations.has_queues {
        let queues =
            sqs::host::create(&[sqs::client::INBOX, sqs::client::EVENTS]).expect("the names are valid");
        let entropy = Arc::new(SeededEntropy::new(seeds.next()));
        sim.host("queues", move || {
            let queues = Arc::clone(&queues);
            let entropy = Arc::clone(&entropy);
            async move { Ok(sqs::host::run(queues, entropy).await?) }
        });
        clients.add(sqs::client::run(seeds.next(), recorder.clone()));
    }
    if operations.has_transfers || operations.has_upgrade {
        clients.add(operator::run(seeds.next(), operations.clone(), recorder.clone()));
    }

    if operations.is_upgrade_automatic {
        clients.add(upgrade::watch_automatic(nodes.to_vec(), recorder.clone()));
    } else if operations.has_upgrade {
        clients.add(upgrade::watch_manual(nodes.to_vec(), recorder.clone()));
    }
    if operations.level_below_floor.is_some() {
        clients.add(below_floor::run(seeds.next(), recorder.clone()));
    }
}
