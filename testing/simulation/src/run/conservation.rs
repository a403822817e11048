//! Runs a seed of the conservation check.

use std::rc::Rc;
use std::time::Duration;

use carnax_frontend::deliberate_bugs::DeliberateBug;
use carnax_metadata_state::invariant;
use turmoil::Sim;

use super::{Verdict, seed_elections};
use crate::conservation::{self, Cluster};
use crate::counts::Counts;
use crate::scenario::FRONTENDS;
use crate::scenario::conservation::Conservation;

/// No message is lost, so a coarse resolution hides nothing.
const TICK: Duration = Duration::from_millis(20);
/// Without the idle periods, which are skipped.
const DURATION_MAX: Duration = Duration::from_secs(1_800);
/// The states are small, but the seeds must be cheap.
const INVARIANT_INTERVAL: u64 = 20;

pub(super) fn run(
    plan: &Conservation,
    bug: Option<DeliberateBug>,
    holds_level: bool,
) -> anyhow::Result<Verdict> {
    seed_elections(plan.seed)?;
    invariant::watch(INVARIANT_INTERVAL);
    let mut sim = turmoil::Builder::new()
        .rng_seed(plan.seed)
        .simulation_duration(DURATION_MAX)
        .tick_duration(TICK)
        .min_message_latency(Duration::from_micros(200))
        .max_message_latency(Duration::from_millis(2))
        .tcp_capacity(4_096)
        .enable_random_order()
        .build();

    let cluster = Rc::new(Cluster::new(plan, bug, holds_level));
    for (index, name) in cluster.nodes.iter().enumerate() {
        let cluster = Rc::clone(&cluster);
        sim.host(*name, move || Rc::clone(&cluster).run_node(index));
    }
    let of_frontend = Rc::clone(&cluster);
    sim.host(FRONTENDS[0], move || Rc::clone(&of_frontend).run_frontend());
    sim.client("clients", conservation::run(plan.clone(), Rc::clone(&cluster)));
    let result = run_to_end(&mut sim, &cluster);

    let mut breaches: Vec<_> = result.err().iter().map(ToString::to_string).collect();
    breaches.extend(invariant::broken().into_iter().map(|broken| format!("the state: {broken}")));

    let history = cluster.recorder.lock();
    let mut counts = Counts::default();
    history.events.iter().for_each(|(event, count)| counts.add(event, *count));
    counts.add("simulated seconds", sim.elapsed().as_secs());
    let digest = crc32c::crc32c(format!("{:?}", history.stored).as_bytes());
    let summary = format!("{counts}; digest {digest:08x}");
    Ok(Verdict { scenario: format!("seed {}: {plan:?}", plan.seed), summary, breaches })
}

fn run_to_end(sim: &mut Sim<'_>, cluster: &Cluster) -> turmoil::Result {
    while !sim.step()? {
        cluster.steps.take().into_iter().for_each(|step| step.apply(sim));
    }
    Ok(())
}
