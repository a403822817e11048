//! The addresses at which a frontend looks for metadata nodes: its seeds (`--metadata`), and the members of the cluster.
//!
//! A seed is never forgotten. It may be the only way to a member, or lead to a restored cluster.
//!
//! Design: `docs/dev/design/membership.md`.

use std::time::Duration;

use tokio::time::Instant;

/// For how long a list of members is current: from one report of a frontend to the next, with an election between them.
const CURRENT_FOR: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(super) struct Addresses {
    /// The seeds in their order, and then the other members. It is never empty.
    entries: Vec<Entry>,
    /// `None` before the first list of members.
    current_until: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    address: String,
    is_seed: bool,
    membership: Membership,
    /// Whether the address has ever answered; `None` before the first call.
    has_answered: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Membership {
    /// The address was in no list. It may be another name of a member.
    Unknown,
    Member,
    Removed,
}

/// The order in which addresses replace one that has failed, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Preference {
    Usable,
    NeverAnswered,
    JustFailed,
    Removed,
}

impl Addresses {
    /// `seeds` must not be empty.
    pub(super) fn new(seeds: &[String]) -> Self {
        let mut addresses = Self { entries: Vec::new(), current_until: None };
        for seed in seeds {
            addresses.entry(seed).is_seed = true;
        }
        addresses
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().map(|entry| entry.address.as_str())
    }

    pub(super) fn contains(&self, address: &str) -> bool {
        self.all().any(|known| known == address)
    }

    /// Replaces the members, and returns the addresses that have left. An empty list says nothing.
    pub(super) fn set_members(&mut self, members: &[String], now: Instant) -> Vec<String> {
        if members.is_empty() {
            return Vec::new();
        }

        let mut removed = Vec::new();
        for entry in &mut self.entries {
            if entry.membership == Membership::Member && !members.contains(&entry.address) {
                entry.membership = Membership::Removed;
                removed.push(entry.address.clone());
            }
        }
        for member in members {
            self.entry(member).membership = Membership::Member;
        }
        self.entries.retain(|entry| entry.is_seed || entry.membership == Membership::Member);

        self.current_until = Some(now + CURRENT_FOR);
        removed
    }

    /// Whether there was a list of members, which may have changed since.
    pub(super) fn is_outdated(&self, now: Instant) -> bool {
        self.current_until.is_some_and(|end| end <= now)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.current_until = self.current_until.map(|_| now);
    }

    pub(super) fn note_call(&mut self, address: &str, was_answered: bool) {
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.address == address) {
            entry.has_answered = Some(was_answered || entry.has_answered == Some(true));
        }
    }

    /// The address to try after `failed`. While the members are current, it avoids those that would only cost a timeout.
    /// Otherwise all take turns.
    pub(super) fn after(&self, failed: &str, now: Instant) -> &str {
        let is_current = self.current_until.is_some_and(|end| now < end);
        let preference = |entry: &&Entry| match entry {
            Entry { membership: Membership::Removed, .. } if is_current => Preference::Removed,
            Entry { address, .. } if address == failed => Preference::JustFailed,
            Entry { has_answered: Some(false), .. } if is_current => Preference::NeverAnswered,
            _ => Preference::Usable,
        };

        let position = self.all().position(|address| address == failed);
        let (earlier, later) = self.entries.split_at(position.map_or(0, |position| position + 1));
        let best = later.iter().chain(earlier).min_by_key(preference);
        &best.expect("seeds are never removed").address
    }

    fn entry(&mut self, address: &str) -> &mut Entry {
        let position = self.all().position(|known| known == address).unwrap_or(self.entries.len());
        if position == self.entries.len() {
            self.entries.push(Entry {
                address: address.to_owned(),
                is_seed: false,
                membership: Membership::Unknown,
                has_answered: None,
            });
        }
        &mut self.entries[position]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is an address.
    fn list(letters: &str) -> Vec<String> {
        letters.chars().map(String::from).collect()
    }

    /// The next six addresses if all calls fail.
    fn turns(addresses: &Addresses, first: &str, now: Instant) -> String {
        let turns = std::iter::successors(Some(first), |failed| Some(addresses.after(failed, now)));
        turns.skip(1).take(6).collect()
    }

    #[test]
    fn removed_members_are_dropped_and_removed_seeds_are_the_last_resort() {
        let now = Instant::now();
        let mut addresses = Addresses::new(&list("ab"));
        assert_eq!(addresses.set_members(&list("abc"), now), list(""));
        assert_eq!(turns(&addresses, "a", now), "bcabca");

        assert_eq!(addresses.set_members(&list("de"), now), list("abc"));
        assert_eq!(addresses.set_members(&[], now), list(""));
        assert_eq!(turns(&addresses, "c", now), "dedede");
        assert_eq!(turns(&addresses, "d", now + CURRENT_FOR), "eabdea", "a restore may be behind the seeds");

        addresses.set_members(&list("a"), now);
        assert_eq!(turns(&addresses, "d", now), "aaaaaa");
    }

    #[test]
    fn seeds_are_used_if_the_members_are_unreachable() {
        let now = Instant::now();
        let mut addresses = Addresses::new(&list("xy"));
        addresses.set_members(&list("ab"), now);
        addresses.note_call("x", true);
        for address in ["x", "a", "b"] {
            addresses.note_call(address, false);
        }
        assert_eq!(turns(&addresses, "x", now), "yxyxyx");

        assert!(!addresses.is_outdated(now));
        addresses.expire(now);
        assert!(addresses.is_outdated(now));
        assert_eq!(turns(&addresses, "x", now), "yabxya");
    }
}
