//! Reports to the leader each second, and runs the parts that it assigns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use carnax_rpc::mirror::{Assignments, MirrorPart, ReportMirrors};
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::part::{Lease, Part};
use super::{Mirrors, applications, copy, lock, promotion, topics};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);

type Running = BTreeMap<MirrorPart, (Arc<Part>, AbortOnDropHandle<()>)>;

impl Mirrors {
    /// Runs until `stop`, and then releases its parts. Without `wants_parts`, it only reports forwarded records.
    pub fn work(self: Arc<Self>, wants_parts: bool, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let context = &self.accept.context;
            let worker = format!("{} {:016x}", context.name, context.entropy.next_u64());
            let mut running = Running::new();
            let work = async {
                loop {
                    let asked = Instant::now();
                    let report = self.report(&worker, wants_parts, &running);
                    // The health monitor logs an outage of the nodes. The parts continue, and their leases are claimed again.
                    if (wants_parts || !report.forwarded.is_empty())
                        && let Ok(assignments) = self.ask_leader(report).await
                    {
                        self.assign(&mut running, assignments, asked);
                    }
                    sleep(REPORT_INTERVAL).await;
                }
            };
            stop.run_until_cancelled(work).await;
            running.clear();
            let _ = timeout(REPORT_INTERVAL, self.ask_leader(self.report(&worker, false, &running))).await;
        })
    }

    fn report(&self, worker: &str, wants_parts: bool, running: &Running) -> ReportMirrors {
        let parts = running.iter().map(|(id, (part, _))| (*id, part.to_report())).collect();
        let forwarded = std::mem::take(&mut *lock(&self.forwarded));
        ReportMirrors { worker: worker.to_owned(), wants_parts, parts, forwarded }
    }

    fn assign(
        self: &Arc<Self>,
        running: &mut Running,
        Assignments { parts, log_time }: Assignments,
        asked: Instant,
    ) {
        running
            .retain(|id, (_, task)| !task.is_finished() && parts.iter().any(|(assigned, _)| assigned == id));
        for (id, mirror) in parts {
            let lease = Lease { mirror, log_time, asked, received: Instant::now() };
            if let Some((part, _)) = running.get(&id) {
                part.renew(lease);
                continue;
            }
            tracing::info!(mirror = lease.mirror.name, part = id.index, "mirror worker started");
            let part = Arc::new(Part::new(Arc::clone(self), id, lease));
            let task = AbortOnDropHandle::new(tokio::spawn(run_part(Arc::clone(&part))));
            running.insert(id, (part, task));
        }
    }
}

async fn run_part(part: Arc<Part>) {
    let coordinate = async {
        if part.id.index == 0 {
            tokio::join!(
                Box::pin(topics::follow(&part)),
                Box::pin(promotion::drive(&part)),
                Box::pin(applications::follow(&part))
            );
        }
    };
    tokio::join!(Box::pin(copy::run(&part)), coordinate);
}
