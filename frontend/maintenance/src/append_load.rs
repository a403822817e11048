//! Whether appends saturate the frontend in whose process a worker runs, so that merges should wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::available_parallelism;
use std::time::Duration;

use carnax_frontend_log::append::UploadLoad;
use carnax_platform::clock::Clock;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

/// Duration of a measurement. The worker merges nothing meanwhile, so the result is the load that it would add to.
const MEASUREMENT: Duration = Duration::from_millis(500);
const SAMPLES: u32 = 20;

/// The appends of a frontend, and the resources that they share with its maintenance worker.
#[derive(Debug)]
pub struct AppendLoad {
    pub clock: Arc<dyn Clock>,
    pub appends: TaskTracker,
    pub uploads: TaskTracker,
    pub(crate) upload_load: Arc<UploadLoad>,
    pub uploads_max: usize,
    pub memory: Arc<Semaphore>,
    pub(crate) memory_max: usize,
    /// The result of the last measurement.
    pub(crate) was_saturated: AtomicBool,
}

/// The result of a measurement.
#[derive(Debug, Clone, Copy)]
struct Load {
    /// Mean shares of the upload slots and of the memory for appends that are in use.
    uploads: f64,
    memory: f64,
    /// Mean number of CPU cores in use, and the number of cores.
    cpu: f64,
    cores: f64,
}

impl Load {
    /// Whether a merge would take resources from appends. It needs up to one core.
    fn is_saturated(self) -> bool {
        let for_merge = (self.cores / 2.0).min(1.0);
        self.uploads >= 0.5 || self.memory >= 0.5 || self.cpu > self.cores - for_merge
    }
}

impl AppendLoad {
    /// Whether appends saturate the frontend. Returns at once if there are none, during a burst, and without `measure`.
    pub(crate) async fn is_saturated(&self, measure: bool) -> bool {
        let is_saturated = self.upload_load.is_in_burst(self.clock.monotonic())
            || measure && !self.appends.is_empty() && self.measure().await.is_saturated();
        if self.was_saturated.swap(is_saturated, Ordering::Relaxed) != is_saturated {
            let message =
                if is_saturated { "appends saturate this frontend, merges wait" } else { "merges continue" };
            tracing::info!("{message}");
        }
        is_saturated
    }

    /// Whether merges waited when the load was last measured.
    pub(crate) fn was_saturated(&self) -> bool {
        self.was_saturated.load(Ordering::Relaxed)
    }

    async fn measure(&self) -> Load {
        let started = self.clock.monotonic();
        let cpu_before = self.clock.cpu();
        let mut uploads = 0;
        let mut memory = 0.0;
        for _ in 0..SAMPLES {
            tokio::time::sleep(MEASUREMENT / SAMPLES).await;
            uploads += self.uploads.len();
            memory += 1.0 - share(self.memory.available_permits(), self.memory_max);
        }
        let elapsed = self.clock.monotonic().saturating_sub(started).max(MEASUREMENT);
        let cpu = self.clock.cpu().saturating_sub(cpu_before);
        Load {
            uploads: share(uploads, self.uploads_max) / f64::from(SAMPLES),
            memory: memory / f64::from(SAMPLES),
            cpu: cpu.as_secs_f64() / elapsed.as_secs_f64(),
            cores: available_parallelism().map_or(1.0, |cores| share(cores.get(), 1)),
        }
    }
}

fn share(part: usize, whole: usize) -> f64 {
    part as f64 / whole.max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merges_wait_if_a_resource_is_scarce() {
        let idle = Load { uploads: 0.4, memory: 0.4, cpu: 0.9, cores: 2.0 };
        assert!(!idle.is_saturated());
        assert!(Load { uploads: 0.5, ..idle }.is_saturated());
        assert!(Load { memory: 0.5, ..idle }.is_saturated());
        assert!(Load { cpu: 1.1, ..idle }.is_saturated(), "less than one core is free");
        assert!(!Load { cpu: 14.9, cores: 16.0, ..idle }.is_saturated());
        assert!(!Load { cpu: 0.4, cores: 1.0, ..idle }.is_saturated(), "a single core is shared");
    }
}
