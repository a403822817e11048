//! Copies ACLs as literal rows for the mirrored topics and groups, so that a pattern of the source reaches nothing else.

use std::collections::BTreeSet;

use carnax_core::problem::Problem;
use carnax_kafka::client::cluster as kafka;
use carnax_rpc::Call;
use carnax_rpc::acl::{
    ACLS_MAX, ALL_USERS, Acl, AclFilter, AclPage, ChangeAcls, ListAcls, Operation, Pattern, Permission,
    ResourceType, WILDCARD,
};
use carnax_rpc::mirror::{ListCopiedAcls, Mirror, MirrorChange};

use super::conflict;
use crate::source::{Source, Target};
use crate::{Mirrors, fence};

const ACLS_PER_COMMAND: usize = 1_000;

/// Adds what the source has, and removes the mirror's own rows that it no longer has.
pub(super) async fn copy(mirrors: &Mirrors, mirror: &Mirror, source: &Source) -> Result<(), Problem> {
    let ChangeAcls { mut add, mut remove } = differences(mirrors, mirror, source).await?;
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

/// The change that the next copy makes.
pub(crate) async fn differences(
    mirrors: &Mirrors,
    mirror: &Mirror,
    source: &Source,
) -> Result<ChangeAcls, Problem> {
    let id = mirror.id;
    let mut copied = list(mirrors, |after| ListCopiedAcls { mirror: id, after }).await?;
    let existing = list(mirrors, |after| ListAcls { filter: AclFilter::default(), after }).await?;
    let mut topics = mirrors.topics(id).await?;
    topics.retain(|topic| !topic.stored.phase.is_promoted());
    let topics = BTreeSet::from_iter(topics.iter().map(|topic| topic.stored.name.to_string()));
    copied.retain(|acl| acl.resource_type == ResourceType::Group || topics.contains(&acl.name));

    let theirs = source.acls(Target::Any, kafka::AclFilter::ALL).await?;
    let theirs =
        theirs.ok_or_else(|| conflict("the source has no authorizer; leave out --acls".to_owned()))?;
    let theirs = Vec::from_iter(theirs.iter().filter_map(|acl| translate(acl).ok()));
    let mut groups = BTreeSet::from_iter(source.groups().await?.into_iter().map(|group| group.group_id));
    // The source forgets a group that has moved.
    let named = theirs.iter().chain(&copied).filter(|acl| acl.resource_type == ResourceType::Group);
    groups.extend(named.filter(|acl| acl.pattern == Pattern::Literal).map(|acl| acl.name.clone()));
    groups.retain(|name| name != WILDCARD && mirror.options.selects_group(name));

    let wanted = narrowed(&theirs, &topics, &groups)?;
    let add = wanted.difference(&existing).cloned().collect();
    Ok(ChangeAcls { add, remove: copied.difference(&wanted).cloned().collect() })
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
    let allows = acl.permission == Permission::Allow;
    if fence::is_fence(theirs) {
        Err("it is identical to the ACL that fences a promoted topic")
    } else if !matches!(acl.resource_type, ResourceType::Topic | ResourceType::Group) {
        Err("only topics and groups are mirrored")
    } else if allows && theirs.host != WILDCARD {
        Err("it is limited to a host")
    } else if allows && acl.principal == ALL_USERS {
        Err("it would allow all users and tokens of this cluster")
    } else {
        Ok(acl)
    }
}

fn narrowed(
    acls: &[Acl],
    topics: &BTreeSet<String>,
    groups: &BTreeSet<String>,
) -> Result<BTreeSet<Acl>, Problem> {
    let mut rows = BTreeSet::new();
    for acl in acls {
        let names = if acl.resource_type == ResourceType::Topic { topics } else { groups };
        let first = acl.prefix().unwrap_or(&acl.name).to_owned();
        let matched = names.range(first..).take_while(|name| acl.applies_to(name));
        rows.extend(matched.map(|name| Acl { pattern: Pattern::Literal, name: name.clone(), ..acl.clone() }));
        if rows.len() > ACLS_MAX {
            return Err(conflict(format!(
                "too many ACLs: limit {ACLS_MAX}; leave out --acls, and create them with prefixes"
            )));
        }
    }
    Ok(rows)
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
