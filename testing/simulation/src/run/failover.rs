//! Runs a seed with two sites.

use std::rc::Rc;
use std::time::Duration;

use carnax_metadata_state::invariant;
use turmoil::Sim;

use super::{PROGRESS_INVARIANT_INTERVAL, Verdict, seed_elections};
use crate::failover::{self, Recorder, Site};
use crate::scenario::failover::Failover;
use crate::world;

const TICK: Duration = Duration::from_millis(10);
/// The operators end a seed long before.
const DURATION_MAX: Duration = Duration::from_secs(900);

pub(super) fn run(plan: &Failover) -> anyhow::Result<Verdict> {
    seed_elections(plan.seed)?;
    world::set_faults_end(DURATION_MAX, Duration::ZERO);
    invariant::watch(PROGRESS_INVARIANT_INTERVAL);
    let mut sim = turmoil::Builder::new()
        .rng_seed(plan.seed)
        .simulation_duration(DURATION_MAX)
        .tick_duration(TICK)
        .min_message_latency(Duration::from_micros(200))
        .max_message_latency(2 * TICK)
        .tcp_capacity(4_096)
        .enable_random_order()
        .build();

    let recorder = Recorder::default();
    let sites = Site::both(plan, &recorder);
    sites.iter().for_each(|site| add_hosts(&mut sim, site));
    sim.client("clients", failover::run(plan.clone(), sites.clone(), recorder.clone()));
    let result = run_to_end(&mut sim, &sites);

    let mut history = recorder.lock().clone();
    history.events.add("simulated seconds", sim.elapsed().as_secs());
    tracing::trace!(?history, "simulation ended");
    let mut breaches = failover::check(&history);
    breaches.extend(result.err().map(|error| format!("the simulation did not end: {error}")));
    breaches.extend(invariant::broken().into_iter().map(|broken| format!("the state: {broken}")));

    let digest = crc32c::crc32c(format!("{history:?}").as_bytes());
    let summary = format!("{}; digest {digest:08x}", history.events);
    Ok(Verdict { scenario: format!("seed {}: {plan:?}", plan.seed), summary, breaches })
}

/// The servers stay stopped until an operator starts them.
fn add_hosts(sim: &mut Sim<'_>, site: &Rc<Site>) {
    for (index, name) in site.nodes.into_iter().enumerate() {
        let site = Rc::clone(site);
        sim.host(name, move || Rc::clone(&site).run_node(index));
        sim.crash(name);
    }

    let name = site.frontend;
    let site = Rc::clone(site);
    sim.host(name, move || Rc::clone(&site).run_frontend());
    sim.crash(name);
}

fn run_to_end(sim: &mut Sim<'_>, sites: &[Rc<Site>]) -> turmoil::Result {
    while !sim.step()? {
        sites.iter().flat_map(|site| site.steps.take()).for_each(|step| step.apply(sim));
    }
    Ok(())
}
