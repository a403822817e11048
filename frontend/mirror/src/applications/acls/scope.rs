//! Limits the ACLs of a source to the names that a mirror selects.
//!
//! A prefix stays a prefix, so that it also decides about later names. It is replaced by single names where the mirror
//! selects no whole prefix, or where it would reach a topic that this cluster has of its own.

use std::collections::BTreeSet;
use std::ops::Bound;

use carnax_core::problem::Problem;
use carnax_rpc::acl::{ACLS_MAX, Acl, Pattern, Permission, ResourceType, WILDCARD};

use crate::applications::conflict;

pub(super) struct Scope {
    pub(super) topics: Names,
    pub(super) groups: Names,
    pub(super) transactional_ids: Names,
}

/// The selected names of one type of resource.
#[derive(Clone)]
pub(super) struct Names {
    /// The patterns that select all names with a prefix.
    prefixes: Vec<String>,
    pub(super) known: BTreeSet<String>,
    /// The names that no copied ACL may reach.
    pub(super) local: BTreeSet<String>,
}

impl Names {
    pub(super) fn new<'a>(patterns: impl Iterator<Item = &'a str>, local: BTreeSet<String>) -> Self {
        let prefixes = patterns.filter_map(|pattern| pattern.strip_suffix('*'));
        let prefixes =
            prefixes.filter(|prefix| !prefix.contains(['*', '?', '['])).map(str::to_owned).collect();
        Self { prefixes, known: BTreeSet::new(), local }
    }

    /// The selected prefixes within one of the source.
    fn within<'a>(&'a self, theirs: &'a str) -> BTreeSet<&'a str> {
        let shared = self.prefixes.iter().filter_map(|own| match own.starts_with(theirs) {
            true => Some(own.as_str()),
            false => theirs.starts_with(own.as_str()).then_some(theirs),
        });
        shared.filter(|prefix| starting_with(&self.local, prefix).next().is_none()).collect()
    }
}

impl Scope {
    pub(super) fn narrowed(&self, acls: &BTreeSet<Acl>) -> Result<BTreeSet<Acl>, Problem> {
        let mut allowed = BTreeSet::new();
        for acl in acls.iter().filter(|acl| acl.permission == Permission::Allow) {
            let prefixes = acl.prefix().into_iter().flat_map(|prefix| self.names(acl).within(prefix));
            allowed.extend(prefixes.map(|prefix| (acl.resource_type, prefix)));
        }
        let mut rows = BTreeSet::new();
        for acl in acls {
            let names = self.names(acl);
            let Some(theirs) = acl.prefix() else {
                rows.extend(names.known.contains(&acl.name).then(|| acl.clone()));
                continue;
            };
            let mut prefixes = names.within(theirs);
            if acl.permission == Permission::Deny {
                // A deny that is too wide to be copied must still hold wherever an allow is.
                let open = allowed
                    .iter()
                    .filter(|(kind, prefix)| *kind == acl.resource_type && prefix.starts_with(theirs));
                let open = Vec::from_iter(
                    open.map(|(_, prefix)| *prefix).filter(|prefix| !is_covered(&prefixes, prefix)),
                );
                prefixes.extend(open);
            }
            let row = |pattern, name: &str| Acl { pattern, name: name.to_owned(), ..acl.clone() };
            rows.extend(prefixes.iter().map(|prefix| match *prefix {
                "" => row(Pattern::Literal, WILDCARD),
                prefix => row(Pattern::Prefixed, prefix),
            }));
            let others = starting_with(&names.known, theirs).filter(|name| !is_covered(&prefixes, name));
            rows.extend(others.filter(|name| *name != WILDCARD).map(|name| row(Pattern::Literal, name)));
            if rows.len() > ACLS_MAX {
                return Err(conflict(format!(
                    "too many ACLs: limit {ACLS_MAX}; leave out --acls, and create them with prefixes"
                )));
            }
        }
        Ok(rows)
    }

    /// Whether an ACL of this cluster applies to a mirrored topic or group.
    pub(super) fn is_reached_by(&self, acl: &Acl) -> bool {
        let known = &self.names(acl).known;
        matches!(acl.resource_type, ResourceType::Topic | ResourceType::Group)
            && acl
                .prefix()
                .map_or(known.contains(&acl.name), |prefix| starting_with(known, prefix).next().is_some())
    }

    fn names(&self, acl: &Acl) -> &Names {
        match acl.resource_type {
            ResourceType::Topic => &self.topics,
            ResourceType::Group => &self.groups,
            _ => &self.transactional_ids,
        }
    }
}

fn starting_with<'a>(names: &'a BTreeSet<String>, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let later = names.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    later.map(String::as_str).take_while(move |name| name.starts_with(prefix))
}

fn is_covered(prefixes: &BTreeSet<&str>, name: &str) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use carnax_rpc::acl::Operation;

    use super::*;

    /// Goal: for every set of patterns, each mirrored topic gets the source's decision, a later topic no more than that,
    /// and a local topic no ACL at all.
    #[test]
    fn decisions_are_equal_for_mirrored_topics_and_absent_for_local_ones() {
        let patterns = [
            (Pattern::Literal, "*"),
            (Pattern::Prefixed, "a"),
            (Pattern::Prefixed, "ab"),
            (Pattern::Literal, "ab1"),
        ];
        let all = Vec::from_iter([Permission::Allow, Permission::Deny].into_iter().flat_map(|permission| {
            patterns.map(|(pattern, name)| Acl {
                principal: "User:*".to_owned(),
                resource_type: ResourceType::Topic,
                pattern,
                name: name.to_owned(),
                operation: Operation::Write,
                permission,
            })
        }));
        let allows = |acls: &BTreeSet<Acl>, name| {
            let applying =
                BTreeSet::from_iter(acls.iter().filter(|acl| acl.applies_to(name)).map(|acl| acl.permission));
            applying == BTreeSet::from([Permission::Allow])
        };
        let selections = [("*", None), ("*", Some("a0")), ("*", Some("z")), ("a*", Some("z")), ("a??", None)];
        for (selection, local) in selections {
            let mut topics =
                Names::new([selection].into_iter(), local.map(str::to_owned).into_iter().collect());
            topics.known.extend(["ab1", "ac1"].map(str::to_owned));
            let scope = Scope { groups: topics.clone(), transactional_ids: topics.clone(), topics };
            for bits in 0..1 << all.len() {
                let theirs = BTreeSet::from_iter(
                    (0..).zip(&all).filter(|(bit, _)| bits >> bit & 1 == 1).map(|(_, acl)| acl.clone()),
                );
                let own = scope.narrowed(&theirs).unwrap();
                assert!(
                    ["ab1", "ac1"].into_iter().all(|name| allows(&own, name) == allows(&theirs, name)),
                    "{theirs:?}"
                );
                assert!(allows(&theirs, "ab2") || !allows(&own, "ab2"), "{theirs:?}");
                assert!(local.is_none_or(|name| own.iter().all(|acl| !acl.applies_to(name))), "{theirs:?}");
                assert!((selection, local) != ("*", None) || own == theirs);
            }
        }
    }
}
