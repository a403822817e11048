//! With a deferrable key, a transaction of PostgreSQL can have two rows with one key. It then inserts the key although it
//! has a row, and its next delete removes one of the two. The table has only one, and loses it.

use std::collections::BTreeMap;

use super::Capture;
use crate::keyed::event::Event;
use crate::keyed::index::KeyHash;
use crate::keyed::info::{Action, Database};
use crate::keyed::lineage::Loss;

#[derive(Debug, Default)]
pub(super) struct Duplicates {
    transaction: u64,
    /// The keys that it has inserted, and whether they are known to have had a row then.
    inserted: BTreeMap<KeyHash, bool>,
    /// Keys that were duplicates if they have a stored row, with their source tables.
    suspects: BTreeMap<KeyHash, String>,
}

impl Capture {
    /// Whether a stored row of this key must be [noted](Self::note_duplicate), unless it is deleted.
    pub fn may_be_duplicate(&self, key: &KeyHash) -> bool {
        self.duplicates.suspects.contains_key(key) && self.truncated.is_empty()
    }

    /// Notes that the source had two rows with a key.
    pub fn note_duplicate(&mut self, key: &KeyHash) {
        if let Some(source) = self.duplicates.suspects.get(key) {
            self.lineage.table(source).loss.get_or_insert(Loss::Duplicates);
        }
    }

    /// `has_row` is `None` unless an earlier event of the export has the key.
    pub(super) fn follow_duplicates(
        &mut self,
        source: &str,
        event: &Event,
        key: KeyHash,
        has_row: impl Fn() -> Option<bool>,
    ) {
        let Some(facts) = event.facts.filter(|facts| facts.database == Database::Postgres) else { return };
        let Some(position) = facts.position else { return };
        let own = &mut self.duplicates;
        if std::mem::replace(&mut own.transaction, position.transaction()) != position.transaction() {
            own.inserted.clear();
        }
        match facts.action {
            Action::Insert => match has_row() {
                Some(false) => {}
                known => _ = own.inserted.insert(key, known.is_some()),
            },
            Action::Delete => match own.inserted.remove(&key) {
                Some(true) => _ = self.lineage.table(source).loss.get_or_insert(Loss::Duplicates),
                Some(false) => _ = own.suspects.insert(key, source.to_owned()),
                None => {}
            },
            Action::Update | Action::Truncate | Action::Read(_) | Action::Reread => {}
        }
    }
}
