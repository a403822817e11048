//! Random steps against a list of all unfinished jobs. `QUEUE_SEEDS=3000` runs more seeds.

use std::collections::BTreeMap;

use carnax_metadata_state::{Command, due, invariant};

use super::{Frontend, Job, random};
use crate::support::trim;

struct Run {
    frontend: Frontend,
    order: &'static str,
    seed: u64,
    /// The jobs that were not delivered.
    waiting: BTreeMap<u64, Job>,
    /// Lease and key of the others, until they are acknowledged.
    leased: BTreeMap<u64, (u64, u64)>,
    /// The time of the append of each offset.
    appended: Vec<i64>,
    /// Refills that arrive again later.
    refills: Vec<Command>,
}

impl Run {
    fn below(&mut self, bound: i64) -> i64 {
        self.seed += 1;
        random(self.seed, bound)
    }

    fn step(&mut self) {
        match self.below(20) {
            0..4 => self.append(),
            4..7 => {
                let millis = self.below(30_000);
                self.frontend.workers.wait(millis);
            }
            7..14 => self.receive(),
            14..17 => self.acknowledge(),
            17 => {
                self.frontend.workers.reload();
                self.frontend.workers.writer.cluster.restart_without("t");
                self.frontend.forget_version();
            }
            18 => {
                self.refills.drain(..).for_each(|refill| drop(self.frontend.workers.apply(refill).unwrap()))
            }
            _ => {
                let index = usize::try_from(self.below(40)).unwrap();
                let Some(before) = self.waiting.keys().nth(index).copied() else { return };
                self.frontend.workers.apply(trim("t", 0, before)).unwrap();
                self.waiting = self.waiting.split_off(&before);
                self.leased = self.leased.split_off(&before);
            }
        }
        // A large queue delivers again after the entries with which the leader finishes a trim or an undeletion.
        let workers = &mut self.frontend.workers;
        for _ in 0..1_000 {
            if !due(&workers.writer.cluster.state, workers.now()) {
                return;
            }
            workers.apply(Command::ExpireSessions).unwrap();
        }
        panic!("the sweep does not end");
    }

    fn append(&mut self) {
        let (now, share) = (self.frontend.now(), self.below(5));
        let count = 1 + self.below(20).pow(2);
        let job = |_| Job {
            time: (self.below(4) < share).then(|| now + (self.below(50) - 5) * 2_000),
            key: self.below(100).cast_unsigned(),
        };
        let jobs: Vec<Job> = (0..count).map(job).collect();
        self.waiting.extend((self.frontend.log.len() as u64..).zip(jobs.iter().copied()));
        self.appended.extend(jobs.iter().map(|_| now));
        self.frontend.append(&jobs);
    }

    fn receive(&mut self) {
        let max = u32::try_from(1 + self.below(15).pow(2)).unwrap();
        let (offsets, reply) = self.frontend.receive(max);
        self.refills.extend(reply.unread.iter().map(|unread| self.frontend.refill(unread)));
        let (now, order, lease) = (self.frontend.now(), self.order, self.frontend.request.lease.0);
        let is_ordered = |a, b| order == "partition" || (order == "key" && a == b);
        let is_free = |leased: &BTreeMap<u64, (u64, u64)>, job: &Job| {
            leased
                .values()
                .all(|(id, key)| !is_ordered(*key, job.key) || (order == "partition" && *id == lease))
        };
        if offsets.is_empty() {
            let free = self.waiting.values().filter(|job| is_free(&self.leased, job));
            let Some(next) = free.map(|job| job.time.unwrap_or(now)).min() else { return };
            assert!(next > now && now + reply.due_in_ms.unwrap().cast_signed() <= next, "a job is late");
        }
        for offset in offsets {
            let job = self.waiting.remove(&offset).expect("a job is delivered once");
            assert!(job.time <= Some(now) && is_free(&self.leased, &job), "{offset} is early");
            let is_overtaken = |other: &Job| {
                is_ordered(other.key, job.key)
                    && other.time <= job.time.or(Some(self.appended[usize::try_from(offset).unwrap()]))
            };
            assert!(
                order == "none" || !self.waiting.range(..offset).any(|(_, other)| is_overtaken(other)),
                "{offset} overtakes"
            );
            self.leased.insert(offset, (lease, job.key));
        }
    }

    fn acknowledge(&mut self) {
        for (offset, (lease, _)) in std::mem::take(&mut self.leased) {
            self.frontend.acknowledge(lease, &[offset]);
        }
    }
}

#[test]
fn no_job_is_early_late_lost_or_overtaken() {
    for seed in 0..std::env::var("QUEUE_SEEDS").map_or(6, |seeds| seeds.parse().unwrap()) {
        eprintln!("seed {seed}");
        let order = ["none", "partition", "key"][seed % 3];
        let (waiting, leased, refills, appended) = Default::default();
        let mut run = Run {
            frontend: Frontend::new(order),
            order,
            seed: (seed as u64) << 32,
            waiting,
            leased,
            refills,
            appended,
        };
        run.frontend.workers.checks_entries = false;
        for _ in 0..6 {
            (0..10).for_each(|_| run.step());
            let queue = run.frontend.workers.describe();
            assert_eq!(queue.scheduled + queue.counts.backlog, run.waiting.len() as u64);
            assert_eq!(invariant::check(&run.frontend.workers.writer.cluster.state), Vec::<String>::new());
        }
        while !run.waiting.is_empty() {
            run.frontend.workers.wait(3_000);
            run.acknowledge();
            run.receive();
        }
    }
}
