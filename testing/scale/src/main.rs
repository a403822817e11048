//! Simulates a large cluster, to find out whether merges keep up, and what the metadata leader and the object store
//! have to do. The state machine and its plans are real. There are no records, no Raft and no network; requests to the
//! object store are counted, and their time is calculated.
//!
//! ```sh
//! cargo run --profile optimized -p carnax-scale -- minutes=5 partitions=4000
//! ```
//!
//! The arguments are the fields of [`Workload`].
#![allow(clippy::print_stdout, reason = "prints its results")]

mod cluster;
mod worker;
mod workload;

use carnax_core::usage::Prices;
use carnax_metadata_state::answer;

use crate::cluster::{Cluster, Counts, STEP};
use crate::worker::Worker;
use crate::workload::Workload;

const SECONDS_PER_MONTH: f64 = 30.0 * 24.0 * 60.0 * 60.0;

/// The cluster with the workers of each frontend.
struct Simulation {
    cluster: Cluster,
    frontends: Vec<Vec<Worker>>,
}

fn main() -> Result<(), String> {
    let workload = Workload::parse(std::env::args().skip(1))?;
    println!("{workload:?}");
    println!("minute     slices   not final  merging  PUT/s   GET/s  cores");
    let mut simulation = Simulation::new(workload);
    let measured = workload.measured_minutes.min(workload.minutes);
    let mut first = Counts::default();
    for minute in 1..=workload.minutes {
        let before = simulation.cluster.counts;
        if workload.minutes - minute + 1 == measured {
            simulation.cluster.is_measured = true;
            first = before;
        }
        simulation.run(60);
        let counts = simulation.cluster.counts;
        let rate = |count: fn(&Counts) -> u64| (count(&counts) - count(&before)) as f64 / 60.0;
        println!(
            "{minute:>6} {:>10} {:>11} {:>8.1} {:>6.0} {:>7.0} {:>6.2}",
            answer::status(&simulation.cluster.state).slices,
            simulation.small_slices(),
            rate(|counts| counts.merging_ms) / 1_000.0,
            rate(|counts| counts.append_puts + counts.merge_puts),
            rate(|counts| counts.fetch_gets + counts.merge_gets),
            rate(|counts| counts.commit_cpu_ms + counts.fetch_cpu_ms + counts.merge_cpu_ms) / 1_000.0,
        );
    }
    report(&first, &simulation.cluster.counts, f64::from(measured) * 60.0);
    Ok(())
}

/// Prints the means between two times.
fn report(first: &Counts, last: &Counts, seconds: f64) {
    let rate = |count: fn(&Counts) -> u64| (count(last) - count(first)) as f64 / seconds;
    println!("last {seconds} seconds:");
    println!(
        "  cores of the leader: {:.2} for segment commits, {:.2} for fetch plans, {:.2} for maintenance",
        rate(|counts| counts.commit_cpu_ms) / 1_000.0,
        rate(|counts| counts.fetch_cpu_ms) / 1_000.0,
        rate(|counts| counts.merge_cpu_ms) / 1_000.0,
    );
    let Prices { put, get, .. } = Prices::default();
    let requests = [
        ("PUT/s of appends", rate(|counts| counts.append_puts), put),
        ("PUT/s of merges", rate(|counts| counts.merge_puts), put),
        ("GET/s of fetches", rate(|counts| counts.fetch_gets), get),
        ("GET/s of merges", rate(|counts| counts.merge_gets), get),
    ];
    for (name, rate, nanodollars) in requests {
        println!("  {rate:.1} {name}: ${:.0} per month", rate * SECONDS_PER_MONTH * nanodollars as f64 / 1e9);
    }
    println!(
        "  {:.2} bytes merged per byte appended; {:.0} MiB/s per merging worker; {} parts refused",
        rate(|counts| counts.merged_bytes) / rate(|counts| counts.appended_bytes),
        rate(|counts| counts.merged_bytes) / rate(|counts| counts.merging_ms) * 1_000.0 / f64::from(1 << 20),
        last.refused_parts - first.refused_parts,
    );
}

impl Simulation {
    fn new(workload: Workload) -> Self {
        let workers = |frontend| (0..workload.workers).map(|number| Worker::new(frontend, number)).collect();
        Self { cluster: Cluster::new(workload), frontends: (0..workload.frontends).map(workers).collect() }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 1_000 / STEP {
            self.cluster.step();
            let started = cluster::cpu_ms();
            self.cluster.scan_if_due();
            for workers in &mut self.frontends {
                worker::step_all(workers, &mut self.cluster);
            }
            self.cluster.counts.merge_cpu_ms += cluster::cpu_ms() - started;
        }
    }

    /// The slices that are not final. The final ones grow with the stored bytes until they move to manifest pages.
    fn small_slices(&self) -> u64 {
        answer::status(&self.cluster.state).slices - self.cluster.counts.final_slices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rate keeps about two workers busy, and gives every partition a final slice about once a minute.
    #[test]
    fn the_number_of_slices_levels_off_and_merges_need_few_requests() {
        let arguments = ["kib_per_second=65536", "batch_kib=64", "partitions=64", "frontends=2", "workers=4"];
        let mut simulation =
            Simulation::new(Workload::parse(arguments.map(str::to_owned).into_iter()).unwrap());
        let mut most_in = |seconds| {
            let slices = (0..seconds).map(|_| {
                simulation.run(1);
                simulation.small_slices()
            });
            slices.max().unwrap()
        };
        let first = most_in(200);
        let second = most_in(200);
        let counts = simulation.cluster.counts;
        assert!(second <= first * 5 / 4 && second < 20_000, "at most {first} slices, then {second}");
        assert!(counts.final_slices >= 2 * 64, "{counts:?}");
        assert_eq!(counts.refused_parts, 0, "no two workers get the same slices");
        assert!(counts.merged_bytes <= 3 * counts.appended_bytes, "{counts:?}");
        assert!(counts.merge_puts <= counts.append_puts / 4, "{counts:?}");
        assert!(counts.merge_gets <= 10 * counts.append_puts, "{counts:?}");
    }
}
