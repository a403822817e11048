//! Tables and the schema registry.

use std::sync::Arc;

use carnax_core::id::TableFileId;
use carnax_core::name::SubjectName;
use carnax_core::offset::Offset;
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::{
    CommitTable, CompatibilityLevel, ConfigureSubject, DeleteSchemas, DescribeSubject, DropTable, MarkTable,
    PlanTable, RegisterSchema, ReportTable, SchemaFormat, SchemaGuid, SchemaReference, StoredSchema,
    SubjectConfig, SubjectDescription, SubjectVersion, TableFault, TableJob, TablePlan, TableProgress,
    TableSchedule, TableVersion, TopicRef,
};

use crate::draw::Draw;
use crate::released_proposer::metadata_file_id;

fn plan(draw: &Draw) -> Option<TablePlan> {
    answer::plan_table(draw.state, &PlanTable { topic: draw.topic()?, claims: false }, draw.now).ok()
}

fn job(draw: &Draw, worker: &str) -> Option<TableJob> {
    answer::DueTables::find(draw.state, draw.now, draw.state.applied()).next_job(draw.state, worker, draw.now)
}

pub(crate) fn commit(draw: &Draw) -> Option<Command> {
    let (plan, restart) = (plan(draw)?, draw.chance(10));
    let offsets = plan.partitions.iter().map(|partition| {
        let first = if restart { partition.log_start } else { partition.exported };
        draw.one_of(&[partition.stable, Offset(draw.within(first.0..=partition.stable.0))])
    });
    let number = plan.table.version.map_or(1, |version| version.number + 1);
    let (needs_merge, needs_compaction) = (draw.chance(10), draw.chance(10));
    let faults = [TableFault::Skipped, TableFault::Uncertain, TableFault::Stopped];
    let file = TableFileId::from_bytes(draw.segment().to_bytes());
    let level = FeatureLevel(plan.level);
    let file = metadata_file_id(file, level);
    Some(Command::CommitTable(CommitTable {
        incarnation: plan.incarnation,
        table: plan.table.id,
        version: TableVersion { number, file },
        oldest_file: draw.now,
        offsets: offsets.collect(),
        restart,
        complete_at: draw.maybe(50, || draw.now),
        schedule: TableSchedule { needs_merge, needs_compaction, ..TableSchedule::default() },
        fault: draw.maybe(20, || draw.one_of(&faults)).filter(|_| level >= FeatureLevel::V0_5),
        returns_to: draw.maybe(50, || draw.now).filter(|_| restart && level >= FeatureLevel::V0_6),
    }))
}

pub(crate) fn drop(draw: &Draw) -> Option<Command> {
    Some(Command::DropTable(DropTable { topic: TopicRef { name: plan(draw)?.table.topic, id: None } }))
}

pub(crate) fn lease(draw: &Draw) -> Option<Command> {
    let worker: String = draw.name(&["w", "v"]);
    let job = job(draw, &worker)?;
    Some(Command::LeaseTable { table: job.table, worker, exports: job.export.is_some() })
}

pub(crate) fn report(draw: &Draw) -> Option<Command> {
    let (table, worker) = draw.clients.tables.last()?.clone();
    let progress = draw.one_of(&[TableProgress::Working, TableProgress::Released, TableProgress::Failed]);
    Some(Command::ReportTable(ReportTable { table, worker, progress }))
}

pub(crate) fn mark(draw: &Draw) -> Option<Command> {
    let job = job(draw, "w")?;
    Some(Command::MarkTable(MarkTable {
        incarnation: job.incarnation,
        table: job.table,
        swept: job.sweep?.mark,
        is_damaged: draw.level >= FeatureLevel::V0_7 && draw.chance(20),
    }))
}

fn subject(draw: &Draw) -> Option<(SubjectName, SubjectDescription)> {
    let name: SubjectName = draw.name(&["a-value", "b-value"]);
    let request = DescribeSubject { subject: Some(name.clone()) };
    Some((name, answer::describe_subject(draw.state, &request)))
}

fn reference(draw: &Draw) -> Option<SchemaReference> {
    let (subject, known) = subject(draw)?;
    let version = draw.pick(known.versions)?;
    let to = SubjectVersion { subject, version: version.version };
    Some(SchemaReference { name: "other".to_owned(), to, id: version.id })
}

pub(crate) fn register_schema(draw: &Draw) -> Option<Command> {
    let (subject, known) = subject(draw)?;
    let references = Vec::from_iter(reference(draw).filter(|_| draw.chance(30)));
    let guid = SchemaGuid(if references.is_empty() { draw.within(1..=3) } else { draw.number() }.into());
    let schema =
        Arc::new(StoredSchema { guid, format: SchemaFormat::Json, text: "{}".to_owned(), references });
    let id = draw.maybe(10, || carnax_core::id::SchemaId(draw.small(1..=5)));
    let (revision, version) = (known.revision, draw.maybe(10, || draw.small(1..=5)));
    Some(Command::RegisterSchema(RegisterSchema {
        subject,
        revision,
        schema,
        id,
        version,
        token: draw.token(),
    }))
}

pub(crate) fn delete_schemas(draw: &Draw) -> Option<Command> {
    let (subject, known) = subject(draw)?;
    let versions =
        draw.some_of(60, known.versions.iter().map(|version| version.version)).into_iter().collect();
    let (revision, permanent) = (known.revision, draw.chance(50));
    Some(Command::DeleteSchemas(DeleteSchemas { subject, revision, versions, permanent }))
}

pub(crate) fn configure_subject(draw: &Draw) -> Option<Command> {
    let subject = subject(draw).map(|(name, _)| name).filter(|_| draw.chance(80));
    let revision =
        answer::describe_subject(draw.state, &DescribeSubject { subject: subject.clone() }).revision;
    let compatibility = draw.maybe(60, || CompatibilityLevel::Full);
    let config = SubjectConfig { compatibility, ..SubjectConfig::default() };
    Some(Command::ConfigureSubject(ConfigureSubject { subject, revision, config, token: draw.token() }))
}
