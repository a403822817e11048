//! The ACLs of one principal, indexed by resource.

use std::collections::BTreeSet;
use std::sync::Arc;

use carnax_core::hash::mix;

use super::row::{Acl, Operation, Pattern, Permission, Resource, ResourceType, WILDCARD};

/// An immutable set of ACLs with the same principal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    /// Sorted.
    rows: Vec<Arc<Acl>>,
    /// A lookup takes one binary search for each of these.
    prefix_lengths: BTreeSet<usize>,
    names: NameFilter,
    admin: Option<Arc<Acl>>,
    has_denies: bool,
}

/// One bit for the hash of each name. Nearly all lookups find nothing, and this spares them the binary search.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct NameFilter(Vec<u64>);

impl NameFilter {
    /// At most one bit in 64 is set.
    fn new(rows: &[Arc<Acl>]) -> Self {
        let mut filter = Self(vec![0; rows.len()]);
        for acl in rows {
            let (word, bit) = filter.position(&acl.name);
            filter.0[word] |= bit;
        }
        filter
    }

    fn may_contain(&self, name: &str) -> bool {
        let (word, bit) = self.position(name);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    fn position(&self, name: &str) -> (usize, u64) {
        let hash =
            mix(name.bytes().fold(0, |hash: u64, byte| hash.wrapping_mul(131).wrapping_add(byte.into())));
        let word = (hash / 64).checked_rem(self.0.len() as u64).and_then(|word| word.try_into().ok());
        (word.unwrap_or(0), 1 << (hash % 64))
    }
}

impl Rules {
    pub fn new(acls: impl IntoIterator<Item = Acl>) -> Self {
        Self::default().changed(&[], acls)
    }

    /// A copy without some ACLs, and then with others.
    #[must_use]
    pub fn changed(&self, remove: &[&Acl], add: impl IntoIterator<Item = Acl>) -> Self {
        let removed: BTreeSet<usize> =
            remove.iter().filter_map(|acl| self.rows.binary_search_by(|row| (**row).cmp(acl)).ok()).collect();
        let kept = (0..self.rows.len())
            .filter(|index| !removed.contains(index))
            .map(|index| Arc::clone(&self.rows[index]));
        let mut rows: Vec<_> = kept.chain(add.into_iter().map(Arc::new)).collect();
        rows.sort();
        rows.dedup();
        let prefixed = rows.iter().filter(|acl| acl.pattern == Pattern::Prefixed);
        Self {
            prefix_lengths: prefixed.map(|acl| acl.name.len()).collect(),
            names: NameFilter::new(&rows),
            admin: rows.iter().find(|acl| acl.operation == Operation::Admin).cloned(),
            has_denies: rows.iter().any(|acl| acl.permission == Permission::Deny),
            rows,
        }
    }

    /// All ACLs in order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.rows.iter().map(|acl| &**acl)
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub fn has_denies(&self) -> bool {
        self.has_denies
    }

    pub(super) fn admin(&self) -> Option<&Acl> {
        self.admin.as_deref()
    }

    /// The ACLs that apply to a resource.
    pub(super) fn on<'a>(&'a self, resource: Resource<'a>) -> impl Iterator<Item = &'a Acl> {
        let name = resource.name();
        let prefixes = self.prefix_lengths.range(..=name.len()).filter_map(|length| name.get(..*length));
        let literals = [(Pattern::Literal, name), (Pattern::Literal, WILDCARD)];
        let keys = literals.into_iter().chain(prefixes.map(|prefix| (Pattern::Prefixed, prefix)));
        keys.filter(|(_, name)| self.names.may_contain(name)).flat_map(move |(pattern, name)| {
            self.starting_at(resource.resource_type(), pattern, name).take_while(move |acl| acl.name == name)
        })
    }

    /// The ACLs for topics whose name or prefix starts with a text.
    pub(super) fn topics_under<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a Acl> {
        Pattern::ALL.iter().flat_map(move |pattern| {
            self.starting_at(ResourceType::Topic, *pattern, start)
                .take_while(move |acl| acl.name.starts_with(start))
        })
    }

    fn starting_at<'a>(
        &'a self,
        kind: ResourceType,
        pattern: Pattern,
        name: &str,
    ) -> impl Iterator<Item = &'a Acl> + use<'a> {
        let first = self
            .rows
            .partition_point(|acl| (acl.resource_type, acl.pattern, &*acl.name) < (kind, pattern, name));
        let rows = self.rows[first..].iter().map(|acl| &**acl);
        rows.take_while(move |acl| (acl.resource_type, acl.pattern) == (kind, pattern))
    }
}
