//! Access tokens: creation, changes, revocation, expiry and lists. The last administrator token cannot be removed.

use std::time::Duration;

use carnax_core::access::scram::ScramKeys;
use carnax_core::access::{Grant, Names, Operation, Token, TokenId};
use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::quota::Quotas;
use carnax_core::time::Timestamp;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Reply, answer};
use carnax_rpc::{
    AlterToken, CreateToken, FindScramKeys, FindToken, ListTokens, RevokeToken, TokenDescription, TouchToken,
    Validity,
};

use crate::formats::golden_files::cluster_with_maintenance;
use crate::released_proposer::proposed_at;
use crate::support::{Cluster, START, code, read_snapshot, snapshot_bytes};

pub(crate) fn token(id: u128) -> Token {
    Token::from_random(id, [id, id])
}

fn reader() -> Vec<Grant> {
    let topics = Some(Names::Prefix("flights".to_owned()));
    vec![Grant { operations: [Operation::Read].into(), topics, groups: None, cluster: false }]
}

pub(crate) fn request(token: &Token, grants: Vec<Grant>) -> CreateToken {
    CreateToken {
        id: token.id().clone(),
        hash: token.hash(),
        description: "of a test".to_owned(),
        grants,
        expires: None,
        quotas: Quotas::default(),
        only_without_admin: false,
        keys: None,
    }
}

/// All commands of tokens. Two tokens are left afterwards.
pub(crate) fn commands_of_tokens() -> Vec<Command> {
    let admin = token(1);
    let revoked = token(2);
    let kept = token(3);
    let quotas = Quotas { produce_bytes_per_second: Some(1_000), ..Quotas::default() };
    let expires = Some(Timestamp::from_millis(START + 1_000_000_000));
    vec![
        Command::CreateToken(request(&admin, vec![Grant::admin()])),
        Command::CreateToken(request(&revoked, reader())),
        Command::RevokeToken(RevokeToken { id: revoked.id().clone() }),
        Command::CreateToken(CreateToken { expires, quotas, ..request(&kept, reader()) }),
        Command::TouchToken(TouchToken { id: kept.id().clone() }),
        Command::AlterToken(AlterToken {
            id: kept.id().clone(),
            description: Some("altered".to_owned()),
            grants: None,
            valid: Some(Validity::Unlimited),
            quotas: None,
        }),
    ]
}

fn create(cluster: &mut Cluster, request: CreateToken) -> Result<TokenDescription, Problem> {
    match cluster.apply(Command::CreateToken(request))? {
        Reply::TokenCreated(created) => Ok(created),
        other => panic!("{other:?}"),
    }
}

fn alter(
    cluster: &mut Cluster,
    id: &TokenId,
    change: impl FnOnce(&mut AlterToken),
) -> Result<TokenDescription, Problem> {
    let mut request =
        AlterToken { id: id.clone(), description: None, grants: None, valid: None, quotas: None };
    change(&mut request);
    match cluster.apply(Command::AlterToken(request))? {
        Reply::TokenAltered(altered) => Ok(altered),
        other => panic!("{other:?}"),
    }
}

fn revoke(cluster: &mut Cluster, id: &TokenId) -> Result<Reply, Problem> {
    cluster.apply(Command::RevokeToken(RevokeToken { id: id.clone() }))
}

fn ids(cluster: &Cluster) -> Vec<TokenId> {
    let page = answer::list_tokens(&cluster.state, &ListTokens { after: None, limit: 1_000 }).unwrap();
    page.tokens.into_iter().map(|token| token.id).collect()
}

#[test]
fn the_keys_for_scram_are_stored_from_level_12_on_and_survive_changes_and_snapshots() {
    let admin = token(1);
    let keys = ScramKeys::of(&admin);
    let create = CreateToken { keys: Some(keys), ..request(&admin, vec![Grant::admin()]) };
    for level in [FeatureLevel::V0_3, FeatureLevel::CURRENT] {
        let mut cluster = Cluster::of_level(level);
        cluster.apply(proposed_at(Command::CreateToken(create.clone()), level)).unwrap();
        alter(&mut cluster, admin.id(), |change| change.description = Some("other".to_owned())).unwrap();
        let state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
        assert_eq!(
            answer::find_scram_keys(&state, &FindScramKeys { id: admin.id().clone() }).keys,
            create.keys
        );
    }
}

#[test]
fn a_token_is_found_with_its_hash_until_it_is_revoked() {
    let mut cluster = Cluster::new();
    let admin = token(1);
    let reading = token(2);
    create(&mut cluster, request(&admin, vec![Grant::admin()])).unwrap();
    let created = create(&mut cluster, request(&reading, reader())).unwrap();
    assert_eq!(create(&mut cluster, request(&reading, reader())).unwrap(), created, "creating is idempotent");
    let other = CreateToken { hash: token(9).hash(), ..request(&reading, reader()) };
    assert_eq!(code(create(&mut cluster, other)), ErrorCode::Conflict);

    let find =
        |cluster: &Cluster| answer::find_token(&cluster.state, &FindToken::new(Some(reading.id().clone())));
    let found = find(&cluster);
    let known = found.token.unwrap();
    assert!(known.hash.is_of(&reading) && !known.hash.is_of(&admin));
    assert_eq!((known.description, found.count), (created, 2));
    revoke(&mut cluster, reading.id()).unwrap();
    assert_eq!((find(&cluster).token, find(&cluster).count), (None, 1));
    assert_eq!(code(revoke(&mut cluster, reading.id())), ErrorCode::TokenNotFound);
}

#[test]
fn the_last_valid_administrator_token_cannot_be_removed() {
    let mut cluster = Cluster::new();
    let first = token(1);
    let second = token(2);
    let without_admin = create(&mut cluster, request(&second, reader()));
    assert_eq!(code(without_admin), ErrorCode::InvalidValue);
    create(&mut cluster, request(&first, vec![Grant::admin()])).unwrap();
    assert_eq!(code(revoke(&mut cluster, first.id())), ErrorCode::Conflict);
    let reduced = alter(&mut cluster, first.id(), |request| request.grants = Some(reader()));
    assert_eq!(code(reduced), ErrorCode::Conflict);

    // An expired administrator token does not count.
    let expires = Some(Timestamp::from_millis(cluster.now + 1_000));
    create(&mut cluster, CreateToken { expires, ..request(&second, vec![Grant::admin()]) }).unwrap();
    cluster.now += 1_000;
    assert_eq!(code(revoke(&mut cluster, first.id())), ErrorCode::Conflict);
    alter(&mut cluster, second.id(), |request| request.valid = Some(Validity::Unlimited)).unwrap();
    revoke(&mut cluster, first.id()).unwrap();
    assert_eq!(ids(&cluster), [second.id().clone()]);
}

#[test]
fn a_bootstrap_token_is_created_only_without_a_valid_administrator_token() {
    let mut cluster = Cluster::new();
    let first = token(1);
    let second = token(2);
    let bootstrap =
        |token: &Token| CreateToken { only_without_admin: true, ..request(token, vec![Grant::admin()]) };
    create(&mut cluster, bootstrap(&first)).unwrap();
    create(&mut cluster, bootstrap(&first)).unwrap();
    assert_eq!(code(create(&mut cluster, bootstrap(&second))), ErrorCode::Conflict);
    // After the last administrator token has expired, the bootstrap gives access again.
    let soon = Validity::Until(Timestamp::from_millis(cluster.now + 1_000));
    alter(&mut cluster, first.id(), |request| request.valid = Some(soon)).unwrap();
    cluster.now += 1_000;
    create(&mut cluster, bootstrap(&second)).unwrap();
    assert_eq!(ids(&cluster).len(), 2);
}

#[test]
fn the_last_use_is_recorded_once_per_hour() {
    let mut cluster = Cluster::new();
    let admin = token(1);
    create(&mut cluster, request(&admin, vec![Grant::admin()])).unwrap();
    let mut used = Vec::new();
    for wait in [10, 10, i64::try_from(limits::TOKEN_USE_GRAIN.as_millis()).unwrap(), 10] {
        cluster.now += wait;
        match cluster.apply(Command::TouchToken(TouchToken { id: admin.id().clone() })).unwrap() {
            Reply::TokenTouched(touched) => used.push(touched.last_used),
            other => panic!("{other:?}"),
        }
    }
    assert!(used[0] == used[1] && used[2].since(used[0]) >= Duration::from_secs(3_600) && used[2] == used[3]);
}

#[test]
fn invalid_tokens_are_refused() {
    let mut cluster = Cluster::new();
    create(&mut cluster, request(&token(1), vec![Grant::admin()])).unwrap();
    let valid = request(&token(2), reader());
    let past = Some(Timestamp::from_millis(cluster.now));
    let invalid = [
        CreateToken { grants: Vec::new(), ..valid.clone() },
        CreateToken { grants: vec![reader().remove(0); limits::TOKEN_GRANTS_MAX + 1], ..valid.clone() },
        CreateToken { grants: vec![Grant { topics: None, ..reader().remove(0) }], ..valid.clone() },
        CreateToken { description: "x".repeat(limits::TOKEN_DESCRIPTION_BYTES_MAX + 1), ..valid.clone() },
        CreateToken { expires: past, ..valid },
    ];
    for request in invalid {
        assert_eq!(code(create(&mut cluster, request)), ErrorCode::InvalidValue);
    }
    assert_eq!(ids(&cluster), [token(1).id().clone()]);
}

#[test]
fn tokens_are_listed_by_page_and_are_part_of_snapshots() {
    let mut cluster = Cluster::new();
    for id in 1..=5 {
        let grants = if id == 1 { vec![Grant::admin()] } else { reader() };
        create(&mut cluster, request(&token(id), grants)).unwrap();
    }
    let restored = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    let mut listed = Vec::new();
    let mut after = None;
    loop {
        let page = answer::list_tokens(&restored, &ListTokens { after, limit: 2 }).unwrap();
        listed.extend(page.tokens.iter().map(|token| token.id.clone()));
        after = listed.last().cloned();
        if !page.more {
            break;
        }
    }
    assert_eq!(listed, ids(&cluster));
    assert_eq!(listed.len(), 5);
    assert_eq!(snapshot_bytes(&restored), snapshot_bytes(&cluster.state));
    for limit in [0, limits::TOKENS_PAGE_MAX + 1] {
        assert!(answer::list_tokens(&restored, &ListTokens { after: None, limit }).is_err());
    }
}

/// A cluster with rows in the table of tokens.
pub(crate) fn golden_cluster() -> Cluster {
    let mut cluster = cluster_with_maintenance();
    cluster.apply(Command::RaiseLevel { to: FeatureLevel(6) }).unwrap();
    cluster.level = FeatureLevel(6);
    for command in commands_of_tokens() {
        cluster.apply(command).unwrap();
    }
    cluster
}

pub(crate) fn golden_entry() -> Entry {
    let mut commands = commands_of_tokens();
    commands.push(Command::RaiseLevel { to: FeatureLevel(6) });
    Entry { level: FeatureLevel(6), log_time: Timestamp::from_millis(START), commands }
}
