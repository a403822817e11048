//! Sessions and segment commits: numbers, expiry, stale segments, and the decision about each unit.

use std::sync::Arc;

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{CommitNumber, Incarnation, SegmentId, SessionId};
use carnax_core::limits;
use carnax_core::offset::Offset;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Reply, due};
use carnax_rpc::{
    CommitSegments, FetchFrom, Routing, SegmentCommit, SegmentOutcome, UnitCommit, UnitOutcome,
};

use crate::support::{
    Cluster, INCARNATION, START, code, commit, open_session, refusal, segment, slice, unit,
};

pub(crate) fn units(outcome: &SegmentOutcome) -> &[UnitOutcome] {
    match outcome {
        SegmentOutcome::Decided(units) => units,
        SegmentOutcome::Refused(problem) => panic!("{problem}"),
    }
}

pub(crate) fn base_offset(outcome: &UnitOutcome) -> u64 {
    match outcome {
        UnitOutcome::Accepted { slices, .. } => slices[0].base_offset.0,
        other => panic!("not accepted: {other:?}"),
    }
}

#[test]
fn a_repeated_commit_gets_the_first_reply_and_all_other_numbers_are_refused() {
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 1);
    let session = cluster.open_session();
    let first = vec![segment(cluster.segment(1), vec![slice(topic, 0, 0, 10, 3, 5)])];
    assert_eq!(code(cluster.commit(session, 0, first.clone())), ErrorCode::StaleCommitNumber);
    let reply = cluster.commit(session, 1, first.clone()).unwrap();
    assert_eq!(base_offset(&units(&reply.outcomes[0])[0]), 0);
    cluster.now += 1_000;
    let before = cluster.plan("flights", 0, FetchFrom::Earliest).unwrap();
    let repeated = cluster.commit(session, 1, first.clone()).unwrap();
    assert!(Arc::ptr_eq(&repeated, &reply), "the session stores its last reply");
    let after = cluster.plan("flights", 0, FetchFrom::Earliest).unwrap();
    assert_eq!((after.high_watermark, after.slices), (before.high_watermark, before.slices));
    assert_eq!(
        code(cluster.commit(session, 3, first.clone())),
        ErrorCode::StaleCommitNumber,
        "skipped a number"
    );

    // The segment is in the log, so a commit with another number or session cannot be refused without side effects.
    let with_other_number = cluster.commit(session, 2, first.clone()).unwrap();
    let other_session = cluster.open_session();
    let in_other_session = cluster.commit(other_session, 1, first.clone()).unwrap();
    for reply in [with_other_number, in_other_session] {
        let SegmentOutcome::Refused(problem) = &reply.outcomes[0] else { panic!("{reply:?}") };
        assert_eq!(problem.code, ErrorCode::OutcomeUnknown);
    }
    assert_eq!(
        code(cluster.commit(session, 1, first)),
        ErrorCode::StaleCommitNumber,
        "older than the last one"
    );
    let second = vec![segment(cluster.segment(2), vec![slice(topic, 0, 0, 10, 2, 5)])];
    let reply = cluster.commit(session, 3, second).unwrap();
    assert_eq!(base_offset(&units(&reply.outcomes[0])[0]), 3);
}

/// Commits a segment without units.
fn commit_empty(cluster: &mut Cluster, session: SessionId, number: u64) -> Result<(), ErrorCode> {
    let empty = segment(cluster.segment(cluster.index.into()), vec![]);
    cluster.commit(session, number, vec![empty]).map(drop).map_err(|problem| problem.code)
}

#[test]
fn a_session_expires_by_log_time_if_it_is_not_used() {
    let expiry = i64::try_from(limits::SESSION_EXPIRY.as_millis()).unwrap();
    let mut cluster = Cluster::new();
    let idle = cluster.open_session();
    let busy = cluster.open_session();
    assert!(!due(&cluster.state, Timestamp::from_millis(START + expiry - 1)));
    assert!(due(&cluster.state, Timestamp::from_millis(START + expiry)));
    cluster.now += expiry - 1;
    assert_eq!(commit_empty(&mut cluster, busy, 1), Ok(()));
    cluster.now += 1;
    let expired = Err(ErrorCode::SessionExpired);
    assert_eq!(commit_empty(&mut cluster, idle, 1), expired, "no command has removed the session yet");
    assert_eq!(cluster.apply(Command::ExpireSessions), Ok(Reply::SessionsExpired { count: 1 }));
    assert!(!due(&cluster.state, Timestamp::from_millis(cluster.now)));
    assert_eq!(commit_empty(&mut cluster, busy, 2), Ok(()));
    assert_eq!(commit_empty(&mut cluster, SessionId(999), 1), expired);

    cluster.now = START;
    assert_eq!(commit_empty(&mut cluster, idle, 1), expired, "log time never decreases");
    assert_eq!(cluster.state.log_time(), Timestamp::from_millis(START + expiry));
}

#[test]
fn sessions_of_the_same_entry_have_different_ids() {
    let mut cluster = Cluster::new();
    let mut ids = Vec::new();
    for _ in 0..3 {
        for outcome in cluster.apply_all(vec![open_session(), open_session(), open_session()]) {
            let Ok(Reply::SessionOpened(opened)) = outcome else { panic!("{outcome:?}") };
            assert_eq!(opened.incarnation, INCARNATION);
            ids.push(opened.session);
        }
    }
    assert!(ids.is_sorted_by(|a, b| a < b), "{ids:?}");
}

#[test]
fn a_segment_with_a_stale_id_and_all_later_ones_are_refused() {
    let deadline = i64::try_from(limits::COMMIT_DEADLINE.as_millis()).unwrap();
    let ahead_max = i64::try_from(limits::CLOCK_AHEAD_MAX.as_millis()).unwrap();
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 1);
    let session = cluster.open_session();
    let segment_at = |time: i64, random| {
        let id = SegmentId::from_parts(Timestamp::from_millis(START + time), random);
        segment(id, vec![slice(topic, 0, 0, 10, 1, 5)])
    };
    let accepted = |cluster: &mut Cluster, number: u64, times: &[i64]| -> Vec<bool> {
        let ids = u128::from(number) * 10..;
        let segments = times.iter().zip(ids).map(|(time, random)| segment_at(*time, random)).collect();
        let reply = cluster.commit(session, number, segments).unwrap();
        let is_accepted = |outcome: &SegmentOutcome| match outcome {
            SegmentOutcome::Decided(_) => true,
            SegmentOutcome::Refused(problem) => {
                assert_eq!(problem.code, ErrorCode::StaleSegment);
                false
            }
        };
        reply.outcomes.iter().map(is_accepted).collect()
    };
    assert_eq!(
        accepted(&mut cluster, 1, &[-deadline, 0, ahead_max, ahead_max + 1]),
        [true, true, true, false]
    );
    assert_eq!(accepted(&mut cluster, 2, &[-deadline - 1]), [false]);
    assert_eq!(accepted(&mut cluster, 3, &[0, -deadline - 1, 0, 0]), [true, false, false, false]);
    assert_eq!(cluster.plan("flights", 0, FetchFrom::Latest).unwrap().high_watermark, Offset(4));
    let too_large = SegmentCommit { size: limits::SEGMENT_BYTES_MAX + 1, ..segment_at(0, 99) };
    let reply = cluster.commit(session, 4, vec![too_large]).unwrap();
    let SegmentOutcome::Refused(problem) = &reply.outcomes[0] else { panic!("{reply:?}") };
    assert_eq!(problem.code, ErrorCode::TooLarge);
}

#[test]
fn each_unit_is_decided_alone_and_refused_units_take_no_offsets() {
    let mut cluster = Cluster::new();
    let topic = cluster.create("flights", 1, 2);
    let session = cluster.open_session();
    let valid = |start| unit(vec![slice(topic, 0, start, 10, 2, 5)]);
    let routed =
        |partition_count| UnitCommit { routing: vec![Routing { topic, partition_count }], ..valid(20) };
    let one =
        |partition, start, length, records| unit(vec![slice(topic, partition, start, length, records, 5)]);
    let two = |first: (u32, u64), second: (u32, u64)| {
        unit([first, second].map(|(partition, start)| slice(topic, partition, start, 10, 1, 5)).to_vec())
    };
    let cases = [
        (valid(0), None, "valid"),
        (valid(5), Some(ErrorCode::InvalidValue), "overlaps the previous unit"),
        (one(2, 10, 10, 2), Some(ErrorCode::PartitionNotFound), "unknown partition"),
        (two((0, 10), (7, 20)), Some(ErrorCode::PartitionNotFound), "one unknown partition"),
        (two((1, 10), (0, 20)), Some(ErrorCode::InvalidValue), "partitions in the wrong order"),
        (two((0, 10), (0, 20)), Some(ErrorCode::InvalidValue), "repeated partition"),
        (two((0, 10), (1, 15)), Some(ErrorCode::InvalidValue), "overlapping slices"),
        (one(0, 10, 10, 0), Some(ErrorCode::InvalidValue), "no records"),
        (one(0, 10, 0, 1), Some(ErrorCode::InvalidValue), "no bytes"),
        (one(0, 999_999, 2, 1), Some(ErrorCode::InvalidValue), "ends after the object"),
        (one(0, u64::MAX, 2, 1), Some(ErrorCode::InvalidValue), "end overflows"),
        (unit(vec![]), Some(ErrorCode::InvalidValue), "no slices"),
        (routed(1), Some(ErrorCode::StaleRouting), "stale partition count"),
        (valid(10), None, "valid"),
        (routed(2), None, "current partition count"),
        (valid(40), None, "valid"),
    ];
    let all = cases.iter().map(|(unit, ..)| unit.clone()).collect();
    let appended = SegmentCommit { segment: cluster.segment(1), size: 1_000_000, units: all, content: None };
    let reply = cluster.commit(session, 1, vec![appended]).unwrap();
    let mut next = 0;
    for (outcome, (_, expected, description)) in units(&reply.outcomes[0]).iter().zip(&cases) {
        match expected {
            Some(expected) => assert_eq!(refusal(outcome), *expected, "{description}"),
            None => {
                assert_eq!(base_offset(outcome), next, "{description}");
                next += 2;
            }
        }
    }
    // The adjacent bytes 0 to 30 became one slice.
    let plan = cluster.plan("flights", 0, FetchFrom::Earliest).unwrap();
    let slices = plan.slices.iter();
    let slices = slices.map(|s| (s.bytes.start, s.bytes.length, s.base_offset.0, s.end_offset.0));
    assert_eq!(slices.collect::<Vec<_>>(), [(0, 30, 0, 6), (40, 10, 6, 8)]);
}

#[test]
fn segment_commits_of_another_incarnation_and_without_segments_are_refused() {
    let mut cluster = Cluster::new();
    let session = cluster.open_session();
    let of_other_incarnation = CommitSegments {
        incarnation: Incarnation(2),
        session,
        number: CommitNumber(1),
        segments: vec![segment(cluster.segment(9), vec![])],
    };
    let command = Command::CommitSegments(of_other_incarnation);
    assert_eq!(code(cluster.apply(command)), ErrorCode::StaleIncarnation);
    assert_eq!(code(cluster.apply(commit(session, 1, vec![]))), ErrorCode::InvalidValue);
}
