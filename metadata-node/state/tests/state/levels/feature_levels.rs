//! The feature level of a cluster, and the levels that commands, topic configuration and settings need.

use carnax_core::error_code::ErrorCode;
use carnax_core::id::LogIndex;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, EntryError, FeatureLevel, Reply};
use carnax_rpc::{ClusterSettings, TopicConfig};
use proptest::prelude::*;

use crate::groups::commands_of_groups;
use crate::maintenance::orphans::commands_of_jobs;
use crate::support::{
    Cluster, code, create, delete, open_session, read_snapshot, snapshot_bytes, topic_id, trim,
};
use crate::tokens::commands_of_tokens;
use crate::wakeups::commands_of_wakeups;
use crate::writer::alter_settings;

/// Commands of every level.
fn commands() -> Vec<Command> {
    let mut commands = vec![open_session(), create("x", topic_id(77), 1, &[]), trim("x", 0, 0), delete("x")];
    commands.push(create("y", topic_id(78), 1, &[("quota.fetch.bytes.per.second", "1000")]));
    commands.extend(commands_of_groups());
    commands.extend(commands_of_wakeups());
    commands.extend(commands_of_jobs(2));
    commands.extend([
        alter_settings(&[("merge.slices", Some("4"))]),
        alter_settings(&[("producer.max", Some("9"))]),
    ]);
    commands.push(Command::RaiseLevel { to: FeatureLevel(6) });
    commands.extend(commands_of_tokens());
    commands
}

proptest! {
    #[test]
    fn a_command_above_the_level_of_its_entry_changes_nothing(
        level in 1..6_u32,
        command in prop::sample::select(commands()),
    ) {
        let mut cluster = Cluster::of_level(FeatureLevel(level));
        let is_newer = command.level() > FeatureLevel(level);
        let mut with = cluster.state.clone();
        let mut without = cluster.state.clone();
        cluster.index += 1;
        let entry = |commands| Entry {
            level: FeatureLevel(level),
            log_time: Timestamp::from_millis(cluster.now),
            commands,
        };
        let outcomes = with.apply(LogIndex(cluster.index), &entry(vec![command]));
        without.apply(LogIndex(cluster.index), &entry(Vec::new()));
        let is_refused = matches!(&outcomes[0], Err(problem) if problem.code == ErrorCode::FeatureLevelTooLow);
        prop_assert_eq!(is_refused, is_newer);
        if is_newer {
            prop_assert!(snapshot_bytes(&with) == snapshot_bytes(&without));
        }
    }
}

#[test]
fn the_level_never_decreases_and_is_part_of_snapshots() {
    let mut cluster = Cluster::of_level(FeatureLevel(5));
    assert_eq!(cluster.state.feature_level(), Some(FeatureLevel(5)));
    let raise = |to| Command::RaiseLevel { to: FeatureLevel(to) };
    let raised = cluster.apply(raise(6)).unwrap();
    assert_eq!(raised, Reply::LevelRaised { from: FeatureLevel(5), to: FeatureLevel(6) });
    cluster.level = FeatureLevel(6);
    cluster.apply(raise(6)).unwrap();
    assert_eq!(code(cluster.apply(raise(5))), ErrorCode::Conflict);
    let restored = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    assert_eq!(restored.feature_level(), Some(FeatureLevel(6)));
    let new = Cluster::new().state.feature_level();
    assert_eq!(new, Some(FeatureLevel::CURRENT), "a new cluster starts at the current level");
}

#[test]
fn a_build_refuses_the_entry_that_raises_the_level_above_its_own() {
    let entry = |level, to| Entry {
        level: FeatureLevel(level),
        log_time: Timestamp::EPOCH,
        commands: vec![Command::RaiseLevel { to: FeatureLevel(to) }],
    };
    let newer = FeatureLevel::CURRENT.0 + 1;
    for (entry, max, is_refused) in [
        (entry(5, 6), 6, false),
        (entry(5, 6), 5, true),
        (entry(6, 6), 5, true),
        (entry(5, newer), FeatureLevel::CURRENT.0, true),
    ] {
        let decoded = Entry::decode_up_to(&entry.encode(), FeatureLevel(max));
        assert_eq!(matches!(decoded, Err(EntryError::UnknownLevel { .. })), is_refused, "{decoded:?}");
    }
}

#[test]
fn a_topic_needs_the_level_of_its_newest_configuration_entry() {
    let level = |config: &[(&str, &str)]| create("x", topic_id(77), 1, config).level();
    assert_eq!(level(&[("retention.ms", "1")]), FeatureLevel(1));
    assert_eq!(level(&[("quota.fetch.bytes.per.second", "1")]), FeatureLevel(6));
    assert_eq!(level(&[("table.mode", "cdc")]), FeatureLevel(13));
    assert_eq!(level(&[("cleanup.policy", "")]), FeatureLevel(14));
    for name in TopicConfig::names() {
        let needed = TopicConfig::level_of(name).unwrap();
        assert_eq!(level(&[("retention.ms", "1"), (name, "1")]), FeatureLevel(needed));
    }
}

#[test]
fn every_setting_has_a_level() {
    for name in ClusterSettings::default_entries().keys().map(String::as_str) {
        let level = ClusterSettings::level_of(name).unwrap();
        assert!((2..=FeatureLevel::CURRENT.0).contains(&level), "{name}");
        assert_eq!(alter_settings(&[(name, None)]).level(), FeatureLevel(level));
    }
    assert_eq!(alter_settings(&[("merge.slices", None), ("producer.max", None)]).level(), FeatureLevel(5));
}

#[test]
fn released_settings_keep_their_defaults_levels_and_ranges() {
    use carnax_rpc::ClusterSettings as Released;

    for (name, default) in Released::default_entries() {
        assert_eq!(ClusterSettings::default_entries()[&name], default, "{name}");
        assert_eq!(ClusterSettings::level_of(&name), Released::level_of(&name), "{name}");
        let empty = [(name, String::new())].into();
        assert_eq!(ClusterSettings::from_entries(&empty).err(), Released::from_entries(&empty).err());
    }
}
