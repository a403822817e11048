//! Usage: every report counts once, sums per topic and token, months, and reporters that expire.

use carnax_core::access::{Grant, TokenId};
use carnax_core::error_code::ErrorCode;
use carnax_core::id::TopicId;
use carnax_core::limits;
use carnax_core::time::Timestamp;
use carnax_core::usage::{Prices, StoreRequests, Traffic};
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer, invariant};
use carnax_rpc::{DescribeUsage, ReportUsage, RevokeToken, UsageDescription, UsageMonth, UsageReported};

use crate::support::{Cluster, START, code, delete, read_snapshot, snapshot_bytes};
use crate::tokens::{request, token};

/// Milliseconds in the longest month.
const MONTH: i64 = 31 * 24 * 60 * 60 * 1_000;

fn traffic(size: u64) -> Traffic {
    Traffic { records_in: size, bytes_in: size * 10, records_out: size * 2, bytes_out: size * 20 }
}

fn puts(put: u64) -> StoreRequests {
    StoreRequests { put, get: 1, head: 2, list: 3, delete: 4 }
}

fn report(reporter: u128, number: u64, topics: &[(TopicId, u64)]) -> ReportUsage {
    let topics = topics.iter().map(|(topic, size)| (*topic, traffic(*size))).collect();
    ReportUsage { reporter, number, requests: puts(5), topics, tokens: Vec::new() }
}

/// Returns whether the report was counted.
fn send(cluster: &mut Cluster, report: ReportUsage) -> bool {
    match cluster.apply(Command::ReportUsage(report)) {
        Ok(Reply::UsageReported(UsageReported { counted })) => counted,
        other => panic!("{other:?}"),
    }
}

fn describe(cluster: &Cluster, month: UsageMonth) -> UsageDescription {
    let request = DescribeUsage { month, after_topic: None, after_token: None, limit: 1_000 };
    answer::describe_usage(&cluster.state, &request, Timestamp::EPOCH).unwrap()
}

#[test]
fn a_repeated_report_counts_once() {
    let mut cluster = Cluster::new();
    let a = cluster.create("a", 1, 1);
    let b = cluster.create("b", 2, 1);
    assert!(send(&mut cluster, report(1, 1, &[(a, 3), (b, 1)])));
    assert!(!send(&mut cluster, report(1, 1, &[(a, 3), (b, 1)])), "repeated");
    assert!(send(&mut cluster, report(2, 1, &[(a, 2)])), "another reporter");
    assert!(send(&mut cluster, report(1, 2, &[(b, 4)])));
    assert!(!send(&mut cluster, report(1, 1, &[(a, 3)])), "repeated late");
    let usage = describe(&cluster, UsageMonth::This);
    let rows: Vec<_> = usage.topics.iter().map(|row| (row.topic_id, row.traffic)).collect();
    assert_eq!(rows, [(a, traffic(5)), (b, traffic(5))]);
    assert_eq!(usage.traffic, traffic(10));
    assert_eq!(usage.requests, StoreRequests { put: 15, get: 3, head: 6, list: 9, delete: 12 });
    assert_eq!((usage.deleted_topics, usage.prices), (Traffic::default(), Prices::default()));
    assert_eq!(usage.month, "2023-11");

    let topics = vec![(a, Traffic::default()); limits::USAGE_REPORT_ROWS_MAX + 1];
    let too_large = ReportUsage { topics, ..report(3, 1, &[]) };
    assert_eq!(code(cluster.apply(Command::ReportUsage(too_large))), ErrorCode::InvalidValue);
    assert!(send(&mut cluster, report(3, 1, &[])), "the refused report did not use the number");
}

#[test]
fn the_usage_of_deleted_topics_and_revoked_tokens_stays_in_the_sums() {
    let mut cluster = Cluster::new();
    let a = cluster.create("a", 1, 1);
    let b = cluster.create("b", 2, 1);
    for id in [1, 2] {
        cluster.apply(Command::CreateToken(request(&token(id), vec![Grant::admin()]))).unwrap();
    }
    let id = |number: u128| -> TokenId { token(number).id().clone() };
    let tokens = vec![(id(1), traffic(1)), (id(2), traffic(3)), (id(9), traffic(1))];
    assert!(send(&mut cluster, ReportUsage { tokens, ..report(1, 1, &[(a, 3), (b, 4)]) }));
    let usage = describe(&cluster, UsageMonth::This);
    assert_eq!(usage.tokens.iter().map(|row| row.traffic).collect::<Vec<_>>(), [traffic(1), traffic(3)]);
    assert_eq!(usage.other_tokens, traffic(3), "without a token, and of an unknown one");

    cluster.apply(delete("a")).unwrap();
    cluster.apply(Command::RevokeToken(RevokeToken { id: id(2) })).unwrap();
    assert!(send(&mut cluster, report(1, 2, &[(a, 1)])), "reported after the topic was deleted");
    let usage = describe(&cluster, UsageMonth::This);
    assert_eq!(usage.topics.iter().map(|row| row.topic_id).collect::<Vec<_>>(), [b]);
    assert_eq!((usage.traffic, usage.deleted_topics), (traffic(8), traffic(4)));
    assert_eq!(usage.other_tokens, traffic(7));
}

#[test]
fn the_usage_of_the_last_month_is_kept() {
    let mut cluster = Cluster::new();
    let a = cluster.create("a", 1, 1);
    assert!(send(&mut cluster, report(1, 1, &[(a, 1)])));
    let first = describe(&cluster, UsageMonth::This).month;
    // A month also ends without reports.
    cluster.now += MONTH;
    cluster.apply(Command::ExpireSessions).unwrap();
    assert_eq!(describe(&cluster, UsageMonth::This).traffic, Traffic::default());
    assert_eq!(describe(&cluster, UsageMonth::Last).traffic, traffic(1));
    assert!(send(&mut cluster, report(1, 2, &[(a, 2)])));
    let this = describe(&cluster, UsageMonth::This);
    let last = describe(&cluster, UsageMonth::Last);
    assert_eq!((this.traffic, last.traffic), (traffic(2), traffic(1)));
    assert_eq!((first.as_str(), last.month.as_str(), this.month.as_str()), ("2023-11", "2023-11", "2023-12"));
    cluster.now += 2 * MONTH;
    assert!(send(&mut cluster, report(1, 3, &[])));
    assert_eq!(describe(&cluster, UsageMonth::Last).traffic, Traffic::default(), "there were no reports");
}

#[test]
fn reporters_expire_and_usage_is_part_of_snapshots() {
    let mut cluster = golden_cluster();
    assert!(!send(&mut cluster, report(1, 1, &[])));
    cluster.now += i64::try_from(limits::USAGE_REPORTER_EXPIRY.as_millis()).unwrap();
    assert!(send(&mut cluster, report(2, 9, &[])));
    assert!(send(&mut cluster, report(1, 1, &[])), "an expired reporter counts as a new one");
    let restored = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    assert_eq!(snapshot_bytes(&restored), snapshot_bytes(&cluster.state));
    assert_eq!(invariant::check(&restored), Vec::<String>::new());
    let request =
        |limit| DescribeUsage { month: UsageMonth::This, after_topic: None, after_token: None, limit };
    let page = |limit| answer::describe_usage(&restored, &request(limit), Timestamp::EPOCH);
    assert_eq!(page(1_000).unwrap(), describe(&cluster, UsageMonth::This));
    assert!(page(1).unwrap().more_topics && page(1).unwrap().topics.len() == 1);
    assert!(page(0).is_err() && page(limits::USAGE_PAGE_MAX + 1).is_err());
}

/// A cluster with rows in every table of usage.
pub(crate) fn golden_cluster() -> Cluster {
    let mut cluster = Cluster::of_level(FeatureLevel(6));
    let a = cluster.create("a", 1, 1);
    let b = cluster.create("b", 2, 1);
    cluster.apply(Command::CreateToken(request(&token(1), vec![Grant::admin()]))).unwrap();
    let tokens = || vec![(token(1).id().clone(), traffic(1))];
    assert!(send(&mut cluster, ReportUsage { tokens: tokens(), ..report(1, 1, &[(a, 3), (b, 1)]) }));
    cluster.now += MONTH;
    assert!(send(&mut cluster, ReportUsage { tokens: tokens(), ..report(2, 1, &[(a, 7)]) }));
    assert!(send(&mut cluster, report(1, 1, &[])), "the reporter has expired");
    cluster
}

pub(crate) fn golden_entry() -> Entry {
    let topic = TopicId::from_parts(Timestamp::from_millis(START), 1);
    let tokens = vec![(token(1).id().clone(), traffic(1))];
    let commands = vec![Command::ReportUsage(ReportUsage { tokens, ..report(u128::MAX, 7, &[(topic, 3)]) })];
    Entry { level: FeatureLevel(6), log_time: Timestamp::from_millis(START), commands }
}
