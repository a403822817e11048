//! Tables. Each request for a job scans the state, and the whole log counts as archived.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use carnax_core::id::{LogIndex, TableFileId};
use carnax_core::object_key::table_metadata;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer::{self, DueTables};
use carnax_metadata_state::{Command, Reply};
use carnax_platform::rpc::Router;
use carnax_rpc::{
    CommitTable, DropTable, MarkTable, PlanTable, ReportTable, TablePlan, TableTaken, TableVersion,
    TakeTable, TopicRef,
};

use super::{FakeMetadata, Inner, Log, command, handler, query, timed_query};

impl FakeMetadata {
    /// Commits a version with unchanged offsets. Returns the keys of the former and the new metadata file.
    pub fn repeat_table_version(&self, topic: &str) -> [String; 2] {
        let request = PlanTable { topic: TopicRef { name: topic.parse().unwrap(), id: None }, claims: false };
        let plan = {
            let Log { state, time, .. } = &*self.inner.log();
            answer::plan_table(state, &request, *time).unwrap()
        };
        let former = plan.table.version.unwrap();
        let file = carnax_rpc::metadata_file_id(TableFileId::from_parts(plan.log_time, 1), plan.level);
        let version = TableVersion { number: former.number + 1, file };
        let commit = CommitTable {
            incarnation: plan.incarnation,
            table: plan.table.id,
            version,
            oldest_file: plan.log_time,
            offsets: plan.partitions.iter().map(|partition| partition.exported).collect(),
            restart: false,
            complete_at: None,
            schedule: plan.schedule,
            fault: plan.table.fault,
            returns_to: None,
        };
        self.inner.apply(Command::CommitTable(commit)).unwrap();
        [former, version].map(|version| table_metadata(plan.table.id, version.number, version.file))
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(handler(inner, plan_table))
        .unary(timed_query(inner, answer::list_tables))
        .unary(query(inner, answer::find_orphan_tables))
        .unary(command!(inner, CommitTable => TableChanged))
        .unary(command!(inner, DropTable => TableChanged))
        .unary(command!(inner, MarkTable => TableChanged))
        .unary(command!(inner, ReportTable => TableChanged))
        .unary(handler(inner, take_table))
}

fn plan_table(inner: &Inner, request: &PlanTable) -> Result<TablePlan, Problem> {
    inner.check_quorum()?;
    let Log { state, time, .. } = &*inner.log();
    Ok(TablePlan {
        level: inner.reported_level.load(Ordering::SeqCst),
        ..answer::plan_table(state, request, *time)?
    })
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
