//! Creates a worker from the engines of its frontend.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use carnax_frontend_log::append::Accept;
use carnax_frontend_log::fetch::Fetch;
use carnax_frontend_log::queue::QueueEngine;
use carnax_frontend_tables::table::Tables;
use tokio::sync::Semaphore;

use crate::Maintenance;
use crate::append_load::AppendLoad;
use crate::dead_letters::DeadLetterWorker;

/// The engines that maintenance shares with the requests of a frontend.
#[derive(Debug)]
pub struct MaintenanceComponents {
    pub accept: Arc<Accept>,
    pub fetch: Arc<Fetch>,
    pub queues: Arc<QueueEngine>,
    pub tables: Arc<Tables>,
    /// Memory for append requests, in bytes.
    pub append_memory: Arc<Semaphore>,
    /// The bytes of the largest merge plan of a worker.
    pub merge_plan_bytes: u64,
}

impl MaintenanceComponents {
    /// Creates a worker with a new, unique name.
    pub fn into_worker(self) -> Maintenance {
        let Self { accept, fetch, queues, tables, append_memory, merge_plan_bytes } = self;
        let context = &accept.context;
        Maintenance {
            client: Arc::clone(&context.client),
            object_store: Arc::clone(&context.object_store),
            bucket: Arc::clone(&context.bucket),
            cache: Arc::clone(&context.cache),
            fetch: Arc::clone(&fetch),
            metrics: Arc::clone(&context.metrics),
            entropy: Arc::clone(&context.entropy),
            throttle: Arc::default(),
            merging: Arc::default(),
            merge_plan_bytes,
            tables,
            appends: AppendLoad {
                clock: Arc::clone(&context.clock),
                appends: context.in_progress.clone(),
                uploads: context.tasks.clone(),
                upload_load: Arc::clone(&context.upload_load),
                uploads_max: context.settings.uploads_max,
                memory: Arc::clone(&append_memory),
                memory_max: usize::try_from(context.settings.append_memory_bytes).unwrap_or(usize::MAX),
                was_saturated: AtomicBool::new(false),
            },
            bugs: context.bugs,
            name: format!("{} {:016x}", context.name, context.entropy.next_u64()),
            dead_letters: DeadLetterWorker { queues, fetch, accept, append_memory },
        }
    }
}
