//! `carnax schema import`: reads both registries, and writes what the destination lacks.
//!
//! Deleted versions are copied and then deleted, because old records still have their ids.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use carnax::registry::{Deleted, Registry, SubjectVersion};
use clap::Args;
use futures::{StreamExt, stream};
use serde_json::json;

use crate::exit::UsageError;
use crate::interrupt::{Interrupted, Interrupts};
use crate::options::GlobalOptions;
use crate::output::{Output, message};
use crate::parse;
use crate::words::counted;

const CREDENTIALS_VARIABLE: &str = "CARNAX_FROM_CREDENTIALS";
const PARALLEL_REQUESTS: usize = 4;
/// Four times what the registry of a cluster can store.
const SCHEMAS_BYTES_MAX: usize = 256 * 1024 * 1024;

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// URL of the other registry. If it needs a login, set CARNAX_FROM_CREDENTIALS to USER:PASSWORD or to a bearer token
    url: String,
    /// Read the CA bundle for that URL from a PEM file [default: the CAs of the operating system]
    #[arg(long, env = "CARNAX_FROM_CA_FILE", value_name = "FILE", value_parser = parse::path())]
    from_ca_file: Option<PathBuf>,
}

/// A subject and the number of a version.
type Key = (String, u32);

/// What a registry contains.
#[derive(Debug, Default)]
struct Contents {
    versions: BTreeMap<Key, SubjectVersion>,
    deleted: BTreeSet<Key>,
    /// By subject; without one, the level of the registry.
    levels: BTreeMap<Option<String>, String>,
}

impl Import {
    pub(super) async fn run(
        self,
        global: &GlobalOptions,
        destination: &Registry,
        out: &mut Output,
    ) -> anyhow::Result<()> {
        let source = self.source(global)?;
        let existing = Contents::read(destination).await?;
        let wanted = Contents::read(&source).await.with_context(|| format!("cannot read {}", self.url))?;

        // A registry that is already in the mode IMPORT was left by an import that was killed.
        let mode = destination.mode().await?.replace("IMPORT", "READWRITE");
        let mut interrupts = Interrupts::new()?;
        destination.set_mode("IMPORT").await?;
        let result = tokio::select! {
            result = wanted.write(destination, &existing) => result,
            () = interrupts.next() => Err(Interrupted.into()),
        };
        let restored = destination.set_mode(&mode).await;
        restored.context("the registry is still in the mode IMPORT: repeat the command")?;
        result?;

        let present = wanted.versions.keys().filter(|key| existing.versions.contains_key(key)).count();
        let imported = wanted.versions.len() - present;
        Ok(out.document(&json!({ "imported": imported, "present": present }), |_| {
            format!("imported {}; {present} were already present\n", counted(imported, "version"))
        })?)
    }

    /// A client without the access token of the cluster.
    fn source(&self, global: &GlobalOptions) -> anyhow::Result<Registry> {
        ensure!(
            !self.url.contains('@'),
            UsageError("credentials in the URL: set CARNAX_FROM_CREDENTIALS=USER:PASSWORD instead")
        );
        let options = GlobalOptions {
            endpoint: vec![self.url.clone()],
            ca_file: self.from_ca_file.clone(),
            ..global.clone()
        };
        let registry = options.builder_without_token()?.build_registry()?;
        let authorization = match std::env::var(CREDENTIALS_VARIABLE).unwrap_or_default().trim() {
            "" => return Ok(registry),
            login if login.contains(':') => format!("Basic {}", BASE64_STANDARD.encode(login)),
            token => format!("Bearer {token}"),
        };
        registry.with_authorization(&authorization).context(CREDENTIALS_VARIABLE)
    }
}

impl Contents {
    async fn read(registry: &Registry) -> anyhow::Result<Self> {
        let mut contents = Self::default();
        let subjects = registry.subjects(Deleted::Included).await?;
        contents.levels.extend(registry.compatibility(None).await?.map(|level| (None, level)));
        let mut bytes = 0;
        for subject in subjects {
            // Each context has ids of its own.
            if subject.starts_with(":.") {
                message(&format!("warning: subject {subject:?} is skipped: contexts are not supported"));
                continue;
            }
            // In this order, a version that is registered meanwhile does not count as deleted.
            let all = registry.versions(&subject, Deleted::Included).await?;
            let live = BTreeSet::from_iter(registry.versions(&subject, Deleted::Excluded).await?);
            let mut versions = stream::iter(all)
                .map(|number| registry.version(&subject, Some(number)))
                .buffered(PARALLEL_REQUESTS);
            while let Some(version) = versions.next().await.transpose()? {
                bytes += version.source.text.len();
                ensure!(
                    bytes <= SCHEMAS_BYTES_MAX,
                    "schemas too large: limit {SCHEMAS_BYTES_MAX} bytes in total"
                );
                let key = (subject.clone(), version.version);
                if !live.contains(&version.version) {
                    contents.deleted.insert(key.clone());
                }
                contents.versions.insert(key, version);
            }
            let level = registry.compatibility(Some(&subject)).await?;
            contents.levels.extend(level.map(|level| (Some(subject.clone()), level)));
        }
        Ok(contents)
    }

    /// Prints each refused version, and fails after it has written the others.
    async fn write(&self, destination: &Registry, existing: &Self) -> anyhow::Result<()> {
        let order = self.references_first();
        let mut refused = BTreeSet::new();
        for &key in &order {
            let (version, failure) =
                (&self.versions[key], format!("cannot import version {} of {:?}", key.1, key.0));
            // The destination may have another schema under the number of a refused version.
            if version.source.references.iter().any(|to| refused.contains(&(to.subject.clone(), to.version)))
            {
                message(&format!("{failure}: it refers to a refused version"));
                refused.insert(key.clone());
            } else if existing.versions.get(key) != Some(version)
                && let Err(error) = destination.import(version).await
            {
                if !error.code().is_some_and(|code| code.starts_with("422") || code == "413") {
                    return Err(error).context(failure);
                }
                message(&format!("{failure}: {error}"));
                refused.insert(key.clone());
            }
        }
        let deleted =
            order.into_iter().rev().filter(|key| self.deleted.contains(key) && !refused.contains(key));
        for (subject, number) in deleted {
            if destination.versions(subject, Deleted::Excluded).await?.contains(number) {
                destination.delete(subject, Some(*number)).await?;
            }
        }
        for (subject, level) in &self.levels {
            if existing.levels.get(subject) != Some(level) {
                destination.set_compatibility(subject.as_deref(), level).await?;
                if subject.is_none() {
                    message(&format!("the default compatibility level is now {level}"));
                }
            }
        }
        let (count, total) = (refused.len(), self.versions.len());
        ensure!(count == 0, "{count} of {total} versions were refused; all others are imported");
        Ok(())
    }

    /// All versions, each after those that it references. The destination refuses missing and circular references.
    fn references_first(&self) -> Vec<&Key> {
        let mut order = Vec::new();
        let mut visited = BTreeSet::new();
        let mut stack: Vec<_> = self.versions.keys().rev().map(|key| (key, false)).collect();
        while let Some((key, is_ready)) = stack.pop() {
            if is_ready {
                order.push(key);
            } else if visited.insert(key) {
                stack.push((key, true));
                for reference in &self.versions[key].source.references {
                    let found = self.versions.get_key_value(&(reference.subject.clone(), reference.version));
                    stack.extend(found.map(|(key, _)| (key, false)));
                }
            }
        }
        order
    }
}
