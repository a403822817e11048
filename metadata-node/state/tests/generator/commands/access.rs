//! Tokens, ACLs, users and usage.

use std::sync::LazyLock;

use carnax_core::access::scram::ScramKeys;
use carnax_core::access::{self, Grant, Names, Token};
use carnax_core::name::TokenId;
use carnax_core::quota::Quotas;
use carnax_core::usage::{StoreRequests, Traffic};
use carnax_metadata_state::{Command, FeatureLevel, answer};
use carnax_rpc::acl::{
    Acl, Operation, Pattern, Permission, Permissions, ResourceType, Rules, SetDisabled, TopicFilter,
};
use carnax_rpc::user::{self, Mechanism, ScramCredential, UserChange};
use carnax_rpc::{
    AlterToken, AlterUsers, ChangeAcls, CreateToken, ListTokens, RecordLogin, ReportUsage, RevokeToken,
    TouchToken, Validity,
};

use crate::draw::Draw;
use crate::released_proposer::wrapped;

/// Derived once, because that is slow. The state does not compare them with the secret.
static KEYS: LazyLock<ScramKeys> = LazyLock::new(|| ScramKeys::of(&Token::from_random(1, [1, 0])));

fn grants(draw: &Draw) -> Vec<Grant> {
    let operations = [access::Operation::Read, access::Operation::Write].into();
    let topics = Some(Names::Name(draw.topic_name().to_string()));
    vec![draw.one_of(&[Grant::admin(), Grant { operations, topics, groups: None, cluster: false }])]
}

fn quotas(draw: &Draw) -> Quotas {
    Quotas { produce_bytes_per_second: draw.maybe(30, || 1_000_000), ..Quotas::default() }
}

fn new_token(draw: &Draw) -> CreateToken {
    let token = draw.secret_token();
    CreateToken {
        id: token.id().clone(),
        hash: token.hash(),
        description: String::new(),
        grants: grants(draw),
        expires: draw.maybe(20, || draw.later(&[5_000])),
        quotas: quotas(draw),
        only_without_admin: draw.chance(10),
        keys: draw.maybe(20, || KEYS.clone()),
    }
}

fn known_token(draw: &Draw) -> Option<TokenId> {
    let page = answer::list_tokens(draw.state, &ListTokens { after: None, limit: 10 }).ok()?;
    Some(draw.pick(page.tokens)?.id)
}

/// A user, or the principal of a token.
fn principal(draw: &Draw) -> String {
    draw.one_of(&["User:u".to_owned(), "User:v".to_owned(), format!("User:{}", draw.secret_token().id())])
}

pub(crate) fn create_token(draw: &Draw) -> Option<Command> {
    Some(Command::CreateToken(new_token(draw)))
}

pub(crate) fn create_scram_token(draw: &Draw) -> Option<Command> {
    let token = CreateToken { keys: Some(KEYS.clone()), ..new_token(draw) };
    Some(wrapped(Command::CreateToken(token)))
}

pub(crate) fn configure_token(draw: &Draw) -> Option<Command> {
    let token = CreateToken {
        grants: vec![Grant::admin()],
        expires: None,
        only_without_admin: false,
        ..new_token(draw)
    };
    Some(Command::ConfigureToken { token })
}

pub(crate) fn alter_token(draw: &Draw) -> Option<Command> {
    Some(Command::AlterToken(AlterToken {
        id: known_token(draw)?,
        description: draw.maybe(30, || "changed".to_owned()),
        grants: draw.maybe(50, || grants(draw)),
        valid: draw.maybe(30, || draw.one_of(&[Validity::Unlimited, Validity::Until(draw.later(&[5_000]))])),
        quotas: draw.maybe(30, || quotas(draw)),
    }))
}

pub(crate) fn revoke_token(draw: &Draw) -> Option<Command> {
    Some(Command::RevokeToken(RevokeToken { id: known_token(draw)? }))
}

pub(crate) fn touch_token(draw: &Draw) -> Option<Command> {
    Some(Command::TouchToken(TouchToken { id: known_token(draw)? }))
}

pub(crate) fn acls(draw: &Draw) -> ChangeAcls {
    let acl = || Acl {
        principal: principal(draw),
        resource_type: ResourceType::Topic,
        pattern: draw.one_of(Pattern::ALL),
        name: draw.topic_name().to_string(),
        operation: Operation::Read,
        permission: draw.one_of(Permission::ALL),
    };
    ChangeAcls { add: Vec::from_iter(draw.maybe(60, acl)), remove: (0..4).map(|_| acl()).collect() }
}

pub(crate) fn change_acls(draw: &Draw) -> Option<Command> {
    Some(Command::ChangeAcls(acls(draw)))
}

pub(crate) fn alter_users(draw: &Draw) -> Option<Command> {
    let mechanism = Mechanism::Sha256;
    let credential = ScramCredential::of_salted_password(mechanism, 4_096, b"salt", &[1; 32]);
    let changes = [
        UserChange::SetCredential(credential),
        UserChange::DeleteCredential(mechanism),
        UserChange::SetQuotas(quotas(draw)),
    ];
    Some(Command::AlterUsers(AlterUsers { changes: vec![(principal(draw), draw.one_of(&changes))] }))
}

pub(crate) fn set_disabled(draw: &Draw) -> Option<Command> {
    Some(Command::SetDisabled(SetDisabled {
        principal: if draw.chance(20) { "Group:g".to_owned() } else { principal(draw) },
        reason: draw.maybe(60, || draw.name(&["", "stolen"])),
        caller: Vec::from_iter(draw.maybe(70, || principal(draw))),
    }))
}

pub(crate) fn topic_filter(draw: &Draw) -> Option<TopicFilter> {
    if draw.level < FeatureLevel::V0_5 || draw.chance(60) {
        return None;
    }
    let permissions = Permissions { grants: grants(draw), rules: vec![Rules::new(acls(draw).add).into()] };
    TopicFilter::of(&permissions, &[draw.name(&["*", "a*"])])
}

pub(crate) fn record_login(draw: &Draw) -> Option<Command> {
    let groups = draw.some_of(50, ["Group:g".to_owned()]);
    Some(Command::RecordLogin(RecordLogin { principal: principal(draw), groups }))
}

pub(crate) fn report_usage(draw: &Draw) -> Option<Command> {
    let traffic = Traffic { records_in: 1, bytes_in: 5, ..Traffic::default() };
    let account = draw.one_of(&[draw.secret_token().id().clone(), user::account(&principal(draw))]);
    Some(Command::ReportUsage(ReportUsage {
        reporter: draw.within(1..=2).into(),
        number: draw.state.applied().0,
        requests: StoreRequests { put: 1, ..StoreRequests::default() },
        topics: Vec::from_iter(draw.partition().map(|(on, _)| (on.topic, traffic))),
        tokens: vec![(account, traffic)],
    }))
}
