//! Retention and searches by time for records with unset or old timestamps.

use carnax_core::id::{PageId, PartitionIndex, SegmentNumber, TopicPartition};
use carnax_core::manifest_page::ManifestPage;
use carnax_core::offset::{ByteRange, Offset};
use carnax_core::topic::TIMESTAMP_AFTER_MAX;
use carnax_metadata_state::{Command, FeatureLevel, Reply, answer};
use carnax_rpc::{
    AlterTopic, FetchFrom, ListManifests, PlannedSlice, ReplaceByPage, ReplaceSlices, ReplacedPart,
};

use crate::support::{Cluster, INCARNATION, START, create, slice, topic_id, topic_ref, unit};
use crate::writer::{Writer, at};

pub(crate) const MINUTE: i64 = 60_000;
pub(crate) const DAY: i64 = 24 * 60 * MINUTE;
pub(crate) const UNSET: i64 = -1;

pub(crate) fn alter(topic: &str, name: &str, value: Option<&str>) -> Command {
    let config = [(name.to_owned(), value.map(str::to_owned))].into();
    Command::AlterTopic(AlterTopic { topic: topic_ref(topic), partitions: None, config })
}

/// The only partition of the topic `t`.
pub(crate) struct Log {
    pub(crate) writer: Writer,
}

impl Log {
    pub(crate) fn new(level: u32, config: &[(&str, &str)]) -> Self {
        let mut cluster = Cluster::of_level(FeatureLevel(level));
        cluster.apply(create("t", topic_id(1), 1, config)).unwrap();
        let session = cluster.open_session();
        Self { writer: Writer { cluster, session, number: 0 } }
    }

    pub(crate) fn on() -> TopicPartition {
        TopicPartition { topic: topic_id(1), partition: PartitionIndex(0) }
    }

    /// Appends one slice with one record for each timestamp.
    pub(crate) fn append(&mut self, timestamps: &[i64]) {
        for timestamp in timestamps {
            self.writer.accepted(unit(vec![slice(topic_id(1), 0, 0, 100, 1, *timestamp)]));
        }
    }

    /// The slices in the state from an offset on, with the numbers of their segments.
    pub(crate) fn slices(&self, from: u64) -> (Vec<PlannedSlice>, Vec<SegmentNumber>) {
        let cluster = &self.writer.cluster;
        let slices = cluster.plan("t", 0, FetchFrom::Offset(Offset(from))).unwrap().slices;
        let request = ListManifests { from: SegmentNumber(0), rows: 1_000, slices: false };
        let manifests = answer::list_manifests(&cluster.state, &request).unwrap().manifests;
        let number =
            |slice: &PlannedSlice| manifests.iter().find(|known| known.key == slice.segment).unwrap().number;
        let numbers = slices.iter().map(number).collect();
        (slices, numbers)
    }

    /// Replaces the slices from an offset on by one, for which the worker reports a largest timestamp.
    pub(crate) fn merge(&mut self, from: u64, reported: i64) {
        let (slices, sources) = self.slices(from);
        let part = ReplacedPart {
            on: Self::on(),
            base_offset: Offset(from),
            end_offset: slices.last().unwrap().end_offset,
            sources,
            bytes: ByteRange { start: 8, length: 100 * slices.len() as u64 },
            max_timestamp: at(reported),
        };
        let cluster = &mut self.writer.cluster;
        let segment = cluster.segment(cluster.index.into());
        let request = ReplaceSlices { incarnation: INCARNATION, segment, size: 100_000, parts: vec![part] };
        match cluster.apply(Command::ReplaceSlices(request)) {
            Ok(Reply::SlicesReplaced(reply)) => assert_eq!(reply.replaced, [true]),
            other => panic!("{other:?}"),
        }
    }

    /// Moves the merged slices from an offset on into a page.
    pub(crate) fn page_out(&mut self, from: u64) -> (PageId, ManifestPage) {
        let (slices, sources) = self.slices(from);
        let end_offset = slices.last().unwrap().end_offset;
        let content = ManifestPage::new(Self::on(), slices).unwrap();
        let cluster = &mut self.writer.cluster;
        let page = PageId::from_bytes(cluster.segment(cluster.index.into()).to_bytes());
        let request = ReplaceByPage {
            incarnation: INCARNATION,
            page,
            size: content.encode().len() as u64,
            on: Self::on(),
            base_offset: Offset(from),
            end_offset,
            sources,
        };
        match cluster.apply(Command::ReplaceByPage(request)) {
            Ok(Reply::PageReplaced(reply)) => assert!(reply.replaced),
            other => panic!("{other:?}"),
        }
        (page, content)
    }

    /// Applies retention some time after the start of the test; returns the log start.
    pub(crate) fn start_after(&mut self, millis: i64) -> u64 {
        let cluster = &mut self.writer.cluster;
        cluster.now = START + millis;
        let partitions = answer::due_retention(&cluster.state, at(cluster.now), 10);
        cluster.apply(Command::Retain { partitions }).unwrap();
        cluster.plan("t", 0, FetchFrom::Earliest).unwrap().log_start.0
    }

    fn search(&self, timestamp: i64) -> u64 {
        self.writer.cluster.plan("t", 0, FetchFrom::Timestamp(at(timestamp))).unwrap().start.0
    }
}

#[test]
fn a_topic_without_a_cleanup_policy_keeps_its_records() {
    for (policy, start) in [("", 0), ("delete", 1)] {
        let mut log = Log::new(14, &[("cleanup.policy", policy), ("retention.ms", "1000")]);
        log.append(&[START]);
        assert_eq!(log.start_after(DAY), start, "{policy:?}");
    }
}

#[test]
fn slices_with_an_unset_timestamp_do_not_expire_with_an_old_one_that_they_are_merged_with() {
    for (level, start) in [(11, 3), (12, 0)] {
        let mut log = Log::new(level, &[]);
        log.append(&[UNSET, START - 8 * DAY, UNSET]);
        log.writer.wait(MINUTE);
        log.merge(0, START - 8 * DAY);
        assert_eq!(log.start_after(7 * DAY), start, "level {level}");
        assert_eq!(log.start_after(7 * DAY + 1), 3, "level {level}");
    }
}

#[test]
fn the_timestamp_that_a_worker_finds_in_headers_does_not_shorten_retention() {
    let mut log = Log::new(12, &[]);
    log.append(&[UNSET, START - 8 * DAY]);
    log.merge(0, START - 8 * DAY);
    log.merge(0, START - 8 * DAY);
    log.page_out(0);
    assert_eq!(log.start_after(7 * DAY), 0);
    assert_eq!(log.start_after(7 * DAY + 1), 2);
}

#[test]
fn a_search_by_time_starts_at_a_slice_with_an_unset_timestamp_that_was_appended_since() {
    for level in [11, 12] {
        let mut log = Log::new(level, &[]);
        // More slices than one node of the tree has.
        for minute in 0..100 {
            log.append(&[if minute % 2 == 0 { START + minute * MINUTE } else { UNSET }]);
            log.writer.wait(MINUTE);
        }
        for minute in 0..=100_u32 {
            assert_eq!(log.search(START + i64::from(minute) * MINUTE), u64::from(minute), "level {level}");
        }
    }
}

#[test]
fn a_record_stays_for_the_retention_after_its_append_whatever_its_timestamp() {
    for timestamp in [0, START - 30 * DAY, START - DAY, START, START + 400 * DAY, UNSET] {
        for is_paged in [false, true] {
            let mut log = Log::new(17, &[]);
            log.append(&[timestamp]);
            if is_paged {
                log.merge(0, timestamp);
                log.page_out(0);
            }
            assert_eq!(log.start_after(7 * DAY), 0, "timestamp {timestamp}");
            assert_eq!(log.start_after(7 * DAY + 1), 1, "timestamp {timestamp}");
        }
    }
}

#[test]
fn below_level_17_records_with_old_timestamps_stay_for_five_minutes_at_most() {
    for (retention, kept) in [("604800000", 5 * MINUTE), ("60000", MINUTE), ("0", 0)] {
        for is_paged in [false, true] {
            let mut log = Log::new(12, &[("retention.ms", retention)]);
            log.append(&[START / 1_000]);
            if is_paged {
                log.merge(0, START / 1_000);
                log.page_out(0);
            }
            assert_eq!(log.start_after(kept), 0, "retention.ms={retention}");
            assert_eq!(log.start_after(kept + 1), 1, "retention.ms={retention}");
        }
    }
    let mut released = Log::new(11, &[]);
    released.append(&[START / 1_000]);
    assert_eq!(released.start_after(0), 1);

    let mut by_size = Log::new(12, &[("retention.bytes", "100")]);
    by_size.append(&[START, START]);
    assert_eq!(by_size.start_after(0), 1, "a limit of the size applies at once");
}

#[test]
fn rewrites_and_pages_keep_the_append_time_from_level_14_on() {
    for (level, start) in [(13, 0), (14, 1)] {
        for is_paged in [false, true] {
            let mut log = Log::new(level, &[("retention.ms", "60000")]);
            log.append(&[START]);
            for _ in 0..3 {
                log.writer.wait(6_500);
                log.merge(0, START);
            }
            let (page, content) = log.page_out(0);
            if !is_paged {
                log.writer.cluster.apply(Command::PageIn { page, content: content.encode().into() }).unwrap();
            }
            log.writer.cluster.restart_without("t");
            assert_eq!(log.start_after(MINUTE), 0, "level {level}");
            assert_eq!(log.start_after(MINUTE + 1), start, "level {level}");
        }
    }
}

#[test]
fn resetting_the_limit_of_future_timestamps_restores_its_default() {
    for (level, limit) in [(11, None), (12, Some("3600000"))] {
        let mut log = Log::new(level, &[(TIMESTAMP_AFTER_MAX, "5")]);
        match log.writer.cluster.apply(alter("t", TIMESTAMP_AFTER_MAX, None)) {
            Ok(Reply::TopicAltered(topic)) => {
                assert_eq!(topic.config.get(TIMESTAMP_AFTER_MAX).map(String::as_str), limit);
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn records_that_may_have_a_late_time_stay_longer_and_later_ones_do_not() {
    let mut log = Log::new(FeatureLevel::CURRENT.0, &[("retention.ms", "60000")]);
    let late_until = |log: &mut Log, millis: i64| {
        log.writer.alter_settings(&[("delete.late.until.ms", Some(&millis.to_string()))]).unwrap();
    };
    late_until(&mut log, i64::MAX);
    log.append(&[START]);
    assert_eq!(log.start_after(16 * MINUTE), 0);
    assert_eq!(log.start_after(16 * MINUTE + 1), 1);

    // Log time steps forward by ten minutes just after an append.
    log.writer.renew_session();
    log.append(&[START]);
    log.writer.wait(10 * MINUTE);
    late_until(&mut log, START + 26 * MINUTE + 1);
    assert_eq!(log.start_after(27 * MINUTE), 1);

    log.writer.renew_session();
    log.append(&[START]);
    assert_eq!(log.start_after(28 * MINUTE), 2);
    assert_eq!(log.start_after(28 * MINUTE + 1), 3);
}
