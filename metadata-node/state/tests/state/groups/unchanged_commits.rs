//! Which offset commits need no log entry. Those of transactions and mirrors are tested with these features.

use carnax_core::name::MemberId;
use carnax_core::time::Timestamp;
use carnax_metadata_state::is_commit_unchanged;

use super::*;
use crate::writer::alter_settings;

const MINUTE: i64 = 60_000;
const PERIOD: i64 = 10 * MINUTE;

impl Cluster {
    pub(crate) fn is_unchanged(&self, request: &CommitOffsets) -> bool {
        is_commit_unchanged(&self.state, request, Timestamp::from_millis(self.now))
    }
}

/// A cluster at the start of a period, whose only member has just made the returned commit.
fn committed() -> (Cluster, CommitOffsets) {
    let mut cluster = Cluster::new();
    cluster.now += PERIOD - cluster.now % PERIOD;
    let topic = cluster.create("flights", 1, 3);
    cluster.append(topic, 0, 10);
    cluster.join(join("a", &["flights"], &[])).unwrap();

    let offsets = vec![offset_commit(on(topic, 0), 5), offset_commit(on(topic, 1), 0)];
    let request = commit_request(Some(("a", 1)), offsets);
    assert!(!cluster.is_unchanged(&request));
    cluster.commit_offsets(request.clone()).unwrap();
    (cluster, request)
}

fn with_first(request: &CommitOffsets, change: impl FnOnce(&mut OffsetCommit)) -> CommitOffsets {
    let mut request = request.clone();
    change(&mut request.offsets[0]);
    request
}

#[test]
fn a_commit_is_unchanged_exactly_if_it_is_accepted_and_stores_nothing() {
    let (cluster, same) = committed();
    let member = |id: &str, epoch: u32| Some((id.parse::<MemberId>().unwrap(), epoch));
    let cases = [
        (true, same.clone()),
        (true, CommitOffsets { offsets: same.offsets[1..].to_vec(), past_end: true, ..same.clone() }),
        (true, with_first(&same, |first| first.from = CommittedNow::Offset(Offset(5)))),
        (false, with_first(&same, |first| first.from = CommittedNow::Offset(Offset(4)))),
        (false, with_first(&same, |first| first.from = CommittedNow::Nothing)),
        (false, with_first(&same, |first| first.offset = Some(Offset(4)))),
        (false, with_first(&same, |first| first.offset = None)),
        (false, with_first(&same, |first| first.metadata = "new".to_owned())),
        (false, with_first(&same, |first| *first = offset_commit(on(topic_id(1), 2), 0))),
        (false, with_first(&same, |first| *first = same.offsets[1].clone())),
        (false, CommitOffsets { offsets: Vec::new(), ..same.clone() }),
        (false, CommitOffsets { number: Some(1), ..same.clone() }),
        (false, CommitOffsets { member: member("a", 2), ..same.clone() }),
        (false, CommitOffsets { member: member("b", 1), ..same.clone() }),
        (false, CommitOffsets { member: None, ..same.clone() }),
        (false, CommitOffsets { only_if_empty: true, ..same.clone() }),
    ];

    let copy = || Cluster { state: cluster.state.clone(), ..cluster };
    let mut without = copy();
    without.apply_all(Vec::new());
    for (is_unchanged, request) in cases {
        assert_eq!(cluster.is_unchanged(&request), is_unchanged, "{request:?}");

        let mut with = copy();
        let is_accepted = with.commit_offsets(request.clone()) == Ok(false);
        let is_same = snapshot_bytes(&with.state) == snapshot_bytes(&without.state);
        assert_eq!(is_accepted && is_same, is_unchanged, "{request:?}");
    }
}

#[test]
fn a_repeated_commit_goes_to_the_log_if_it_would_now_be_refused() {
    let (mut cluster, request) = committed();
    cluster.leave("a", None).unwrap();
    assert!(!cluster.is_unchanged(&request));

    let without_member = CommitOffsets { member: None, ..request };
    assert!(cluster.is_unchanged(&without_member));
    cluster.delete("flights").unwrap();
    assert!(!cluster.is_unchanged(&without_member));
}

#[test]
fn each_offset_is_renewed_in_each_period_and_after_a_hundredth_of_its_retention() {
    let (mut cluster, request) = committed();
    cluster.now += PERIOD - 1;
    assert!(cluster.is_unchanged(&request));
    cluster.now += 1;
    assert!(!cluster.is_unchanged(&request));

    let partial = CommitOffsets { offsets: request.offsets[1..].to_vec(), ..request.clone() };
    cluster.commit_offsets(partial.clone()).unwrap();
    assert!(cluster.is_unchanged(&partial) && !cluster.is_unchanged(&request));

    let retention = (100 * MINUTE).to_string();
    cluster.apply(alter_settings(&[("group.offsets.retention.ms", Some(retention.as_str()))])).unwrap();
    cluster.now += MINUTE - 1;
    assert!(cluster.is_unchanged(&partial));
    cluster.now += 1;
    assert!(!cluster.is_unchanged(&partial));
}
