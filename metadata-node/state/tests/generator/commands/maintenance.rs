//! Rewrites, pages, retention, compaction and erasure.

use std::collections::BTreeSet;

use carnax_core::id::{LogIndex, PageId, TopicPartition};
use carnax_core::manifest_page::ManifestPage;
use carnax_core::offset::ByteRange;
use carnax_core::offset::Offset;
use carnax_metadata_state::invariant::{Records, Stored};
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::{
    AfterReport, EraseKeys, ErasureProgress, ErasureTask, FetchFrom, FindDead, FinishCompaction, ForgetDead,
    GivenKeys, JobKind, KeyFindings, ListPages, MergePart, PlanCompaction, PlanFetch, PlanMerge,
    ReplaceByPage, ReplaceSlices, ReplacedPart, ReportErasure, ReportJob, TakeJob, UnitSlice,
};

use crate::draw::Draw;

/// The bytes of each part of a rewrite.
const PART_BYTES: u64 = 10;

pub(crate) fn take_job(draw: &Draw) -> Option<Command> {
    let kind = draw.maybe(90, || draw.one_of(&JobKind::ALL));
    Some(Command::TakeJob(TakeJob { worker: draw.name(&["w", "v"]), kind }))
}

pub(crate) fn report_job(draw: &Draw) -> Option<Command> {
    let (kind, lease) = *draw.clients.jobs.last()?;
    let next = draw.one_of(&[AfterReport::GoOn, AfterReport::LayDown, AfterReport::Finish]);
    let all = carnax_core::object_key::SEGMENT_FOLDERS;
    let folders_done = if kind == JobKind::CollectOrphans { draw.one_of(&[1, all]) } else { 0 };
    Some(Command::ReportJob(ReportJob { kind, lease, folders_done, next }))
}

/// A planned merge or flush, or the rewrite of any adjacent slices, as an erasure or a compaction makes it.
pub(crate) fn replace_slices(draw: &Draw) -> Option<Command> {
    let planned = match draw.within(0..=4) {
        0 => {
            answer::plan_merge(draw.state, &PlanMerge { after: None, lease: None, bytes_max: None }, draw.now)
                .ok()?
                .parts
        }
        1 => answer::plan_flush(draw.state, &BTreeSet::new()).ok()?.parts,
        _ => Vec::new(),
    };
    let mut parts: Vec<_> = planned.iter().map(|part| planned_part(draw, part)).collect();
    if parts.is_empty() {
        let (on, records) = draw.partition()?;
        parts.push(any_part(draw, on, records)?);
    }
    let mut size = 0;
    for part in &mut parts {
        part.bytes.start = size;
        size += PART_BYTES;
    }
    let (incarnation, segment) = (draw.incarnation(), draw.segment());
    Some(Command::ReplaceSlices(ReplaceSlices { incarnation, segment, size, parts }))
}

fn planned_part(draw: &Draw, part: &MergePart) -> ReplacedPart {
    let TopicPartition { topic, partition } = part.on;
    let bytes = ByteRange { start: 0, length: PART_BYTES };
    part.replaced_by(&UnitSlice { topic, partition, bytes, records: 1, max_timestamp: draw.now })
}

fn slices(records: &Records) -> Vec<&Stored> {
    records.stored.iter().filter(|stored| stored.segment.is_some()).collect()
}

fn any_part(draw: &Draw, on: TopicPartition, records: &Records) -> Option<ReplacedPart> {
    let slices = slices(records);
    let first = draw.pick(0..slices.len())?.min(draw.one_of(&[0, 1, usize::MAX]));
    let run = &slices[first..slices.len().min(first + draw.one_of(&[1, 1, 2, 3]))];
    let base = run[0].offsets.start;
    Some(ReplacedPart {
        on,
        base_offset: draw.one_of(&[base, base.max(records.readable.start)]),
        end_offset: run.last()?.offsets.end,
        sources: run.iter().filter_map(|stored| stored.segment).collect(),
        bytes: ByteRange { start: 0, length: PART_BYTES },
        max_timestamp: draw.now,
    })
}

pub(crate) fn replace_by_page(draw: &Draw) -> Option<Command> {
    let (on, records) = draw.partition()?;
    let stored = slices(records);
    let request = PlanFetch {
        topic: draw.topic_of(on),
        partition: on.partition,
        from: FetchFrom::Offset(stored.first()?.offsets.start.max(records.readable.start)),
        max_bytes: 1_000,
        max_slices: 3,
        takes_inline: true,
    };
    let planned = answer::plan_fetch(draw.state, &request).ok()?.slices.into_iter();
    let content =
        ManifestPage::with_holes(on, planned.take_while(|slice| slice.segment.merged.is_some()).collect())
            .ok()?;
    let (listed, object) = (content.slices(), content.encode());
    let (page, size) = (PageId::from_bytes(draw.segment().to_bytes()), object.len() as u64);
    draw.uploaded.borrow_mut().push((page, object.into()));
    Some(Command::ReplaceByPage(ReplaceByPage {
        incarnation: draw.incarnation(),
        page,
        size,
        on,
        base_offset: listed.first()?.base_offset,
        end_offset: listed.last()?.end_offset,
        sources: stored.iter().take(listed.len()).filter_map(|stored| stored.segment).collect(),
    }))
}

pub(crate) fn page_in(draw: &Draw) -> Option<Command> {
    let pages = answer::list_pages(draw.state, &ListPages { after: None, limit: 100 }).ok()?.pages;
    let page = draw.pick(pages)?.page.key.page;
    Some(Command::PageIn { page, content: draw.clients.pages.get(&page)?.clone() })
}

pub(crate) fn retain(draw: &Draw) -> Option<Command> {
    let partitions = match draw.chance(80) {
        true => answer::due_retention(draw.state, draw.now, 10),
        false => draw.ledger.partitions.keys().copied().collect(),
    };
    (!partitions.is_empty()).then_some(Command::Retain { partitions })
}

pub(crate) fn forget_dead(draw: &Draw) -> Option<Command> {
    let dead = answer::find_dead(draw.state, &FindDead { limit: 10 }, draw.now, draw.state.applied()).ok()?;
    let objects: Vec<_> = dead.objects.iter().map(|object| (object.died_at, object.number)).collect();
    let pages: Vec<_> = dead.pages.iter().map(|page| (page.died_at, page.key.page)).collect();
    (objects.len() + pages.len() > 0).then_some(Command::ForgetDead(ForgetDead { objects, pages }))
}

pub(crate) fn finish_compaction(draw: &Draw) -> Option<Command> {
    let plan = answer::plan_compaction(draw.state, &PlanCompaction::default(), draw.now).ok()?;
    let round = plan.round?;
    Some(Command::FinishCompaction(FinishCompaction {
        incarnation: plan.incarnation,
        on: round.on,
        follows: round.follows,
        clean_until: round.until,
        tombstones_until: round.tombstones_until,
        tombstones_left: draw.chance(50),
    }))
}

pub(crate) fn erase_keys(draw: &Draw) -> Option<Command> {
    let (topic, salt, dry_run) = (draw.topic()?, draw.within(0..=2).into(), draw.chance(20));
    let given = draw.maybe(30, || GivenKeys { positions: [1, 0].into(), need_decoding: true });
    let given = given.filter(|_| draw.state.feature_level() >= Some(FeatureLevel::V0_5));
    Some(Command::EraseKeys(EraseKeys { topic, salt, digests: [1, 2].into(), dry_run, given }))
}

pub(crate) fn report_erasure(draw: &Draw) -> Option<Command> {
    let plan = answer::plan_erasure(draw.state, draw.now)?;
    let reason = "unreadable".to_owned();
    let progress = match plan.task {
        _ if draw.chance(5) => ErasureProgress::Failed { reason },
        ErasureTask::Table { .. } => ErasureProgress::Rows { rows: 1, cursor: draw.maybe(30, String::new) },
        ErasureTask::Log { part, end, .. } => {
            let (partition, until) = (part.on.partition, part.slices.last()?.slice.end_offset.min(end));
            match draw.within(0..=9) {
                0 => ErasureProgress::Damaged { segment: part.slices[0].segment, reason },
                1 | 2 => ErasureProgress::Found { partition, until, records: 1 },
                _ => ErasureProgress::Searched { partition, until },
            }
        }
    };
    let (incarnation, id, step) = (plan.incarnation, plan.id, plan.step);
    let findings = plan.request.given.filter(|_| draw.chance(95)).map(|_| KeyFindings {
        found: [(1, 1)].into(),
        undecodable: draw.chance(10).into(),
        reason: Some("unknown schema".to_owned()),
        offsets: Vec::from_iter(draw.maybe(30, || (Offset::ZERO, Offset(draw.within(0..=20))))),
    });
    Some(Command::ReportErasure(ReportErasure { incarnation, id, step, progress, findings }))
}

pub(crate) fn advance_erasure(draw: &Draw) -> Option<Command> {
    let (id, from) = draw.pick(answer::erasures_to_advance(
        draw.state,
        draw.now,
        LogIndex(u64::MAX),
        &answer::ObjectTopics::new(),
    ))?;
    Some(Command::AdvanceErasure { id, from })
}
