//! Tables. Each request for a job scans the state, and the whole log counts as archived.

use std::sync::Arc;

use carnax_core::id::LogIndex;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer::{self, DueTables};
use carnax_metadata_state::{Command, Reply};
use carnax_platform::rpc::Router;
use carnax_rpc::{CommitTable, DropTable, MarkTable, ReportTable, TableTaken, TakeTable};

use super::{Inner, Log, command, handler, timed_query};

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(timed_query(inner, answer::plan_table))
        .unary(timed_query(inner, answer::list_tables))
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
