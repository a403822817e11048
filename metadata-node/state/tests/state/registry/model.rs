//! Goal: the registry behaves like a plain list of versions, and no id ever names two schemas.
//! Method: seeded random registrations, imports, deletions, snapshots, and restores that lose a tail.

use std::collections::BTreeMap;

use carnax_core::hash::mix;
use carnax_core::id::Incarnation;
use carnax_metadata_state::{Command, Reply, answer};
use carnax_rpc::{
    FindSchemas, ListSchemaVersions, RegisterSchema, SchemaKey, SchemaReference, SchemaVersion, StoredSchema,
    SubjectVersion, VersionFilter,
};

use super::{begin_incarnation, deletion, key, registration, schema};
use crate::support::{Cluster, read_snapshot, snapshot_bytes};

type Versions = BTreeMap<SubjectVersion, (SchemaVersion, StoredSchema)>;

struct Run {
    random: u64,
    cluster: Cluster,
    versions: Versions,
    /// Every schema that was sent; its position is its GUID.
    sent: Vec<StoredSchema>,
}

impl Run {
    fn below(&mut self, limit: usize) -> usize {
        self.random += 1;
        usize::try_from(mix(self.random) % limit as u64).unwrap()
    }

    fn any_version(&mut self) -> Option<(SubjectVersion, SchemaVersion)> {
        let position = self.below(2 * self.versions.len() + 1);
        self.versions.iter().nth(position).map(|(key, (version, _))| (key.clone(), *version))
    }

    fn numbers(&self, subject: &str) -> Vec<u32> {
        self.versions.keys().filter(|key| key.subject.as_str() == subject).map(|key| key.version).collect()
    }

    fn register(&mut self, subject: &str) {
        let position = self.below(2 * self.sent.len() + 1).min(self.sent.len());
        if position == self.sent.len() {
            let reference = self.any_version().map(|(to, known)| SchemaReference {
                name: "r".to_owned(),
                to,
                id: known.id,
            });
            self.sent
                .push(StoredSchema { references: Vec::from_iter(reference), ..schema(position as u128) });
        }
        let schema = self.sent[position].clone();
        let import = self.any_version().filter(|_| self.below(3) == 0).map(|(_, known)| known);
        let number = import.map_or(self.numbers(subject).pop().unwrap_or(0) + 1, |known| known.version);
        let is_live = |reference: &SchemaReference| {
            self.versions
                .get(&reference.to)
                .is_some_and(|(known, _)| !known.deleted && known.id == reference.id)
        };
        let is_valid = schema.references.iter().all(is_live)
            && import.is_none_or(|known| known.guid == schema.guid)
            && !self.numbers(subject).contains(&number);
        let (id, version) = import.map(|known| (known.id, known.version)).unzip();
        let command = RegisterSchema { id, version, ..registration(&self.cluster, subject, schema.clone()) };
        let outcome = self.cluster.apply(Command::RegisterSchema(command));
        assert_eq!(outcome.is_ok(), is_valid, "{outcome:?}");
        if let Ok(Reply::SchemaRegistered(added)) = outcome {
            assert_eq!((added.version, added.guid), (number, schema.guid));
            assert!(
                self.versions.values().all(|(known, _)| (known.id == added.id) == (known.guid == added.guid))
            );
            self.versions.insert(key(subject, number), (added, schema));
        }
    }

    fn delete(&mut self, subject: &str, permanent: bool) {
        let mut numbers = self.numbers(subject);
        numbers.retain(|_| self.below(2) == 0);
        let mut after = self.versions.clone();
        for number in &numbers {
            after.get_mut(&key(subject, *number)).unwrap().0.deleted = true;
            after.retain(|known, _| !permanent || *known != key(subject, *number));
        }
        let is_valid = after.values().all(|(version, schema)| {
            let holds = |to| after.get(to).is_some_and(|(target, _)| version.deleted || !target.deleted);
            schema.references.iter().all(|reference| holds(&reference.to))
        });
        assert_eq!(
            self.cluster.apply(deletion(&self.cluster, subject, &numbers, permanent)).is_ok(),
            is_valid
        );
        if is_valid {
            self.versions = after;
        }
    }

    fn compare(&self) {
        let all = ListSchemaVersions { filter: VersionFilter::Prefix(String::new()), after: None };
        let expected: Vec<_> =
            self.versions.iter().map(|(key, (version, _))| (key.subject.clone(), *version)).collect();
        assert_eq!(answer::list_schema_versions(&self.cluster.state, &all).versions, expected);
        for sent in &self.sent {
            let found = answer::find_schemas(
                &self.cluster.state,
                &FindSchemas { keys: vec![SchemaKey::Guid(sent.guid)] },
            );
            let id =
                expected.iter().find(|(_, version)| version.guid == sent.guid).map(|(_, version)| version.id);
            assert_eq!(found.ids, [id]);
            assert!(id.is_none_or(|id| *found.schemas[&id] == *sent));
            let mut references = found.schemas.values().flat_map(|schema| &schema.references);
            assert!(references.all(|reference| found.schemas.contains_key(&reference.id)));
        }
    }
}

#[test]
fn random_commands_match_a_list_of_versions() {
    for seed in 0..40 {
        eprintln!("seed {seed}");
        let mut run =
            Run { random: seed << 32, cluster: Cluster::new(), versions: Versions::new(), sent: Vec::new() };
        let mut backup = (run.cluster.state.clone(), Versions::new());
        let mut assigned = BTreeMap::new();
        for _ in 0..100 {
            let subject = ["a", "b", "c"][run.below(3)];
            match run.below(20) {
                0 => {
                    let next = Incarnation(run.cluster.incarnation().0 + 1);
                    (run.cluster.state, run.versions) = backup.clone();
                    begin_incarnation(&mut run.cluster, next);
                }
                1 | 2 => {
                    run.cluster.state = read_snapshot(&snapshot_bytes(&run.cluster.state)).unwrap();
                    backup = (run.cluster.state.clone(), run.versions.clone());
                }
                step @ 3..9 => run.delete(subject, step % 2 == 0),
                _ => run.register(subject),
            }
            run.compare();
            for (version, _) in run.versions.values() {
                assert_eq!(*assigned.entry(version.id).or_insert(version.guid), version.guid);
            }
        }
    }
}
