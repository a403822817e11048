//! Injects faults and recovers from them.

use std::ops::Range;
use std::time::Duration;

use carnax_metadata_node::{MemoryNodeDisk, Space};
use carnax_object_store::FaultRates;

use super::Simulation;
use crate::scenario::{FRONTENDS, Fault, LEAP, LEAP_INTERVAL_MIN, NODES};
use crate::world::resets;

/// The size that simulated disks report.
pub(super) const DISK_BYTES: u64 = 1 << 30;

#[derive(Debug)]
pub(super) struct PendingRecovery {
    pub(super) at: Duration,
    pub(super) recovery: Recovery,
}

/// A cluster that starts with clocks so far behind its store accepts appends.
const ACCEPTED_LATENESS_MILLIS: Range<i64> = 1..15 * 60_000;

#[derive(Debug)]
pub(super) enum Recovery {
    RepairLink {
        from: &'static str,
        to: &'static str,
    },
    Accept {
        from: &'static str,
        to: &'static str,
    },
    Restart {
        host: &'static str,
    },
    /// Repairs the links of a host to others.
    Reconnect {
        host: &'static str,
        others: Vec<&'static str>,
    },
    Resume {
        host: &'static str,
    },
    CorrectClock {
        node: usize,
    },
    FreeDisk {
        node: usize,
    },
    /// Restarts the process of a node, which may have exited. Its disk is unchanged.
    RestartProcess {
        node: usize,
    },
    /// Frees the disk of a node, which loses its writes without an fsync, and restarts it.
    FreeDiskAndRestart {
        node: usize,
    },
}

impl Simulation<'_> {
    pub(super) fn inject(&mut self, fault: Fault, now: Duration, pending: &mut Vec<PendingRecovery>) {
        tracing::info!(?fault, ?now, "fault");
        let (event, recovery) = match fault {
            Fault::Partition { from, to, one_way, duration } => {
                let recovery = Some((duration, Recovery::RepairLink { from, to }));
                if one_way {
                    self.sim.partition_oneway(from, to);
                    ("one-way partitions", recovery)
                } else {
                    self.sim.partition(from, to);
                    ("partitions", recovery)
                }
            }
            Fault::Reset { from, to, duration } => {
                resets::refuse(from, to);
                ("one-way resets", Some((duration, Recovery::Accept { from, to })))
            }
            Fault::CrashNode { node, downtime, writes_kept } => {
                let Some(restart) = self.crash(NODES[node]) else { return };
                self.nodes[node].disk().raft.crash(writes_kept);
                ("node crashes", Some((downtime, restart)))
            }
            Fault::CrashFrontend { frontend, downtime } => {
                let Some(restart) = self.crash(FRONTENDS[frontend]) else { return };
                ("frontend crashes", Some((downtime, restart)))
            }
            Fault::StepClock { node, millis } => {
                self.nodes[node].clock.set_skew(millis);

                let mut history = self.recorder.lock();
                history.rules.may_begin_late |= self.scenario.has_wrong_clocks()
                    && ACCEPTED_LATENESS_MILLIS.contains(&-millis)
                    && history.first_acknowledged_append().is_none();
                ("clock steps", None)
            }
            Fault::LeapClock { .. } if now < self.next_leap => return,
            Fault::LeapClock { node, duration } => {
                self.next_leap = now + duration + LEAP_INTERVAL_MIN;
                self.nodes[node].clock.set_skew(i64::try_from(LEAP.as_millis()).unwrap_or(i64::MAX));
                ("clock leaps", Some((duration, Recovery::CorrectClock { node })))
            }
            Fault::SlowFsync { node, millis } => {
                self.nodes[node].disk().raft.set_fsync_delay(Duration::from_millis(millis));
                ("slow disks", None)
            }
            Fault::ReplaceNode { node, downtime } => {
                self.nodes[node].upgrade();
                // A stopped node restarts as the newer version.
                let Some(restart) = self.crash(NODES[node]) else { return };
                ("nodes replaced", Some((downtime, restart)))
            }
            // While the cluster starts, two nodes may be all of its voters, and one of them its majority.
            Fault::LoseDisk { .. } if self.recorder.lock().first_acknowledged_append().is_none() => return,
            Fault::LoseDisk { node, downtime } => {
                let restart = self.crash(NODES[node]);
                self.nodes[node].set_disk(MemoryNodeDisk::default());
                ("single disks lost", restart.map(|restart| (downtime, restart)))
            }
            Fault::FillDisk { node, duration, unreported_after: None } => {
                self.nodes[node].disk().set_space(Space { free: 0, total: DISK_BYTES });
                ("full disks", Some((duration, Recovery::FreeDisk { node })))
            }
            Fault::FillDisk { node, duration, unreported_after: Some(bytes) } => {
                self.nodes[node].disk().raft.fill_up_after(bytes);
                ("disks that fill up unseen", Some((duration, Recovery::FreeDiskAndRestart { node })))
            }
            Fault::FailFsync { node, downtime } => {
                self.nodes[node].disk().raft.fail_fsync();
                ("failed fsyncs", Some((downtime, Recovery::RestartProcess { node })))
            }
            Fault::Pause { host, duration } => {
                if !self.set_paused(host, true) {
                    return;
                }
                ("pauses", Some((duration, Recovery::Resume { host })))
            }
            Fault::IsolateNode { node, from_all, duration } => {
                let others = FRONTENDS.into_iter().chain(["bucket"]).filter(|_| from_all).chain(NODES);
                ("isolated nodes", Some((duration, self.cut_off(NODES[node], others))))
            }
            Fault::CutOffFromStore { frontend, duration } => {
                ("frontends without store", Some((duration, self.cut_off(FRONTENDS[frontend], ["bucket"]))))
            }
            Fault::CutOffFromNodes { frontend, duration } => {
                ("frontends without nodes", Some((duration, self.cut_off(FRONTENDS[frontend], NODES))))
            }
        };
        self.recorder.count(event);
        pending.extend(recovery.map(|(after, recovery)| PendingRecovery { at: now + after, recovery }));
    }

    /// Crashes a host and returns its recovery. Returns `None` if the host is not running.
    fn crash(&mut self, host: &'static str) -> Option<Recovery> {
        self.sim.is_host_running(host).then(|| {
            self.kill(host);
            Recovery::Restart { host }
        })
    }

    /// Cuts the links of a host to others, and returns its recovery.
    fn cut_off(&self, host: &'static str, others: impl IntoIterator<Item = &'static str>) -> Recovery {
        let others: Vec<_> = others.into_iter().filter(|other| *other != host).collect();
        others.iter().for_each(|other| self.sim.partition(host, *other));
        Recovery::Reconnect { host, others }
    }

    /// Returns whether this has changed anything.
    pub(super) fn set_paused(&mut self, host: &str, is_paused: bool) -> bool {
        self.processes.get_mut(host).is_some_and(|process| process.set_paused(is_paused))
    }

    pub(super) fn kill(&mut self, host: &'static str) {
        if let Some(process) = self.processes.get_mut(host) {
            process.kill();
        }
        self.sim.crash(host);
    }

    pub(super) fn restart(&mut self, host: &'static str) {
        if let Some(process) = self.processes.get_mut(host) {
            process.start(self.sim.elapsed());
        }
        self.sim.bounce(host);
    }

    pub(super) fn recover_from_all(&mut self, pending: &mut Vec<PendingRecovery>) {
        for pending in pending.drain(..) {
            self.recover(&pending.recovery);
        }
        for node in &self.nodes {
            node.clock.set_skew(0);
            node.disk().raft.set_fsync_delay(Duration::ZERO);
        }
        self.objects.set_rates(FaultRates::default());
    }

    pub(super) fn recover(&mut self, recovery: &Recovery) {
        match recovery {
            Recovery::CorrectClock { node } => self.nodes[*node].clock.set_skew(0),
            Recovery::RepairLink { from, to } => self.sim.repair(*from, *to),
            Recovery::Accept { from, to } => resets::accept(from, to),
            Recovery::Reconnect { host, others } => {
                others.iter().for_each(|other| self.sim.repair(*host, *other));
            }
            Recovery::Restart { host } => self.restart(host),
            Recovery::Resume { host } => {
                self.set_paused(host, false);
            }
            Recovery::FreeDisk { node } => {
                self.nodes[*node].disk().set_space(Space { free: DISK_BYTES, total: DISK_BYTES });
            }
            Recovery::RestartProcess { node } => {
                self.kill(NODES[*node]);
                self.restart(NODES[*node]);
            }
            Recovery::FreeDiskAndRestart { node } => {
                self.kill(NODES[*node]);
                self.nodes[*node].disk().raft.crash(0);
                self.restart(NODES[*node]);
            }
        }
    }
}
