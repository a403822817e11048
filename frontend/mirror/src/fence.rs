//! Stops the writers of topics at the source: with `read.only` in Carnax, and with an ACL in Kafka.

use std::collections::BTreeSet;

use carnax_core::problem::Problem;
use carnax_kafka::client::cluster::{Acl, AclFilter, AlterConfigs, ConfigChange, CreateAcls, DeleteAcls};
use carnax_kafka::message::configs::ConfigResource;
use carnax_rpc::mirror::{FOLLOWING, ORIGIN, READ_ONLY, TopicStatus};
use futures::future::join_all;

use super::config::value;
use super::part::Part;
use super::source::{Source, Target};

/// Sent at the same time, because Carnax changes the topics of one request in turn.
const REQUESTS_MAX: usize = 16;

// Kafka's codes in ACLs.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const WRITE: i8 = 4;
const DENY: i8 = 2;

/// The fence of a topic.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gate<'a> {
    pub(super) topic: &'a TopicStatus,
    pub(super) means: Means,
    pub(super) is_closed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Means {
    Entry,
    Acl,
    /// With the reason.
    None(&'static str),
}

/// Reads the fences of topics. ACLs reach each broker with a delay.
pub(super) async fn inspect<'a>(
    source: &Source,
    topics: &[&'a TopicStatus],
) -> Result<Vec<Gate<'a>>, Problem> {
    let names: Vec<String> = topics.iter().map(|topic| topic.stored.name.to_string()).collect();
    let configs = source.topic_configs(&names).await?.into_iter().collect::<Result<Vec<_>, _>>()?;
    let is_kafka = configs.iter().any(|config| value(config, READ_ONLY).is_none());
    let acls = if is_kafka { topic_acls(source, Target::Any).await? } else { None };
    let patterns = patterns(acls.as_deref().unwrap_or_default());
    let fenced = fenced(acls.as_deref());
    let gates = topics.iter().zip(configs).map(|(topic, config)| {
        let name = topic.stored.name.as_str();
        let means = if value(&config, ORIGIN) == Some(FOLLOWING) {
            Means::None("it follows another cluster")
        } else if !is_kafka {
            Means::Entry
        } else if acls.is_none() {
            Means::None("the source has no authorizer")
        } else if has_acl(&patterns, name) {
            Means::Acl
        } else {
            // Either only super users write, or `allow.everyone.if.no.acl.found` is set.
            Means::None("it has no ACL, and the first one could lock out its readers")
        };
        Gate { topic, means, is_closed: value(&config, READ_ONLY) == Some("true") || fenced.contains(name) }
    });
    Ok(gates.collect())
}

/// Sets or lifts fences. Idempotent.
pub(super) async fn set(
    part: &Part,
    source: &Source,
    gates: &[Gate<'_>],
    is_closed: bool,
) -> Result<(), Problem> {
    let mut requests = Vec::new();
    for gates in gates.chunks(gates.len().div_ceil(REQUESTS_MAX).max(1)) {
        requests.push(request(part, source, gates, is_closed));
    }
    // A request that is still running could set a fence after it was lifted.
    join_all(requests).await.into_iter().collect()
}

async fn request(part: &Part, source: &Source, gates: &[Gate<'_>], is_closed: bool) -> Result<(), Problem> {
    part.check_lease()?;
    let change = ConfigChange { name: READ_ONLY.to_owned(), value: is_closed.then(|| true.to_string()) };
    let resources = Vec::from_iter(
        names(gates, Means::Entry)
            .map(|name| ((ConfigResource::TOPIC, name.to_owned()), vec![change.clone()])),
    );
    let acls = Vec::from_iter(names(gates, Means::Acl).map(acl));
    let outcomes = if !resources.is_empty() {
        let altered = source.call(Target::Any, &AlterConfigs { resources }).await?;
        altered.results.into_iter().map(|result| result.outcome).collect()
    } else if acls.is_empty() {
        Vec::new()
    } else if is_closed {
        source.call(Target::Any, &CreateAcls { acls }).await?.results
    } else {
        let deleted = source.call(Target::Any, &DeleteAcls { acls }).await?;
        deleted.results.into_iter().map(|(outcome, _)| outcome).collect()
    };
    outcomes.iter().try_for_each(|outcome| source.check(outcome.error, "fence"))?;
    Ok(())
}

/// Whether all brokers know the ACLs of these fences.
pub(super) async fn is_everywhere(source: &Source, gates: &[Gate<'_>]) -> Result<bool, Problem> {
    let wanted = BTreeSet::from_iter(names(gates, Means::Acl));
    if wanted.is_empty() {
        return Ok(true);
    }
    for broker in source.metadata(Some(&[])).await?.brokers {
        let acls = topic_acls(source, Target::Broker(broker.node_id)).await?;
        if !fenced(acls.as_deref()).is_superset(&wanted) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether an ACL is the fence of a topic.
pub(super) fn is_fence(found: &Acl) -> bool {
    *found == acl(&found.name)
}

/// The types and names of the patterns for topics.
pub(super) fn patterns(acls: &[Acl]) -> BTreeSet<(i8, &str)> {
    acls.iter()
        .filter(|acl| acl.resource_type == TOPIC)
        .map(|acl| (acl.pattern_type, acl.name.as_str()))
        .collect()
}

pub(super) fn has_acl(patterns: &BTreeSet<(i8, &str)>, topic: &str) -> bool {
    let prefixes = (1..=topic.len()).filter_map(|end| Some((PREFIXED, topic.get(..end)?)));
    prefixes.chain([(LITERAL, topic), (LITERAL, "*")]).any(|pattern| patterns.contains(&pattern))
}

async fn topic_acls(source: &Source, target: Target<'_>) -> Result<Option<Vec<Acl>>, Problem> {
    Ok(source.acls(target, AclFilter { resource_type: TOPIC, ..AclFilter::ALL }).await?)
}

fn fenced(acls: Option<&[Acl]>) -> BTreeSet<&str> {
    acls.into_iter().flatten().filter(|acl| is_fence(acl)).map(|acl| acl.name.as_str()).collect()
}

fn names<'a>(gates: &[Gate<'a>], means: Means) -> impl Iterator<Item = &'a str> {
    gates.iter().filter(move |gate| gate.means == means).map(|gate| gate.topic.stored.name.as_str())
}

fn acl(topic: &str) -> Acl {
    let (name, principal, host) = (topic.to_owned(), "User:*".to_owned(), "*".to_owned());
    Acl {
        resource_type: TOPIC,
        name,
        pattern_type: LITERAL,
        principal,
        host,
        operation: WRITE,
        permission_type: DENY,
    }
}
