//! Why an empty node cannot join its cluster, according to the answers of the other nodes.
//!
//! Design: `docs/dev/design/membership.md`.

use std::collections::BTreeMap;

use super::bootstrap::BootstrapDocument;

/// What a node has answered to a request to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Answer {
    /// It has an empty folder too.
    Empty,
    Silent(String),
    /// It has named another node as the leader.
    Referred(String),
    Refused(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// It may end by itself, or when another node is started.
    Temporary(String),
    /// No node has the log, unless one of the `silent` ones has. They are addresses from the creation of the cluster that
    /// `--bootstrap` lacks, so they have probably been replaced.
    NoLog { silent: Vec<String> },
}

impl Obstacle {
    /// `answers` are by address, and lack this node. Silence proves nothing: the node may be down, or loading its state.
    pub(super) fn new(
        answers: &BTreeMap<String, Answer>,
        document: &BootstrapDocument,
        bootstrap: &[String],
    ) -> Self {
        // A shorter list may lack nodes that still exist.
        let is_list_complete = bootstrap.len() >= document.voters.len().max(1);
        let mut silent = Vec::new();
        let mut awaited = None;
        let mut referral = None;
        for (address, answer) in answers {
            match answer {
                Answer::Refused(refusal) => return Self::Temporary(refusal.clone()),
                Answer::Referred(refusal) => referral = Some(refusal),
                Answer::Silent(failure) if bootstrap.contains(address) || !is_list_complete => {
                    awaited = Some(failure)
                }
                Answer::Silent(_) => silent.push(address.clone()),
                Answer::Empty => {}
            }
        }

        match awaited {
            _ if let Some(refusal) = referral => {
                Self::Temporary(format!("{refusal}, but does not answer this node"))
            }
            Some(failure) => Self::Temporary(format!("{failure}; start the other metadata nodes")),
            None if bootstrap.is_empty() && document.voters.is_empty() => {
                Self::Temporary("no other node of the cluster is known".to_owned())
            }
            None => Self::NoLog { silent },
        }
    }

    /// The cause, and what to do.
    pub(super) fn sentence(&self, has_backup: bool) -> String {
        let silent = match self {
            Self::Temporary(cause) => {
                return format!("the node has an empty folder, and waits to join: {cause}");
            }
            Self::NoLog { silent } => silent,
        };

        let others = if silent.is_empty() {
            "that --bootstrap lists all nodes".to_owned()
        } else {
            format!("that the former nodes at {} no longer exist", silent.join(", "))
        };
        let remedy = if has_backup {
            "run `carnax-metadata-node restore` (docs/operate/backup.md#restore)"
        } else {
            "create a new cluster with an empty prefix in --object-store, because this one has no backup"
        };
        format!(
            "all metadata nodes have empty folders, but the object store has a cluster: check their volumes and --dir, and \
             {others}; if the folders are lost, {remedy}"
        )
    }
}

#[cfg(test)]
mod tests {
    use carnax_core::id::ClusterId;
    use carnax_core::time::Timestamp;

    use super::*;
    use crate::startup::bootstrap::new_document;

    /// Each letter is an address. This node has the first one in `bootstrap`.
    fn sentence(founders: &str, bootstrap: &str, empty: &str, running: &str) -> String {
        let list = |letters: &str| Vec::from_iter(letters.chars().map(String::from));
        let answer = |address: &String| match address {
            address if empty.contains(address) => Answer::Empty,
            address if running.contains(address) => Answer::Refused("no leader".to_owned()),
            _ => Answer::Silent("refused".to_owned()),
        };
        let others =
            list(founders).into_iter().chain(list(bootstrap)).filter(|other| *other != bootstrap[..1]);
        let answers = others.map(|address| (address.clone(), answer(&address))).collect();

        let cluster = ClusterId::from_parts(Timestamp::EPOCH, 1);
        let document = new_document(cluster, 1, &founders[..1], &list(founders), Timestamp::EPOCH);
        Obstacle::new(&answers, &document, &list(bootstrap)).sentence(true)
    }

    #[test]
    fn a_restore_is_advised_only_if_no_node_is_left_to_wait_for() {
        for (founders, bootstrap, empty, running, is_advised) in [
            ("abc", "abc", "bc", "", true),
            ("a", "a", "", "", true),
            ("abc", "def", "ef", "", true),
            ("abc", "abc", "b", "", false),
            ("abc", "abc", "b", "c", false),
            ("abc", "def", "ef", "a", false),
            ("abc", "d", "", "", false),
            ("a", "bca", "c", "", false),
        ] {
            let text = sentence(founders, bootstrap, empty, running);
            assert_eq!(
                text.contains("restore"),
                is_advised,
                "{founders} {bootstrap} {empty} {running}: {text}"
            );
        }
        assert!(sentence("abc", "def", "ef", "").contains("former nodes at a, b, c"));
        assert!(!Obstacle::NoLog { silent: Vec::new() }.sentence(false).contains("restore"));
    }
}
