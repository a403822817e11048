//! Tables. Each request for a job scans the state, and the whole log counts as archived.

use std::sync::Arc;
use std::time::Duration;

use carnax_core::id::{LogIndex, TableFileId, TableId, TopicId};
use carnax_core::object_key::table_metadata;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer::{self, DueTables};
use carnax_metadata_state::{Command, Reply};
use carnax_platform::rpc::Router;
use carnax_rpc::{
    CommitTable, DropTable, MarkTable, PlanTable, ReportTable, TablePartition, TablePlan, TableTaken,
    TableVersion, TakeTable, TopicRef,
};
use serde_json::{Value, json};

use super::{FakeMetadata, Inner, Log, command, handler, query, timed_query};

impl FakeMetadata {
    /// Creates a topic with two partitions whose table has this id. The log time advances to the time of the id.
    pub fn create_table(&self, topic: &str, table: TableId, config: &Value) {
        // The id of a table follows from that of its topic, and from the time and the index of the entry.
        let index = {
            let mut log = self.inner.log();
            log.time = table.time().saturating_sub(Duration::from_millis(1));
            log.applied.0 + 1
        };
        let id = u128::from_be_bytes(table.to_bytes()) ^ (u128::from(index) << 16);
        let id = TopicId::from_bytes(id.to_be_bytes());

        let request = json!({"name": topic, "partitions": 2, "config": config});
        self.inner
            .apply(Command::CreateTopic { id, request: serde_json::from_value(request).unwrap() })
            .unwrap();
        assert_eq!(self.table_plan(topic).table.id, table);
    }

    /// Commits a stored metadata file as the export of all records. The log time advances to the time of its id.
    pub fn commit_export(&self, topic: &str, file: TableFileId) {
        self.advance(file.time().since(self.table_plan(topic).log_time));
        self.commit_table(&self.table_plan(topic), file, |partition| partition.stable);
    }

    /// Commits a version with unchanged offsets. Returns the keys of the former and the new metadata file.
    pub fn repeat_table_version(&self, topic: &str) -> [String; 2] {
        let plan = self.table_plan(topic);
        let file = TableFileId::from_parts(plan.log_time, 1).into_protected();
        let version = self.commit_table(&plan, file, |partition| partition.exported);
        [plan.table.version.unwrap(), version]
            .map(|version| table_metadata(plan.table.id, version.number, version.file))
    }

    fn table_plan(&self, topic: &str) -> TablePlan {
        let request = PlanTable { topic: TopicRef { name: topic.parse().unwrap(), id: None }, claims: false };
        let Log { state, time, .. } = &*self.inner.log();
        answer::plan_table(state, &request, *time).unwrap()
    }

    fn commit_table(
        &self,
        plan: &TablePlan,
        file: TableFileId,
        offset: fn(&TablePartition) -> Offset,
    ) -> TableVersion {
        let version = TableVersion { number: plan.table.version.map_or(1, |former| former.number + 1), file };
        let commit = CommitTable {
            incarnation: plan.incarnation,
            table: plan.table.id,
            version,
            oldest_file: file.time(),
            offsets: plan.partitions.iter().map(offset).collect(),
            restart: false,
            complete_at: None,
            schedule: plan.schedule,
            fault: plan.table.fault,
            returns_to: None,
        };
        self.inner.apply(Command::CommitTable(commit)).unwrap();
        version
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(timed_query(inner, answer::plan_table))
        .unary(timed_query(inner, answer::list_tables))
        .unary(query(inner, answer::find_orphan_tables))
        .unary(command!(inner, CommitTable => TableChanged))
        .unary(command!(inner, DropTable => TableChanged))
        .unary(command!(inner, MarkTable => TableChanged))
        .unary(command!(inner, ReportTable => TableChanged))
        .unary(handler(inner, take_table))
}

fn take_table(inner: &Inner, TakeTable { worker }: &TakeTable) -> Result<TableTaken, Problem> {
    inner.check_quorum()?;
    let job = {
        let Log { state, time, .. } = &*inner.log();
        DueTables::find(state, *time, LogIndex(u64::MAX)).next_job(state, worker, *time)
    };
    let Some(job) = job else { return Ok(TableTaken { job: None, ask_again_ms: u64::from(u32::MAX) }) };
    let lease =
        Command::LeaseTable { table: job.table, worker: worker.clone(), exports: job.export.is_some() };
    let is_leased = matches!(inner.apply(lease)?, Reply::TableLeased(true));
    Ok(TableTaken { job: is_leased.then_some(job), ask_again_ms: 0 })
}
