//! Goal: a new job is stored unless a job that can still run holds its key, and only where its queue reads it.

use carnax_core::id::{MessageId, PartitionIndex, TopicPartition};
use carnax_core::name::GroupName;
use carnax_core::offset::Offset;
use carnax_core::problem::Reason;
use carnax_metadata_state::{Command, Entry, FeatureLevel, answer};
use carnax_rpc::{
    DeleteQueue, DescribeQueue, FindOnceRecords, OnceKey, PutQueue, QueueReset, SettleAction, UnitCommit,
    UnitExtension, UnitOutcome, redrive_queue, redriven_prefix,
};

use super::{MINUTE, WITH_DEAD_LETTERS, Workers, id, job_unit, letter, name, put, reset};
use crate::support::{Cluster, START, commit, segment, topic_id};
use crate::writer::at;

impl Workers {
    /// The records that a frontend would read.
    fn once_records(&self) -> Vec<MessageId> {
        let request = FindOnceRecords { topic: topic_id(1), digest: OnceKey::new("k", 0).digest };
        let found = answer::find_once_records(&self.writer.cluster.state, &request, self.now()).unwrap();
        found.records.iter().map(|record| MessageId::new(record.range.on, record.range.from)).collect()
    }

    fn enqueue_without(&mut self, lost: &[MessageId]) -> bool {
        self.store(UnitCommit { lost: lost.to_vec(), ..job_unit("k", MINUTE) })
    }

    /// Returns the default topic afterwards.
    fn define(&mut self, topics: &[&str]) -> Option<String> {
        self.apply(Command::PutQueue(put(Some(topics), &[]))).unwrap();
        self.default_topic()
    }

    fn default_topic(&mut self) -> Option<String> {
        self.reload();
        let request = DescribeQueue { queue: name(), with_details: false };
        let queue = answer::describe_queue(&self.writer.cluster.state, &request, self.now()).unwrap();
        queue.default_topic.map(|topic| topic.to_string())
    }
}

#[test]
fn a_lost_record_frees_the_key_unless_its_job_is_running_or_done() {
    type Step = fn(&mut Workers);
    let states: [(Step, bool); 4] = [
        (|_| (), true),
        (|workers| workers.finish(0, SettleAction::Reject), true),
        (|workers| drop(workers.receive(1, 1)), false),
        (|workers| workers.finish(0, SettleAction::Acknowledge), false),
    ];
    for (number, (prepare, is_freed)) in states.into_iter().enumerate() {
        let mut workers = Workers::new(1, &[]);
        assert!(workers.enqueue("k", MINUTE));
        prepare(&mut workers);
        assert_eq!(workers.once_records(), Vec::from_iter(is_freed.then(|| id(0))), "{number}");
        assert_eq!(workers.enqueue_without(&[id(0)]), is_freed, "{number}");
        assert!(!workers.enqueue_without(&[id(0)]), "{number}");
    }
}

#[test]
fn a_key_is_held_while_any_queue_has_a_record_of_its_job() {
    let mut workers = Workers::new(1, &[WITH_DEAD_LETTERS]);
    workers
        .apply(Command::PutQueue(PutQueue { queue: "other".parse().unwrap(), ..put(Some(&["t"]), &[]) }))
        .unwrap();
    assert!(workers.enqueue("k", MINUTE));
    workers.dead_letter(0, true);
    let records = [id(0), MessageId::new(letter(0).on, letter(0).from)];
    assert_eq!(workers.once_records(), records);
    assert!(!workers.enqueue_without(&records[..1]) && !workers.enqueue_without(&records[1..]));
    assert!(workers.enqueue_without(&records));
}

#[test]
fn the_default_topic_changes_only_when_it_is_removed() {
    let mut workers = Workers::new(1, &[]);
    workers.writer.cluster.create("q", 3, 1);
    workers.writer.cluster.create("a", 4, 1);
    let steps: [(&[&str], _); 6] = [
        (&["a", "t"], Some("t")),
        (&["a", "q", "t"], Some("t")),
        (&["a", "q"], Some("q")),
        (&["a", "t"], None),
        (&["a"], Some("a")),
        (&["a", "t"], Some("a")),
    ];
    for (topics, expected) in steps {
        assert_eq!(workers.define(topics).as_deref(), expected, "{topics:?}");
    }
    workers.apply(reset(QueueReset::WithoutTopics(vec!["a".parse().unwrap()]))).unwrap();
    assert_eq!(workers.define(&["a", "t"]).as_deref(), Some("t"));
}

#[test]
fn the_only_topic_is_the_default_even_if_a_kafka_client_has_added_it() {
    let mut workers = Workers::new(1, &[]);
    assert_eq!(workers.define(&[]), None);

    let on = TopicPartition { topic: topic_id(1), partition: PartitionIndex(0) };
    workers.apply(reset(QueueReset::Offsets([(on, Offset::ZERO)].into()))).unwrap();
    assert_eq!(workers.default_topic().as_deref(), Some("t"));
}

#[test]
fn a_unit_is_refused_unless_its_queue_reads_it_even_if_its_key_is_held() {
    let mut workers = Workers::new(1, &[]);
    let job = UnitCommit { queue: Some(name()), ..job_unit("k", MINUTE) };
    assert!(workers.store(job.clone()));
    for change in
        [Command::PutQueue(put(Some(&["dead"]), &[])), Command::DeleteQueue(DeleteQueue { queue: name() })]
    {
        workers.apply(change).unwrap();
        let UnitOutcome::Refused(problem) = workers.commit(job.clone(), UnitExtension::default()) else {
            panic!("stored")
        };
        assert_eq!(problem.reason(), Some(Reason::TopicNotInQueue));
    }
}

#[test]
fn the_name_of_a_progress_queue_is_shortened_only_if_it_must_be() {
    let progress = |name: String| redrive_queue(&name.parse::<GroupName>().unwrap());
    assert_eq!(progress("q".repeat(241)).as_str(), format!("{}.redrive", "q".repeat(241)));
    assert_eq!(progress("q".repeat(242)).as_str(), format!("{}~22b427b00ebd1cad.redrive", "q".repeat(224)));
    let kept = format!("q{}", "🦀".repeat(55));
    assert_eq!(redriven_prefix(&progress(format!("q{}", "🦀".repeat(62)))), Some(kept.as_str()));
}

/// An entry that names a queue and a lost record, and a cluster whose queue has kept its default topic.
pub(crate) fn golden() -> (Entry, Cluster) {
    let mut workers = Workers::of_level(FeatureLevel::V0_6, 1, &[]);
    workers.define(&["dead", "t"]);
    let mut segment = segment(workers.writer.cluster.segment(1), Vec::new());
    segment.units = vec![UnitCommit { lost: vec![id(0)], queue: Some(name()), ..job_unit("k", MINUTE) }];
    let commands = vec![commit(workers.writer.session, 1, vec![segment])];
    assert_eq!(commands[0].level(), FeatureLevel::V0_6);
    (Entry { level: FeatureLevel::V0_6, log_time: at(START), commands }, workers.writer.cluster)
}
