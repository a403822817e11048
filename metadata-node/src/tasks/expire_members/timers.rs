//! How long things have lasted, on the session clock. Pure: time is passed as an argument.

use std::collections::BTreeMap;
use std::time::Duration;

/// The beginnings of all current things, such as the phases of groups.
#[derive(Debug)]
pub(super) struct Timers<K> {
    /// The term of the leadership in which the times were measured.
    term: Option<u64>,
    since: BTreeMap<K, Duration>,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { term: None, since: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Replaces the things by the current ones, each with its timeout, and returns those that have lasted for their
    /// timeout in this term.
    pub(super) fn due(
        &mut self,
        term: Option<u64>,
        current: impl Iterator<Item = (K, Duration)>,
        now: Duration,
    ) -> Vec<K> {
        let before = std::mem::take(&mut self.since);
        let is_same_term = self.term == term;
        self.term = term;
        let mut due = Vec::new();
        for (key, timeout) in current {
            let since = before.get(&key).copied().filter(|_| is_same_term).unwrap_or(now);
            self.since.insert(key.clone(), since);
            if now.saturating_sub(since) >= timeout {
                due.push(key);
            }
        }
        due
    }

    /// Starts the time of a thing anew.
    pub(super) fn restart(&mut self, key: &K, now: Duration) {
        if let Some(since) = self.since.get_mut(key) {
            *since = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thing_is_due_after_its_timeout_and_each_has_its_own_time() {
        let mut timers = Timers::default();
        let timeout = Duration::from_secs(2);
        let mut due = |seconds, keys: &[&'static str]| {
            let now = Duration::from_secs(seconds);
            let due = timers.due(Some(1), keys.iter().map(|key| (*key, timeout)), now);
            due.iter().for_each(|key| timers.restart(key, now));
            due
        };
        assert!(due(10, &["a"]).is_empty());
        assert!(due(11, &["a", "b"]).is_empty());
        assert_eq!(due(12, &["a", "b"]), ["a"]);
        assert_eq!(due(13, &["a", "b"]), ["b"], "a was restarted");
        assert_eq!(due(14, &["a"]), ["a"]);
        assert!(due(15, &[]).is_empty());
        assert!(due(17, &["a"]).is_empty(), "it had ended meanwhile");
        let mut due = |term, seconds| {
            timers.due(Some(term), std::iter::once(("a", timeout)), Duration::from_secs(seconds)).len()
        };
        assert_eq!((due(2, 20), due(2, 21), due(2, 22)), (0, 0, 1), "a new leadership");
    }
}
