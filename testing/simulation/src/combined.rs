//! The clients of a combined seed: any of those of a pipeline and of tables, and further ones on the same topics.
//!
//! ```text
//! transactions ─┬─ entries ×2, kept ──────────────────┬─ readers, tables
//! HTTP writer ──┴─ latest, compacted and/or expiring ─┼─ queue ── HTTP workers, share group ── results, dead letters
//!                                                     └─ guest without `read`, greedy client
//! recreated topic, in the same objects ── readers, table, queue
//! topic with an erased key, in the same objects ── table
//! operator: schedules, an erased key and a deletion on `latest`; checksums, the audit log, copies of the cluster
//! ```

mod cancelled;
mod copies;
mod crowded;
mod eraser;
mod greedy;
mod guest;
mod inspector;
mod merged;
mod once;
mod recreated;
mod redrive;
mod scheduled;
mod user;

use std::sync::Arc;
use std::time::Duration;

use carnax::Client;
use carnax::admin::{AlterSettingsRequest, ConfigValue};
use carnax_object_store::MemoryStore;
use futures::FutureExt;
use futures::future::join_all;
use tokio::time::sleep;

use self::greedy::Greedy;
use self::guest::Guest;
use crate::checker;
use crate::clients::{self, Clients, KEEP_ALL, create_topic, retry};
use crate::history::Recorder;
use crate::hosts::HostResult;
use crate::kafka::transaction::{self, Role};
use crate::kafka::{mirror, share};
use crate::pipeline::{self, tables, worker};
use crate::scenario::combined::{Combined, Limit};
use crate::scenario::pipeline::{COUNTED, DEAD_LETTERS, ENTRIES, Pipeline, RESULTS, TABLE};
use crate::scenario::{FRONTENDS, Scenario};
use crate::world::{SplitMix, now};

/// With the settings of these seeds, retention, key compaction, a rewrite, the backup, a sweep and a search for orphans
/// take less than a minute together. A job may first wait for the lease of a worker that has crashed.
const ERASURE_MAX: Duration = Duration::from_secs(60).saturating_add(carnax_core::limits::JOB_LEASE);
/// A search for orphans lists hundreds of folders, so it starts only if erased values remain after this time.
const ORPHAN_SEARCH_DELAY: Duration = Duration::from_secs(8);
const ORPHAN_SEARCH: [(&str, u64); 2] = [("orphan.age.ms", 3_000), ("orphan.scan.interval.ms", 1_000)];

pub(crate) struct CombinedRun {
    pub(crate) scenario: Scenario,
    pub(crate) pipeline: Pipeline,
    pub(crate) features: Combined,
    /// The objects, without the network and its faults.
    pub(crate) bucket: Arc<MemoryStore>,
    pub(crate) recorder: Recorder,
}

impl CombinedRun {
    /// Sets the cluster up, runs the clients of the features together with `clients`, and reads the results.
    pub(crate) async fn run(self, mut clients: Clients, mut seeds: SplitMix) -> HostResult {
        let Self { scenario, features, recorder, .. } = &self;
        let client = clients::client(&FRONTENDS, seeds.next())?;
        self.create_topics(&client).boxed_local().await;
        for log in [ENTRIES[0], TABLE] {
            recorder.changed("topic.create", format!("topic/{}", log.topic), Duration::ZERO);
        }
        let [queue_seed, guest_seed, greedy_seed] = [(); 3].map(|()| seeds.next());
        let (_, _, guest, greedy) = tokio::try_join!(
            when(features.has_queue(), worker::create_queue(queue_seed, self.pipeline.queue, recorder)),
            when(self.has_input(), pipeline::write_input(&client).map(Ok)),
            when(features.has_tokens, Guest::set_up(&client, features.has_denies, guest_seed, recorder)),
            when(
                features.has_quotas || features.limit.is_some(),
                Greedy::set_up(&client, *features, greedy_seed, recorder)
            ),
        )?;
        when(features.has_scheduled_jobs, scheduled::set_up(&client, queue_seed)).await?;
        recorder.lock().pipeline.set_up = Some(now());
        self.add_clients(&mut clients, &mut seeds);
        if let Some(guest) = guest {
            clients.add(guest.run(scenario.pacing));
        }
        if let Some(greedy) = greedy {
            clients.add(greedy.run());
        }
        if features.has_redrives {
            clients.add(redrive::run(client.clone(), seeds.next(), recorder.clone()));
        }
        if features.has_cancellations {
            clients.add(cancelled::run(client.clone(), seeds.next(), recorder.clone()));
        }
        if features.has_once_keys {
            clients.add(once::run(client.clone(), seeds.next(), recorder.clone()));
        }
        if features.has_mirror {
            clients.add(mirror::run(seeds.next(), recorder.clone()));
        }
        // A restore may lose its records, and a limit may refuse its producer.
        if features.wide_rounds.is_some() && scenario.disks_lost_at.is_none() && features.limit.is_none() {
            clients.add(merged::run(client.clone(), seeds.next()));
        }
        clients.run().await?;
        self.finish(&client, &mut seeds).boxed_local().await
    }

    /// A changelog with retention would lose the count.
    fn has_counter(&self) -> bool {
        self.features.has_transactions && self.pipeline.latest.retention.is_none()
    }

    /// A restore may lose the erasure. Few seeds have one, because it always waits for a search for orphans.
    fn erases_key(&self) -> bool {
        self.features.awaits_erasure
            && self.features.has_recreated_topic
            && self.scenario.disks_lost_at.is_none()
    }

    fn has_input(&self) -> bool {
        self.has_counter() || self.features.limit == Some(Limit::UnfinishedMessages)
    }

    async fn create_topics(&self, client: &Client) {
        let mut request = tables::settings(&self.scenario, self.pipeline);
        if self.features.awaits_erasure {
            request
                .settings
                .extend(settings(&[("erase.delay.ms", 1_000), ("delete.grace.ms", 1_000)]).settings);
        }
        request.settings.extend(settings(self.features.limit.map(Limit::setting).as_slice()).settings);
        if self.features.has_recreated_topic {
            let period = if self.features.has_undo { 3_000 } else { 0 };
            request.settings.extend(settings(&[("topic.undelete.ms", period)]).settings);
        }
        if let Some(wide) = self.features.wide_rounds {
            let merges = [("merge.bytes", wide.merge_bytes), ("merge.slices", wide.merge_slices)];
            request.settings.extend(settings(&merges).settings);
        }
        // The first request waits for the cluster.
        retry(async || client.admin().alter_settings(&request).await).await;
        let logs = async {
            if let Some(rules) = self.scenario.tables {
                return tables::create_topics(client, rules).await;
            }
            let (policy, retention) = (self.pipeline.latest.policy(), self.pipeline.latest.retention_ms());
            let config =
                [("cleanup.policy", policy), ("retention.ms", &retention), ("max.compaction.lag.ms", "1000")];
            tokio::join!(
                create_topic(client, ENTRIES[0].topic, 2, &KEEP_ALL),
                create_topic(client, TABLE.topic, 1, &config)
            );
        };
        let outputs = [RESULTS, DEAD_LETTERS].into_iter().filter(|_| self.features.has_queue());
        let others = outputs.chain(self.has_input().then_some(COUNTED));
        tokio::join!(logs, join_all(others.map(|log| create_topic(client, log.topic, 1, &KEEP_ALL))));
    }

    fn add_clients(&self, clients: &mut Clients, seeds: &mut SplitMix) {
        let Self { scenario, features, recorder, .. } = self;
        let (pacing, timeout) = (scenario.pacing, self.pipeline.transaction_timeout);
        clients.add(pipeline::write(seeds.next(), recorder.clone()));
        clients.add(pipeline::read(seeds.next(), recorder.clone()));
        if features.has_transactions {
            clients.add(transaction::run(Role::Sink, timeout, seeds.next(), pacing, recorder.clone()));
            clients.add(transaction::run_reader(seeds.next(), pacing, recorder.clone()));
        }
        if self.has_counter() {
            clients.add(transaction::run(Role::Counter(0), timeout, seeds.next(), pacing, recorder.clone()));
        }
        if features.has_workers {
            clients.add(worker::run(seeds.next(), recorder.clone()));
            clients.add(worker::run(seeds.next(), recorder.clone()));
        }
        if features.has_share_group {
            clients.add(share::work(seeds.next(), pacing, recorder.clone()));
        }
        if let Some(rules) = scenario.tables {
            clients.add(tables::write(seeds.next(), rules, recorder.clone()));
            clients.add(tables::read(seeds.next(), rules, recorder.clone()));
            clients.add(tables::rebuild(seeds.next(), rules, recorder.clone()));
        }
        if features.has_scheduled_jobs {
            clients.add(scheduled::write(seeds.next(), recorder.clone()));
            clients.add(scheduled::work(seeds.next(), recorder.clone()));
        }
        if features.has_recreated_topic {
            let readers =
                recreated::Readers { has_queue: features.has_queue(), has_table: scenario.tables.is_some() };
            clients.add(recreated::run(seeds.next(), readers, features.has_undo, recorder.clone()));
        }
        if self.erases_key() {
            clients.add(eraser::run(seeds.next(), scenario.tables.is_some(), recorder.clone()));
        }
        if features.crowded.is_some_and(|crowded| crowded.erases_key) {
            clients.add(crowded::erase_key(seeds.next(), recorder.clone()));
        }
        if features.crowded.is_some_and(|crowded| crowded.has_undo) {
            clients.add(crowded::delete_and_undelete(seeds.next(), recorder.clone()));
        }
        if features.has_checkpoints {
            clients.add(inspector::compare_states(seeds.next(), recorder.clone()));
        }
        if features.has_copies {
            clients.add(copies::run(seeds.next(), Arc::clone(&self.bucket), recorder.clone()));
        }
    }

    async fn finish(&self, client: &Client, seeds: &mut SplitMix) -> HostResult {
        let Self { scenario, features, recorder, .. } = self;
        when(features.has_transactions, transaction::catch_up(seeds.next(), scenario.pacing, recorder))
            .await?;
        when(self.has_counter(), transaction::read_offsets(seeds.next(), scenario.pacing, recorder)).await?;
        pipeline::read_stored(client, recorder).await?;
        when(features.has_queue(), pipeline::finish_queue(seeds.next(), client, recorder)).await?;
        if let Some(rules) = scenario.tables {
            tables::load_all(rules, recorder).await?;
        }
        if features.has_audit {
            inspector::read_audit_log(seeds.next(), recorder).await?;
        }
        if self.erases_key() {
            self.await_key_erasure(client, seeds.next()).await;
        }
        if features.awaits_erasure {
            self.await_erasure(client).await;
        }
        Ok(())
    }

    async fn await_key_erasure(&self, client: &Client, seed: u64) {
        let started = now();
        let mut search = Some(settings(&ORPHAN_SEARCH));
        let mut erasure = eraser::progress(client).await;
        while erasure.finished.is_none() && now() < started + 2 * ERASURE_MAX {
            if let Some(request) =
                search.take_if(|_| erasure.waits_for.iter().any(|it| it.contains("orphan")))
            {
                retry(async || client.admin().alter_settings(&request).await).await;
            }
            sleep(Duration::from_millis(500)).await;
            erasure = eraser::progress(client).await;
        }
        eraser::finish(&erasure, seed, &self.recorder).await;
    }

    async fn await_erasure(&self, client: &Client) {
        let started = now();
        let mut search = Some(settings(&ORPHAN_SEARCH));
        while !checker::remains(&self.recorder.lock()).is_empty() && now() < started + ERASURE_MAX {
            if let Some(request) = search.take_if(|_| now() >= started + ORPHAN_SEARCH_DELAY) {
                retry(async || client.admin().alter_settings(&request).await).await;
            }
            sleep(Duration::from_millis(500)).await;
        }
        self.recorder.lock().combined.is_erasure_due = true;
    }
}

/// Runs the step of a feature if the seed has it.
fn when<T, E>(
    is_wanted: bool,
    step: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<Option<T>, E>> {
    let step = Box::pin(step);
    async move { if is_wanted { step.await.map(Some) } else { Ok(None) } }
}

fn settings(values: &[(&str, u64)]) -> AlterSettingsRequest {
    let values =
        values.iter().map(|(name, value)| ((*name).to_owned(), Some(ConfigValue(value.to_string()))));
    AlterSettingsRequest { settings: values.collect() }
}
