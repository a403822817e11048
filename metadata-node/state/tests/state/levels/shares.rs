//! A token that has used up its share of a limit is refused, and another token is still served.

use carnax_core::access::Grant;
use carnax_core::id::KafkaProducerId;
use carnax_core::name::TokenId;
use carnax_core::problem::{Problem, Reason};
use carnax_metadata_state::{Command, Entry, FeatureLevel, answer, invariant};
use carnax_rpc::{
    CommitOffsets, CreateTopic, JoinGroup, OffsetCommit, OpenTransactionalProducer, RaiseProducerEpoch,
    RegisterSchema, StoredSchema, UnitCommit, UnitOutcome,
};

use crate::groups::{commit_request, join, offset_commit, on};
use crate::kafka_producers::batch;
use crate::registry::{registration, schema};
use crate::support::{Cluster, START, delete, purge, read_snapshot, reason, snapshot_bytes, topic_id};
use crate::tokens;
use crate::writer::{Writer, at, keyed, records, stamped};

/// Adds an item with a number for a token.
type Add = fn(&mut Writer, &str, u32) -> Result<(), Problem>;

/// None for an empty name.
fn token(name: &str) -> Option<TokenId> {
    name.parse().ok()
}

fn append(writer: &mut Writer, name: &str, unit: UnitCommit) -> Result<(), Problem> {
    match writer.append(UnitCommit { token: token(name), ..unit }) {
        UnitOutcome::Refused(problem) => Err(problem),
        UnitOutcome::Accepted { .. } | UnitOutcome::Duplicate { .. } => Ok(()),
    }
}

fn raise(name: &str, number: u32) -> Command {
    Command::RaiseProducerEpoch(RaiseProducerEpoch {
        producer: format!("p{number}").parse().unwrap(),
        from: None,
        token: token(name),
    })
}

fn open(name: &str, number: u32) -> Command {
    Command::OpenTransactionalProducer(OpenTransactionalProducer {
        id: format!("id{number}").parse().unwrap(),
        timeout_millis: 1_000,
        pair: None,
        attempt: 1,
        token: token(name),
    })
}

fn create(name: &str, number: u32, partitions: u32) -> Command {
    let request = CreateTopic {
        name: format!("t{number}").parse().unwrap(),
        partitions,
        config: [].into(),
        token: token(name),
    };
    Command::CreateTopic { id: topic_id(number.into()), request }
}

fn commit(name: &str, number: u32, partitions: u32, metadata: &str) -> Command {
    let offset =
        |index| OffsetCommit { metadata: metadata.to_owned(), ..offset_commit(on(topic_id(1), index), 0) };
    Command::CommitOffsets(CommitOffsets {
        group: format!("g{number}").parse().unwrap(),
        token: token(name),
        ..commit_request(None, (0..partitions).map(offset).collect())
    })
}

fn register(cluster: &Cluster, name: &str, number: u32, bytes: usize) -> Command {
    let schema = StoredSchema { text: "s".repeat(bytes), ..schema(number.into()) };
    Command::RegisterSchema(RegisterSchema {
        token: token(name),
        ..registration(cluster, &format!("s{number}"), schema)
    })
}

/// Returns how many items were added, and the limit that the refusal names.
fn fill(writer: &mut Writer, name: &str, first: u32, add: Add) -> (u32, String) {
    let refused = (0..100).find_map(|count| Some((count, add(writer, name, first + count).err()?)));
    refused.map(|(count, problem)| (count, problem.facts.actual.unwrap_or_default())).unwrap()
}

#[test]
fn a_token_gets_four_fifths_of_what_others_have_left_of_a_setting() {
    let cases: [(&str, Add); 5] = [
        ("idempotency.max", |writer, name, number| {
            append(writer, name, keyed(name, &number.to_string(), records(topic_id(1), &[0])))
        }),
        ("producer.max", |writer, name, number| {
            append(writer, name, stamped(&number.to_string(), 0, 0, records(topic_id(1), &[0])))
        }),
        ("producer.max", |writer, name, number| writer.cluster.apply(raise(name, number)).map(drop)),
        ("kafka.producer.partitions.max", |writer, name, number| {
            append(writer, name, batch(KafkaProducerId(number.into()), (topic_id(1), 0), 0, 0, 1))
        }),
        ("kafka.transaction.ids.max", |writer, name, number| {
            writer.cluster.apply(open(name, number)).map(drop)
        }),
    ];
    for (setting, add) in cases {
        let mut writer = Writer::new();
        writer.cluster.create("t", 1, 1);
        writer.alter_settings(&[(setting, Some("25"))]).unwrap();
        assert_eq!(fill(&mut writer, "greedy", 100, add), (20, setting.to_owned()));
        writer.cluster.state = read_snapshot(&snapshot_bytes(&writer.cluster.state)).unwrap();
        assert_eq!(fill(&mut writer, "greedy", 200, add).0, 0, "{setting}");
        assert_eq!(fill(&mut writer, "modest", 300, add).0, 4, "{setting}");
        assert_eq!(add(&mut writer, "greedy", 100), Ok(()), "{setting}: it keeps what it has");
        assert_eq!(
            fill(&mut writer, "", 400, add).0,
            1,
            "{setting}: without a token, only the limit applies"
        );
        writer.wait(8 * 24 * 3_600_000);
        writer.renew_session();
        assert_eq!(fill(&mut writer, "greedy", 500, add).0, 20, "{setting}: expiry frees the share");
        writer.alter_settings(&[(setting, Some("21"))]).unwrap();
        assert_eq!(fill(&mut writer, "new", 600, add).0, 1, "{setting}: a first row may be the last one");
    }
}

#[test]
fn fixed_limits_are_shared_as_well() {
    let cases: [(&str, u32, Add); 3] = [
        ("offset_metadata_bytes", 52, |writer, name, number| {
            writer.cluster.apply_unchecked(commit(name, number, 1_000, &"m".repeat(4_096))).map(drop)
        }),
        ("partitions", 79, |writer, name, number| {
            writer.cluster.apply_unchecked(create(name, number, 10_000)).map(drop)
        }),
        ("schema_bytes", 53, |writer, name, number| {
            writer.cluster.apply_unchecked(register(&writer.cluster, name, number, 1_000_000)).map(drop)
        }),
    ];
    for (limit, count, add) in cases {
        let mut writer = Writer::new();
        writer.cluster.create("t", 1, 1_000);
        assert_eq!(fill(&mut writer, "greedy", 100, add), (count, limit.to_owned()));
        let expected = if limit == "partitions" { Reason::TopicShareUsedUp } else { Reason::ShareUsedUp };
        assert_eq!(add(&mut writer, "greedy", 100 + count).map_err(reason), Err(expected));
        assert_eq!(add(&mut writer, "modest", 2), Ok(()), "{limit}");
    }
}

#[test]
fn offset_metadata_has_a_limit_without_tokens_too() {
    for (level, expected) in [(FeatureLevel::V0_3, 70), (FeatureLevel::V0_4, 65)] {
        let mut cluster = Cluster::of_level(level);
        cluster.create("t", 1, 1_000);
        let large = |group| commit("", group, 1_000, &"m".repeat(4_096));
        assert_eq!((0..70).filter(|group| cluster.apply_unchecked(large(*group)).is_ok()).count(), expected);
        cluster.apply_unchecked(Command::RaiseLevel { to: FeatureLevel::V0_4 }).unwrap();
        cluster.level = FeatureLevel::V0_4;
        assert!(cluster.apply_unchecked(large(0)).is_ok(), "it replaces as much");
        assert!(cluster.apply_unchecked(large(99)).is_err());
        assert_eq!(invariant::check(&cluster.state), Vec::<String>::new());
    }
}

#[test]
fn one_topic_leaves_slices_to_the_others() {
    for (level, slices) in [(FeatureLevel::V0_3, 1_000), (FeatureLevel::V0_4, 941)] {
        let mut writer = Writer::of(Cluster::of_level(level));
        let (busy, quiet) = (writer.cluster.create("busy", 1, 1), writer.cluster.create("quiet", 2, 1));
        writer.alter_settings(&[("slices.max", Some("1000"))]).unwrap();
        writer.commit(vec![records(busy, &[0]); 1_100]);
        assert_eq!(answer::status(&writer.cluster.state).slices, slices);
        assert_eq!(append(&mut writer, "", records(quiet, &[0])).is_ok(), level == FeatureLevel::V0_4);
    }
}

#[test]
fn commands_with_a_token_need_level_13() {
    for command in golden_entry().commands.into_iter().skip(1) {
        assert_eq!(command.level(), FeatureLevel::V0_4);
    }
}

pub(crate) fn golden_entry() -> Entry {
    let commands = vec![
        Command::ConfigureToken { token: tokens::request(&tokens::token(1), vec![Grant::admin()]) },
        create("app", 1, 2),
        raise("app", 1),
        open("app", 1),
        commit("app", 1, 2, "m"),
        Command::JoinGroup(JoinGroup { token: token("app"), ..join("ada", &["t1"], &[]) }),
        register(&Cluster::new(), "app", 1, 3),
    ];
    Entry { level: FeatureLevel::V0_4, log_time: at(START), commands }
}

pub(crate) fn golden_cluster() -> Cluster {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_4);
    assert!(cluster.apply_all(golden_entry().commands).iter().all(Result::is_ok));
    cluster.now += 2 * 3_600_000;
    cluster.apply_all(vec![create("app", 2, 1), delete("t2"), purge("t2", topic_id(2))]);
    cluster
}
