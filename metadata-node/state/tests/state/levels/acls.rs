//! Goal: ACLs are stored as written, decide like Kafka's, and leave the rights of tokens unchanged.
//! Method: random changes and questions against a list that is searched from start to end, and examples at the limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::access::{self, Grant};
use carnax_core::error_code::ErrorCode;
use carnax_core::name::TopicPattern;
use carnax_core::quota::Quotas;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::PutQueue;
use carnax_rpc::acl::Operation::{
    All, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use carnax_rpc::acl::Permission::{Allow, Deny};
use carnax_rpc::acl::{
    ACLS_MAX, Acl, AclFilter, ChangeAcls, FindRights, ListAcls, Operation, PRINCIPAL_ACLS_MAX, Pattern,
    Permission, Permissions, REQUEST_ACLS_MAX, Resource, ResourceType, Rules, TopicFilter,
};
use carnax_rpc::user::{
    self, AlterUsers, ListUsers, Mechanism, RecordLogin, ScramCredential, UserChange, UserRefusal,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::support::{Cluster, START, code, read_snapshot, snapshot_bytes};
use crate::tokens::{request, token};
use crate::writer::at;

const OPERATIONS: &[Operation] =
    &[All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
/// The last one is not the caller's.
const PRINCIPALS: &[&str] = &["User:ada", "Group:pay", "User:*", "User:bob"];
const NAMES: &[&str] = &["a", "ab", "abc", "b", "ä"];
/// Each name of an ACL, and a longer one that no ACL has.
const TOPICS: &[&str] = &["a", "ab", "abc", "b", "ä", "x", "ax", "abx", "abcx", "bx", "äx"];

pub(crate) fn acl(principal: &str, permission: Permission, operation: Operation, topic: &str) -> Acl {
    let prefix = topic.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    let pattern = if prefix.is_some() { Pattern::Prefixed } else { Pattern::Literal };
    let (principal, name) = (principal.to_owned(), prefix.unwrap_or(topic).to_owned());
    Acl { principal, resource_type: ResourceType::Topic, pattern, name, operation, permission }
}

pub(crate) fn add(acls: impl IntoIterator<Item = Acl>) -> Command {
    Command::ChangeAcls(ChangeAcls { add: acls.into_iter().collect(), remove: Vec::new() })
}

pub(crate) fn login(principal: &str, groups: Vec<String>) -> Command {
    Command::RecordLogin(RecordLogin { principal: principal.to_owned(), groups })
}

pub(crate) fn password(iterations: u32) -> UserChange {
    UserChange::SetCredential(ScramCredential::of_salted_password(
        Mechanism::Sha256,
        iterations,
        b"salt",
        &[7; 32],
    ))
}

fn listed(cluster: &Cluster) -> Vec<Acl> {
    let mut acls: Vec<Acl> = Vec::new();
    loop {
        let page = answer::list_acls(
            &cluster.state,
            &ListAcls { filter: AclFilter::default(), after: acls.last().cloned() },
        );
        acls.extend(page.acls);
        if !page.more {
            return acls;
        }
    }
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let names =
        NAMES.iter().flat_map(|name| [(*name).to_owned(), format!("{name}*")]).chain(["*".to_owned()]);
    let kinds = vec![ResourceType::Topic, ResourceType::Topic, ResourceType::Group];
    (
        select(PRINCIPALS),
        select(vec![Allow, Allow, Deny]),
        select(OPERATIONS),
        select(Vec::from_iter(names)),
        select(kinds),
    )
        .prop_map(|(principal, permission, operation, name, resource_type)| Acl {
            resource_type,
            ..acl(principal, permission, operation, &name)
        })
}

fn model_allows(rows: &BTreeSet<Acl>, wanted: Operation, topic: &str) -> bool {
    let has = |permission, operations: &[Operation]| {
        rows.iter().any(|row| {
            let has_name = match row.pattern {
                Pattern::Literal => row.name == topic || row.name == "*",
                Pattern::Prefixed => topic.starts_with(&row.name),
            };
            has_name
                && row.principal != "User:bob"
                && row.resource_type == ResourceType::Topic
                && row.permission == permission
                && operations.contains(&row.operation)
        })
    };
    !has(Deny, &[All, wanted])
        && (has(Allow, &[All, wanted])
            || (wanted == Describe && has(Allow, &[Read, Write, Delete, Alter]))
            || (wanted == DescribeConfigs && has(Allow, &[AlterConfigs])))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn random_acls_decide_like_the_model(steps in vec((vec(any_acl(), 0..12), 1..6_usize), 1..6)) {
        check_steps(steps);
    }
}

fn check_steps(steps: Vec<(Vec<Acl>, usize)>) {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_4);
    let (mut model, mut revision) = (BTreeSet::new(), 0);
    for (add, stride) in steps {
        let remove: Vec<Acl> = model.iter().step_by(stride).cloned().collect();
        model.retain(|row| !remove.contains(row));
        model.extend(add.clone());
        cluster.apply(Command::ChangeAcls(ChangeAcls { add, remove })).unwrap();
        cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
        assert!(model.iter().eq(&listed(&cluster)));

        let principals = PRINCIPALS[..3].iter().map(|name| (*name).to_owned()).collect();
        let found = answer::find_rights(&cluster.state, &FindRights { principals });
        assert!(found.revision > std::mem::replace(&mut revision, found.revision));
        let rules = found.rights.into_iter().map(|rights| Arc::new(Rules::new(rights.acls))).collect();
        let permissions = Permissions { grants: Vec::new(), rules };
        for text in ["*", "a*", "ab*", "b", "a?", "*c"] {
            let pattern: TopicPattern = text.parse().unwrap();
            let filter = TopicFilter::of(&permissions, std::slice::from_ref(&pattern));
            for topic in TOPICS.iter().filter(|topic| pattern.matches(topic)) {
                let expected = [Read, Describe].iter().all(|wanted| model_allows(&model, *wanted, topic));
                assert_eq!(
                    filter.as_ref().is_none_or(|filter| filter.admits(topic)),
                    expected,
                    "{text} {topic}"
                );
            }
        }
        for &operation in &OPERATIONS[1..] {
            let allows = |topic: &&str| model_allows(&model, operation, topic);
            for topic in TOPICS {
                assert_eq!(
                    permissions.decide(operation, Resource::Topic(topic)).is_allowed(),
                    allows(topic),
                    "{operation} {topic}"
                );
            }
            assert_eq!(permissions.allows_some_topic(operation), TOPICS.iter().any(allows));
            for (text, is_exact) in
                [("*", true), ("a*", true), ("ab*", true), ("b", true), ("a?", false), ("*c", false)]
            {
                let pattern: TopicPattern = text.parse().unwrap();
                let expected = TOPICS.iter().filter(|topic| pattern.matches(topic)).all(allows);
                let actual = permissions.allows_pattern(operation, &pattern);
                assert!(actual == expected || (expected && !is_exact), "{operation} {text}");
            }
        }
    }
}

#[test]
fn each_grant_allows_exactly_its_operations() {
    let (topic, group, id) = (Resource::Topic("a"), Resource::Group("a"), Resource::TransactionalId("a"));
    let cases: [(&str, Resource<'_>, &[Operation]); 10] = [
        ("read:topic/a", topic, &[Read, Describe, DescribeConfigs]),
        ("write:topic/a*", topic, &[Write, Describe, DescribeConfigs]),
        ("create:topic/*", topic, &[Create, Describe, DescribeConfigs]),
        ("alter:topic/a", topic, &[Delete, Alter, Describe, DescribeConfigs, AlterConfigs]),
        ("group:group/a", group, &[Read, Describe, DescribeConfigs]),
        ("alter:group/a", group, &[Delete, Describe, DescribeConfigs, AlterConfigs]),
        ("group:group/a", id, &[Write, Describe]),
        ("describe:group/a", id, &[Describe]),
        ("alter:cluster", Resource::Cluster, &[Alter, Describe, DescribeConfigs, AlterConfigs]),
        ("alter:cluster", topic, &[]),
    ];
    for (grant, resource, expected) in cases {
        let permissions = Permissions { grants: vec![grant.parse().unwrap()], rules: Vec::new() };
        let allowed =
            Operation::ALL.iter().filter(|operation| permissions.decide(**operation, resource).is_allowed());
        assert!(allowed.eq(expected), "{grant} on {resource}");
        for pattern in ["*", "a", "a*", "ab?", "b*"].map(|text| text.parse().unwrap()) {
            let before = access::allows_pattern(&permissions.grants, access::Operation::Write, &pattern);
            assert_eq!(permissions.allows_pattern(Write, &pattern), before, "{grant} on {pattern}");
        }
    }
}

#[test]
fn a_change_beyond_a_limit_changes_nothing() {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_4);
    let row = |number: usize| {
        acl(&format!("User:{}", number / PRINCIPAL_ACLS_MAX), Allow, Read, &format!("{number:06}"))
    };
    assert_eq!(code(cluster.apply(add((0..=REQUEST_ACLS_MAX).map(row)))), ErrorCode::TooLarge);
    assert_eq!(code(cluster.apply(add([row(0), acl("ada", Allow, Read, "a")]))), ErrorCode::InvalidValue);
    for first in (0..ACLS_MAX).step_by(REQUEST_ACLS_MAX) {
        if first == PRINCIPAL_ACLS_MAX {
            cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
            assert_eq!(
                code(cluster.apply_unchecked(add([acl("User:0", Deny, Read, "a")]))),
                ErrorCode::TooLarge
            );
        }
        cluster.apply_unchecked(add((first..first + REQUEST_ACLS_MAX).map(row))).unwrap();
    }
    assert_eq!(code(cluster.apply_unchecked(add([row(ACLS_MAX)]))), ErrorCode::TooLarge);
    cluster.apply_unchecked(add([row(0)])).unwrap();
    assert!(listed(&cluster).into_iter().eq((0..ACLS_MAX).map(row)));
}

#[test]
fn each_change_of_a_user_is_decided_by_itself() {
    let mut cluster = golden_cluster();
    let of_token = format!("User:{}", token(1).id());
    let cases = [
        ("User:*", password(4_096), Some(UserRefusal::InvalidName)),
        (of_token.as_str(), password(4_096), Some(UserRefusal::TokenId)),
        ("User:bob", password(4_095), Some(UserRefusal::InvalidCredential)),
        ("User:bob", password(16_384), None),
        ("User:bob", UserChange::DeleteCredential(Mechanism::Sha512), Some(UserRefusal::NoCredential)),
        ("User:bob", UserChange::DeleteCredential(Mechanism::Sha256), None),
    ];
    let (changes, expected): (_, Vec<_>) =
        cases.into_iter().map(|(user, change, refusal)| ((user.to_owned(), change), refusal)).unzip();
    let Ok(Reply::UsersAltered(altered)) = cluster.apply(Command::AlterUsers(AlterUsers { changes })) else {
        panic!()
    };
    assert_eq!(altered.refusals, expected);
}

#[test]
fn the_oldest_logins_are_forgotten() {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_4);
    let groups = vec![format!("Group:{}", "𝄞".repeat(62)); user::LOGIN_GROUPS_MAX];
    for number in (0..310).rev() {
        cluster.now += 1;
        cluster.apply_unchecked(login(&format!("User:{number:03}"), groups.clone())).unwrap();
    }
    cluster.apply(login("User:000", Vec::new())).unwrap();
    let users = answer::list_users(
        &cluster.state,
        &ListUsers { after: None, only_with_credentials: false, now: at(START) },
    )
    .users;
    assert_eq!((users.len(), users[299].principal.as_str()), (300, "User:299"));
}

#[test]
fn dead_letters_need_the_acls_of_the_user_that_has_set_their_topic() {
    let mut cluster = golden_cluster();
    for (number, name) in (1..).zip(["pay.in", "pay.out", "pay.secret", "dead"]) {
        cluster.create(name, number, 1);
    }
    let mut put = |caller, topic: &str, config| {
        let (queue, topics) = ("q".parse().unwrap(), Some(vec![topic.parse().unwrap()]));
        cluster.apply(Command::PutQueue(PutQueue { queue, topics, start: None, config, token: Some(caller) }))
    };
    put(
        user::account("User:ada"),
        "pay.in",
        [("dead.letter.topic".to_owned(), Some("dead".to_owned()))].into(),
    )
    .unwrap();
    put(token(1).id().clone(), "pay.out", [].into()).unwrap();
    assert_eq!(code(put(token(1).id().clone(), "pay.secret", [].into())), ErrorCode::Forbidden);
}

pub(crate) fn golden_entry() -> Entry {
    let quotas = UserChange::SetQuotas(Quotas { fetch_bytes_per_second: Some(9), ..Quotas::default() });
    let changes = [password(4_096), quotas, UserChange::DeleteCredential(Mechanism::Sha512)];
    let commands = vec![
        Command::CreateToken(request(&token(1), vec![Grant::admin()])),
        add([acl("Group:pay", Allow, Read, "pay.*"), acl("User:*", Deny, All, "pay.secret")]),
        Command::AlterUsers(AlterUsers {
            changes: changes.map(|change| ("User:ada".to_owned(), change)).into(),
        }),
        login("User:ada", vec!["Group:pay".to_owned()]),
    ];
    Entry { level: FeatureLevel::V0_4, log_time: at(START), commands }
}

pub(crate) fn golden_cluster() -> Cluster {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_4);
    assert!(cluster.apply_all(golden_entry().commands).iter().all(Result::is_ok));
    cluster
}
