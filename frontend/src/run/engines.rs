//! Creates the parts of a frontend that share their components with the append path.

use std::sync::Arc;

use crate::access::Access;
use crate::append::AppendContext;
use crate::config::{Settings, TokenRequirement};
use crate::fetch::Fetch;
use crate::fetch::idle::IdleLimit;
use crate::fetch::memory::FetchMemory;
use crate::fetch::pages::PageCache;
use crate::fetch::read_ahead::ReadAhead;
use crate::metadata_client::feed::CommitFeed;
use crate::metadata_client::schemas::Schemas;
use crate::metadata_client::topics::Topics;
use crate::queue::{QueueComponents, QueueEngine};
use crate::read_cache::ReadCache;
use crate::table::files::TableFiles;
use crate::table::{Tables, Turns};

pub(super) fn access(requirement: TokenRequirement, context: &AppendContext) -> Access {
    let AppendContext { client, clock, quotas, metrics, .. } = context;
    Access::new(requirement, Arc::clone(client), Arc::clone(clock), Arc::clone(quotas), Arc::clone(metrics))
}

pub(super) fn fetch(
    settings: &Settings,
    context: &AppendContext,
    topics: Arc<Topics>,
    feed: Arc<CommitFeed>,
    cache: Arc<ReadCache>,
) -> Fetch {
    Fetch {
        settings: settings.fetch.clone(),
        client: Arc::clone(&context.client),
        topics,
        schemas: Schemas::new(Arc::clone(&context.client), Arc::clone(&context.clock)),
        feed,
        read_ahead: ReadAhead::new(
            Arc::clone(&cache),
            context.tasks.clone(),
            context.draining.clone(),
            !settings.watch_commits_on_demand,
        ),
        cache,
        pages: PageCache::new(Arc::clone(&context.object_store), settings.fetch.read_deadline),
        memory: FetchMemory::new(settings.fetch.fetch_memory_bytes),
        idle_limit: IdleLimit::new(settings.fetch.fetch_memory_bytes),
        stream_memory: FetchMemory::new(settings.fetch.fetch_memory_bytes),
        metrics: Arc::clone(&context.metrics),
        usage: Arc::clone(&context.usage),
        quotas: Arc::clone(&context.quotas),
        draining: context.draining.clone(),
        next_first: Default::default(),
        shared: Default::default(),
    }
}

pub(super) fn queue_engine(
    context: &AppendContext,
    topics: Arc<Topics>,
    feed: Arc<CommitFeed>,
    fetch: Arc<Fetch>,
) -> QueueEngine {
    QueueEngine::new(QueueComponents {
        client: Arc::clone(&context.client),
        topics,
        feed,
        fetch,
        quotas: Arc::clone(&context.quotas),
        metrics: Arc::clone(&context.metrics),
        entropy: Arc::clone(&context.entropy),
        draining: context.draining.clone(),
    })
}

pub(super) fn tables(
    settings: &Settings,
    context: &AppendContext,
    topics: Arc<Topics>,
    schemas: Schemas,
    fetch: Arc<Fetch>,
) -> Arc<Tables> {
    Arc::new(Tables {
        files: TableFiles::new(Arc::clone(&context.object_store)),
        client: Arc::clone(&context.client),
        topics,
        schemas,
        fetch,
        metrics: Arc::clone(&context.metrics),
        entropy: Arc::clone(&context.entropy),
        bugs: settings.deliberate_bugs,
        store_location: carnax_object_store::location(&settings.object_store),
        turns: Turns::new(Arc::clone(&context.clock)),
    })
}
