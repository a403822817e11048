//! DescribeUserScramCredentials and AlterUserScramCredentials.

use std::collections::BTreeMap;

use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::audit::Change;
use carnax_kafka::KafkaError;
use carnax_kafka::message::users::{
    AlterUsersRequest, AlterUsersResponse, DescribeUsersRequest, DescribeUsersResponse, Upsertion, UserResult,
};
use carnax_rpc::acl::{self, Operation, Resource, USER_PREFIX};
use carnax_rpc::user::{AlterUsers, Mechanism, ScramCredential, UserChange, UserRefusal};

use super::{Refusal, refused};
use crate::server::KafkaServer;

/// Mechanisms with their iterations.
type Credentials = Vec<(i8, i32)>;

pub(crate) async fn describe(
    server: &KafkaServer,
    caller: &Caller,
    request: DescribeUsersRequest,
) -> DescribeUsersResponse {
    let names = request.users.unwrap_or_default().into_iter().map(|user| user.name);
    let all = match credentials(server, caller).await {
        Ok(all) => all,
        Err(problem) => {
            let (error, message) = refused(server, "DescribeUserScramCredentials", problem);
            let results =
                names.map(|name| (result(name, Some((error, message.clone()))), Vec::new())).collect();
            return DescribeUsersResponse { error, error_message: Some(message), results };
        }
    };
    let names: Vec<_> = if names.len() == 0 { all.keys().cloned().collect() } else { names.collect() };
    let find = |name: String| {
        let found = all.get(&name).cloned();
        (name, found.ok_or_else(|| (KafkaError::ResourceNotFound, "the user has no credentials".to_owned())))
    };
    let results = once_each(names.into_iter().map(find)).into_iter();
    let results = results.map(|(name, found)| (result(name, found.clone().err()), found.unwrap_or_default()));
    DescribeUsersResponse { error: KafkaError::None, error_message: None, results: results.collect() }
}

/// Changes passwords. This needs an administrator, because a password gives the permissions of its user.
pub(crate) async fn alter(
    server: &KafkaServer,
    caller: &Caller,
    request: AlterUsersRequest,
) -> AlterUsersResponse {
    let refused = |problem| refused(server, "AlterUserScramCredentials", problem);
    let deletions = request.deletions.into_iter().map(|(name, code)| {
        let change = mechanism(&name, code).map(UserChange::DeleteCredential);
        (name, change)
    });
    let upsertions = request.upsertions.iter().map(|new| (new.name.clone(), upsertion(new)));
    let wanted = once_each(deletions.chain(upsertions));
    let valid = wanted
        .iter()
        .filter_map(|(name, change)| Some((format!("{USER_PREFIX}{name}"), change.clone().ok()?)));
    let command = AlterUsers { changes: valid.collect() };
    let mut refusals = store(server, caller, command).await.map(Vec::into_iter).map_err(refused);
    let outcome = |(name, change): (String, Result<UserChange, Refusal>)| match &mut refusals {
        Ok(refusals) => result(name, change.err().or_else(|| refusals.next().flatten().map(translate))),
        Err(refusal) => result(name, Some(refusal.clone())),
    };
    AlterUsersResponse { results: wanted.into_iter().map(outcome).collect() }
}

async fn store(
    server: &KafkaServer,
    caller: &Caller,
    command: AlterUsers,
) -> Result<Vec<Option<UserRefusal>>, Problem> {
    let services = &server.services;
    caller.check(Operation::Admin, Resource::Cluster)?;
    let resource = match &command.changes[..] {
        [] => return Ok(Vec::new()),
        [(principal, _)] => principal.replacen(USER_PREFIX, "user/", 1),
        _ => "cluster".to_owned(),
    };
    let verb = |change: &UserChange| {
        if matches!(change, UserChange::DeleteCredential(_)) { "delete password" } else { "set password" }
    };
    let values: BTreeMap<_, _> =
        command.changes.iter().map(|(principal, change)| (principal, verb(change))).collect();
    let change = Change::new("user.alter", resource).with(values);
    Ok(services.change(caller, change, services.access.alter_users(caller, command)).await?.refusals)
}

async fn credentials(
    server: &KafkaServer,
    caller: &Caller,
) -> Result<BTreeMap<String, Credentials>, Problem> {
    caller.check(Operation::Describe, Resource::Cluster)?;
    let users = server.services.client.users(true, server.services.clock.wall()).await?;
    let code = |(mechanism, iterations): &(Mechanism, u32)| (*mechanism as i8, iterations.cast_signed());
    let named = users.iter().filter_map(|user| {
        Some((
            user.principal.strip_prefix(USER_PREFIX)?.to_owned(),
            user.mechanisms.iter().map(code).collect(),
        ))
    });
    Ok(named.collect())
}

fn upsertion(new: &Upsertion) -> Result<UserChange, Refusal> {
    let (mechanism, iterations) = (mechanism(&new.name, new.mechanism)?, new.iterations.cast_unsigned());
    let credential =
        ScramCredential::of_salted_password(mechanism, iterations, &new.salt, &new.salted_password);
    if !credential.is_valid() {
        return Err(translate(UserRefusal::InvalidCredential));
    }
    Ok(UserChange::SetCredential(credential))
}

/// Checks the name first, as Kafka does.
fn mechanism(user: &str, code: i8) -> Result<Mechanism, Refusal> {
    acl::check_principal(&format!("{USER_PREFIX}{user}")).map_err(|_| translate(UserRefusal::InvalidName))?;
    let found = Mechanism::ALL.into_iter().find(|known| *known as i8 == code);
    found.ok_or_else(|| (KafkaError::UnsupportedSaslMechanism, format!("unknown SCRAM mechanism {code}")))
}

/// As in Kafka, a user may appear only once, even with different mechanisms.
fn once_each<T>(
    entries: impl Iterator<Item = (String, Result<T, Refusal>)>,
) -> BTreeMap<String, Result<T, Refusal>> {
    let twice = || Err((KafkaError::DuplicateResource, "the request names the user twice".to_owned()));
    let mut by_user = BTreeMap::new();
    for (name, entry) in entries {
        by_user.entry(name).and_modify(|known| *known = twice()).or_insert(entry);
    }
    by_user
}

fn translate(refusal: UserRefusal) -> Refusal {
    let error = match refusal {
        UserRefusal::InvalidName | UserRefusal::TokenId | UserRefusal::InvalidCredential => {
            KafkaError::UnacceptableCredential
        }
        UserRefusal::NoCredential => KafkaError::ResourceNotFound,
        UserRefusal::TooManyUsers => KafkaError::PolicyViolation,
    };
    (error, refusal.to_string())
}

fn result(user: String, refusal: Option<Refusal>) -> UserResult {
    let (error, error_message) = refusal.unzip();
    UserResult { user, error: error.unwrap_or(KafkaError::None), error_message }
}
