//! Limits of transactions, and the memory of their ids.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::{LogIndex, TopicPartition};
use carnax_core::limits;
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, Entry, Reply, answer, due};
use carnax_rpc::{ForgetDead, ListDead, OpenTransactionalProducer};

use super::{Fixture, GROUP, Producer, on, records};
use crate::support::{code, create, reason, snapshot_bytes, topic_id, trim};
use crate::writer::alter_settings;

const HOUR: i64 = 60 * 60 * 1_000;

#[test]
fn settings_limit_timeouts_and_ids() {
    let mut fixture = Fixture::new();
    let open = |fixture: &mut Fixture, millis: i64| {
        let request =
            OpenTransactionalProducer { timeout_millis: millis.unsigned_abs(), ..fixture.opening("a", None) };
        let status = fixture.status(Command::OpenTransactionalProducer(request));
        status.map(drop).map_err(|problem| (problem.code, problem.facts.limit))
    };
    let refused = Err((ErrorCode::InvalidValue, Some(HOUR.unsigned_abs())));
    assert_eq!(
        [0, 1, HOUR, HOUR + 1].map(|millis| open(&mut fixture, millis)),
        [refused, Ok(()), Ok(()), refused]
    );
    let settings = [
        ("kafka.transaction.timeout.max.ms", Some("7200000")),
        ("kafka.transaction.ids.max", Some("2")),
        ("kafka.transaction.id.window.ms", Some("1000")),
    ];
    fixture.cluster.apply(alter_settings(&settings)).unwrap();
    assert_eq!(open(&mut fixture, 2 * HOUR), Ok(()));

    let mut busy = fixture.start("b");
    fixture.produce(&mut busy, 0, 1);
    assert_eq!(reason(fixture.open("c", None).unwrap_err()), Reason::LimitReached);
    fixture.cluster.now += 1_000;
    fixture.start("c");
    assert_eq!(code(fixture.describe("a")), ErrorCode::TransactionNotFound);
    fixture.restart();
    fixture.finish(&busy, true);
}

#[test]
fn a_transaction_at_its_limits_can_be_committed() {
    let mut fixture = Fixture::new();
    fixture.cluster.apply(create("wide", topic_id(2), limits::TOPIC_PARTITIONS_MAX, &[])).unwrap();
    let wide: Vec<TopicPartition> = (0..limits::TOPIC_PARTITIONS_MAX)
        .map(|index| TopicPartition { topic: topic_id(2), ..on(index) })
        .collect();
    let mut producer = fixture.start("a");
    producer.learn(fixture.status(producer.add(&wide[1..], Some(GROUP))).unwrap());
    assert_eq!(code(fixture.status(producer.add(&wide[..2], None))), ErrorCode::TransactionTooLarge);
    assert_eq!(
        code(fixture.send(producer.batch(records(wide[0], 1, 5), true))),
        ErrorCode::TransactionTooLarge
    );

    let mut offsets = producer.offsets(&vec![(0, 1); limits::TRANSACTION_OFFSETS_MAX]);
    offsets.offsets.iter_mut().zip(&wide).for_each(|(staged, on)| staged.on = *on);
    let (all, one_more) =
        (Command::StageOffsets(offsets), Command::StageOffsets(producer.offsets(&[(0, 1)])));
    let full = alter_settings(&[("kafka.producer.partitions.max", Some("0"))]);
    let outcomes = fixture.cluster.apply_all(vec![all.clone(), all, one_more, full]);
    let codes: Vec<_> =
        outcomes.into_iter().map(|outcome| outcome.err().map(|problem| problem.code)).collect();
    assert_eq!(codes, [None, None, Some(ErrorCode::TransactionTooLarge), None]);
    fixture.end(producer.end_v2(true)).unwrap();
    assert_eq!(fixture.group_offsets().0.len(), limits::TRANSACTION_OFFSETS_MAX);
}

#[test]
fn sequences_are_dropped_with_their_epoch_and_an_hour_after_the_last_transaction() {
    let mut fixture = Fixture::new();
    let stored = |fixture: &Fixture| answer::status(&fixture.cluster.state).kafka_partitions;
    let [mut first, mut second, mut long] = ["v1", "v2", "long"].map(|id| fixture.start(id));
    for producer in [&mut first, &mut second, &mut long] {
        fixture.produce(producer, 0, 1);
    }
    fixture.end(second.end_v2(true)).unwrap();
    fixture.finish(&first, true);
    fixture.cluster.now += HOUR - 1;
    fixture.renew_session();
    fixture.restart();
    assert_eq!(stored(&fixture), 2);
    fixture.cluster.now += 1;
    fixture.renew_session();
    assert_eq!(stored(&fixture), 1, "those of the open transaction stay");
    assert_eq!(fixture.produce(&mut first, 0, 1), 3, "the idle producer continues its sequence");
}

/// Uses a new id for one transaction each second, as Flink does for its checkpoints. `TRANSACTIONAL_IDS` sets their number. With `--nocapture`, and alone in
/// its process, the test shows their memory.
#[test]
fn ids_that_are_used_once_are_released() {
    let count: u64 = std::env::var("TRANSACTIONAL_IDS").map_or(1_000, |count| count.parse().unwrap());
    let mut fixture = Fixture::new();
    // Short, so that the ids of segments do not count.
    fixture.cluster.apply(alter_settings(&[("commit.deadline.ms", Some("1000"))])).unwrap();
    // Without the check of the invariants, which visits all ids.
    let apply = |fixture: &mut Fixture, command| {
        fixture.cluster.index += 1;
        let entry = Entry { level: fixture.cluster.level, log_time: fixture.now(), commands: vec![command] };
        fixture.cluster.state.apply(LogIndex(fixture.cluster.index), &entry).remove(0).unwrap()
    };
    let before = resident_bytes();
    for number in 0..count {
        let id = format!("flights-to-kafka-sink-{}-{}", number % 8, number / 8);
        let open = Command::OpenTransactionalProducer(fixture.opening(&id, None));
        let Reply::TransactionalProducerOpened(opened) = apply(&mut fixture, open) else {
            panic!("not opened")
        };
        let mut producer = Producer::new(&id, opened.status);
        let batches = [producer.batch(records(on(0), 1, 5), true)];
        let commit = fixture.commit_request(fixture.segment(&batches), &batches);
        apply(&mut fixture, Command::CommitExtendedSegments(commit));
        producer.number.0 += 1;
        apply(&mut fixture, Command::EndTransaction(producer.end_v1(true)));
        if (number + 1).is_multiple_of(500) || number + 1 == count {
            // Records expire, so that only the ids take memory.
            apply(&mut fixture, trim("t", 0, number + 1));
            let dead =
                answer::list_dead(&fixture.cluster.state, &ListDead { after: None, limit: 500 }).unwrap();
            let objects = dead.objects.iter().map(|object| (object.died_at, object.number)).collect();
            apply(&mut fixture, Command::ForgetDead(ForgetDead { objects, pages: Vec::new() }));
        }
        fixture.cluster.now += 1_000;
    }
    eprintln!("{count} ids: {} bytes of memory", resident_bytes().saturating_sub(before));
    let counts = |fixture: &Fixture| {
        let status = answer::status(&fixture.cluster.state);
        (status.transactional_ids, status.kafka_partitions)
    };
    assert_eq!(counts(&fixture), (count, count.min(3_600)), "sequences are stored for an hour");

    let mut sizes = vec![snapshot_bytes(&fixture.cluster.state).len()];
    for (wait, expected) in [(HOUR, (count, 0)), (7 * 24 * HOUR, (0, 0))] {
        fixture.cluster.now += wait;
        assert!(due(&fixture.cluster.state, fixture.now()));
        fixture.cluster.apply(Command::ExpireSessions).unwrap();
        assert_eq!(counts(&fixture), expected);
        sizes.push(snapshot_bytes(&fixture.cluster.state).len());
    }
    eprintln!("bytes of the snapshot at first, after an hour and after a week: {sizes:?}");
    assert!(sizes[2] < 2_000, "something is left of the ids: {sizes:?}");
}

/// The memory of this process; 0 except on Linux.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse().ok());
    kib.unwrap_or(0_u64) * 1_024
}
