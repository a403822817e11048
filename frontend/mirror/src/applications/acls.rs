//! Copies ACLs, so that both clusters decide alike about the mirrored topics and groups.

mod scope;

use std::collections::BTreeSet;

use carnax_core::problem::Problem;
use carnax_kafka::client::cluster as kafka;
use carnax_rpc::acl::{
    Acl, AclFilter, AclPage, ChangeAcls, ListAcls, Operation, Pattern, Permission, ResourceType, WILDCARD,
};
use carnax_rpc::mirror::{ListCopiedAcls, Mirror, MirrorChange};
use carnax_rpc::{Call, ListTopics};

use self::scope::{Names, Scope};
use super::conflict;
use crate::source::{Source, Target};
use crate::{Mirrors, fence, topics};

const TOPICS_PER_PAGE: u32 = 1_000;
const ACLS_PER_COMMAND: usize = 1_000;

pub(crate) struct Differences {
    /// The change that the next copy makes.
    pub(crate) change: ChangeAcls,
    /// The ACLs of this cluster that apply to mirrored names, and that the source lacks.
    pub(crate) own: Vec<Acl>,
}

/// Adds what the source has, and removes the mirror's own rows that it no longer has.
pub(super) async fn copy(mirrors: &Mirrors, mirror: &Mirror, source: &Source) -> Result<(), Problem> {
    let ChangeAcls { mut add, mut remove } = differences(mirrors, mirror, source).await?.change;
    let (denies, allows) = (take(&mut add, Permission::Deny), take(&mut remove, Permission::Allow));
    // No step allows more than the states before and after.
    for (rows, adds) in [(denies, true), (allows, false), (add, true), (remove, false)] {
        for rows in rows.chunks(ACLS_PER_COMMAND) {
            let (add, remove) = if adds { (rows.to_vec(), Vec::new()) } else { (Vec::new(), rows.to_vec()) };
            mirrors.change(MirrorChange::Acls(mirror.id, ChangeAcls { add, remove })).await?;
            tracing::info!(mirror = mirror.name, rows = rows.len(), adds, "ACLs copied");
        }
    }
    Ok(())
}

pub(crate) async fn differences(
    mirrors: &Mirrors,
    mirror: &Mirror,
    source: &Source,
) -> Result<Differences, Problem> {
    let (id, options) = (mirror.id, &mirror.options);
    let copied = list(mirrors, |after| ListCopiedAcls { mirror: id, after }).await?;
    let existing = list(mirrors, |after| ListAcls { filter: AclFilter::default(), after }).await?;
    let earlier = mirrors.topics(id).await?;
    let theirs = source.acls(Target::Any, kafka::AclFilter::ALL).await?;
    let mut theirs =
        theirs.ok_or_else(|| conflict("the source has no authorizer; leave out --acls".to_owned()))?;
    let later = mirrors.topics(id).await?;

    // While the mirror may have a fence for a topic, that row stays as it is here.
    let unfenced = BTreeSet::from_iter(
        earlier.iter().filter(|topic| topics::is_unfenced(topic, &later)).map(|topic| topic.id),
    );
    let fenced = BTreeSet::from_iter(
        later.iter().filter(|topic| !unfenced.contains(&topic.id)).map(|topic| topic.stored.name.as_str()),
    );
    theirs.retain(|acl| {
        !(fence::is_fence(acl) && fenced.contains(acl.name.as_str()))
            || translate(acl).is_ok_and(|own| copied.contains(&own))
    });
    let theirs = BTreeSet::from_iter(theirs.iter().filter_map(|acl| translate(acl).ok()));

    let (promoted, following): (Vec<_>, Vec<_>) =
        later.iter().partition(|topic| topic.stored.phase.is_promoted());
    let promoted = BTreeSet::from_iter(promoted.iter().map(|topic| topic.stored.name.to_string()));
    let is_promoted = |acl: &Acl| {
        acl.resource_type == ResourceType::Topic && acl.prefix().is_none() && promoted.contains(&acl.name)
    };
    let mut topics = Names::new(
        options.topics.iter().map(|pattern| pattern.as_str()),
        local_topics(mirrors, mirror).await?,
    );
    topics.known.extend(following.iter().map(|topic| topic.stored.name.to_string()));
    let mut groups = Names::new(options.groups.iter().map(String::as_str), BTreeSet::new());
    let mut transactional_ids = groups.clone();
    if !options.groups.is_empty() {
        groups.known.extend(
            source
                .groups()
                .await?
                .into_iter()
                .map(|group| group.group_id)
                .filter(|name| options.selects_group(name)),
        );
    }
    for name in options.groups.iter().filter(|pattern| !pattern.contains(['*', '?', '['])) {
        groups.known.insert(name.clone());
        transactional_ids.known.insert(name.clone());
    }
    // An ACL can be older than its topic, and the source forgets a group that has moved.
    for acl in theirs.iter().chain(&copied).filter(|acl| acl.prefix().is_none() && !is_promoted(acl)) {
        let (names, is_selected) = match acl.resource_type {
            ResourceType::Topic => (&mut topics, options.selects_topic(&acl.name)),
            ResourceType::Group => (&mut groups, options.selects_group(&acl.name)),
            _ => (&mut transactional_ids, options.selects_group(&acl.name)),
        };
        names.known.extend((is_selected && !names.local.contains(&acl.name)).then(|| acl.name.clone()));
    }

    let scope = Scope { topics, groups, transactional_ids };
    let wanted = scope.narrowed(&theirs)?;
    let is_own = |acl: &&Acl| !theirs.contains(acl) && !copied.contains(acl) && scope.is_reached_by(acl);
    Ok(Differences {
        own: existing.difference(&wanted).filter(is_own).cloned().collect(),
        change: ChangeAcls {
            add: wanted.difference(&existing).cloned().collect(),
            remove: copied.difference(&wanted).filter(|acl| !is_promoted(acl)).cloned().collect(),
        },
    })
}

/// The row with the pattern of the source, or why it is not copied. A deny for one host applies to all.
pub(crate) fn translate(theirs: &kafka::Acl) -> Result<Acl, &'static str> {
    let known = || {
        Some(Acl {
            principal: theirs.principal.clone(),
            resource_type: ResourceType::from_code(theirs.resource_type)?,
            pattern: Pattern::from_code(theirs.pattern_type)?,
            name: theirs.name.clone(),
            operation: Operation::from_code(theirs.operation)?,
            permission: Permission::from_code(theirs.permission_type)?,
        })
    };
    let acl = known().filter(|acl| acl.check().is_ok()).ok_or("it is not valid here")?;
    if !matches!(acl.resource_type, ResourceType::Topic | ResourceType::Group | ResourceType::TransactionalId)
    {
        Err("only topics, groups and transactional ids are mirrored")
    } else if acl.permission == Permission::Allow && theirs.host != WILDCARD {
        Err("it is limited to a host")
    } else {
        Ok(acl)
    }
}

/// The topics of this cluster that are not of the mirror.
async fn local_topics(mirrors: &Mirrors, mirror: &Mirror) -> Result<BTreeSet<String>, Problem> {
    let (mut names, mut after) = (BTreeSet::new(), None);
    loop {
        let query = ListTopics { prefix: String::new(), after, limit: TOPICS_PER_PAGE, ids: Vec::new() };
        let page = mirrors.client.query(query).await?;
        after = page.topics.last().map(|topic| topic.name.clone());
        let local = page
            .topics
            .iter()
            .filter(|topic| topic.mirror.as_ref().is_none_or(|owner| owner.name != mirror.name));
        names.extend(local.map(|topic| topic.name.to_string()));
        if !page.more {
            return Ok(names);
        }
    }
}

fn take(rows: &mut Vec<Acl>, permission: Permission) -> Vec<Acl> {
    rows.extract_if(.., |acl| acl.permission == permission).collect()
}

async fn list<C>(mirrors: &Mirrors, page: impl Fn(Option<Acl>) -> C) -> Result<BTreeSet<Acl>, Problem>
where
    C: Call<Reply = AclPage> + Clone,
{
    let (mut all, mut after) = (BTreeSet::new(), None);
    loop {
        let AclPage { acls, more } = mirrors.client.query(page(after)).await?;
        after = acls.last().cloned();
        all.extend(acls);
        if !more {
            return Ok(all);
        }
    }
}
