//! Compares all but the records, and lists the ranges of offsets that both clusters hold.

mod groups;
mod offsets;

use std::collections::{BTreeMap, BTreeSet};

use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_core::topic::{ConfigEntries, TopicName};
use carnax_kafka::client::cluster::Topic;
use carnax_rpc::mirror::{Mirror, READ_ONLY, TopicStatus};
use carnax_rpc::{TopicConfig, nearest_entries};
use futures::future::{BoxFuture, try_join_all};

use super::findings::{Findings, MirrorFinding};
use super::records::MirrorRange;
use super::schemas;
use super::uncopied::{Occasion, Selection, survey};
use crate::applications::acls;
use crate::config::{translate, value};
use crate::source::Source;
use crate::{Mirrors, topics};

const CONCURRENT_REQUESTS: usize = 32;
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// The differences, and the ranges whose records remain to be compared.
type Verified = (Vec<MirrorFinding>, Vec<MirrorRange>);

struct Comparison<'a> {
    mirrors: &'a Mirrors,
    source: &'a Source,
    mirror: &'a Mirror,
    now: Timestamp,
    copies: BTreeMap<String, TopicStatus>,
    /// Known once the configurations are compared.
    is_carnax: bool,
    findings: Findings,
}

/// `only` is empty for all topics.
pub fn verify<'a>(
    mirrors: &'a Mirrors,
    name: &'a str,
    only: &'a BTreeSet<TopicName>,
) -> BoxFuture<'a, Result<Verified, Problem>> {
    Box::pin(async move {
        let (status, now) = mirrors.find(name).await?;
        let (mirror, source) = (&status.mirror, mirrors.sources.get(name).await?);
        // The copies are read first, so that they cannot be ahead of the source.
        let mut all = mirrors.topics(mirror.id).await?;
        all.retain(|copy| only.is_empty() || only.contains(&copy.stored.name));
        let mut copies =
            BTreeMap::from_iter(all.iter().map(|copy| (copy.stored.name.to_string(), copy.clone())));
        let originals = source.metadata(None).await?.topics;
        let originals = BTreeMap::from_iter(originals.iter().map(|topic| (topic.name.as_str(), topic)));

        let mut findings = Findings::default();
        let selected = originals.values().filter(|topic| !topic.is_internal).map(|topic| topic.name.as_str());
        let selected = selected.filter(|name| only.is_empty() && mirror.options.selects_topic(name));
        for name in
            selected.chain(only.iter().map(TopicName::as_str)).filter(|name| !copies.contains_key(*name))
        {
            findings.error(name, "the topic is not copied: see `carnax mirror status`");
        }
        if copies.is_empty() {
            findings.error("", "there is no topic to compare");
        }
        copies.retain(|name, copy| is_comparable(copy, originals.get(name.as_str()).copied(), &mut findings));
        let mut comparison =
            Comparison { mirrors, source: &source, mirror, now, copies, is_carnax: false, findings };
        let selection = Selection { name, options: &mirror.options, copies: Some(&all) };
        let (ranges, uncopied) =
            tokio::join!(Box::pin(comparison.run(&all)), survey(mirrors, selection, Occasion::Verify));
        comparison.findings.append(uncopied);
        Ok((comparison.findings.finish(), ranges?))
    })
}

fn is_comparable(copy: &TopicStatus, original: Option<&Topic>, findings: &mut Findings) -> bool {
    let name = copy.stored.name.as_str();
    // A promoted topic can get further partitions.
    let copied = copy
        .partitions
        .iter()
        .filter(|own| own.stored.promoted.is_some() == copy.stored.phase.is_promoted())
        .count();
    match original.map(|original| (topics::is_replaced(copy, original), original.partitions.len())) {
        _ if copy.partitions.is_empty() => {
            findings.warn(name, "not compared: deleted here after its promotion")
        }
        None => findings.error(name, "the source does not list the topic"),
        Some((true, _)) => findings.error(name, "the source has another topic with this name"),
        Some((_, count)) if count != copied => {
            findings.error(name, format!("{count} partitions in the source, {copied} here"));
            return count > copied;
        }
        Some(_) => return true,
    }
    false
}

impl Comparison<'_> {
    async fn run(&mut self, all: &[TopicStatus]) -> Result<Vec<MirrorRange>, Problem> {
        let configs = self.configs().await?;
        let ranges = Box::pin(self.ranges(&configs)).await?;
        Box::pin(self.groups()).await?;
        if self.mirror.options.acls && self.copies.values().any(|copy| !copy.stored.phase.is_promoted()) {
            Box::pin(self.acls()).await?;
        }
        if self.mirror.options.schemas && !all.is_empty() {
            Box::pin(schemas::compare(self.mirrors, self.source, all, &mut self.findings)).await?;
        }
        Ok(ranges)
    }

    /// Returns the configurations in this cluster.
    async fn configs(&mut self) -> Result<BTreeMap<String, TopicConfig>, Problem> {
        let typed = |entries: &ConfigEntries| TopicConfig::from_known_entries(&nearest_entries(entries));
        let configs = self.source.topic_configs(&Vec::from_iter(self.copies.keys().cloned())).await?;
        let later = self.mirrors.topics(self.mirror.id).await?;
        let (pairs, mut all) = (Vec::from_iter(self.copies.values().zip(configs)), BTreeMap::new());
        for chunk in pairs.chunks(CONCURRENT_REQUESTS) {
            let found =
                try_join_all(chunk.iter().map(|(copy, _)| topics::describe(self.mirrors, &copy.stored.name)))
                    .await?;
            for ((copy, config), own) in chunk.iter().zip(found) {
                let (name, config) = (copy.stored.name.as_str(), config.clone()?);
                let mut own = own.map(|own| own.config).unwrap_or_default();
                self.is_carnax = value(&config, READ_ONLY).is_some();
                all.insert(name.to_owned(), typed(&own));
                if copy.stored.phase.is_promoted() {
                    self.findings.warn(name, "not compared after the promotion: later records, configurations, ACLs and compatibility levels");
                    continue;
                }
                // It takes effect at the promotion.
                own.extend(copy.stored.source_config.clone().remove_entry(TIMESTAMP_TYPE));
                let (expected, own) =
                    (typed(&translate(&config).entries).to_entries(), typed(&own).to_entries());
                let is_fence = |entry: &str| entry == READ_ONLY && !topics::is_unfenced(copy, &later);
                for entry in config.iter().map(|entry| &entry.name).filter(|entry| !is_fence(entry)) {
                    let [expected, own] =
                        [&expected, &own].map(|set| set.get(entry).map_or("not set", String::as_str));
                    if expected != own {
                        self.findings
                            .error(name, format!("{entry} is {expected} in the source, and {own} here"));
                    }
                }
            }
        }
        Ok(all)
    }

    async fn acls(&mut self) -> Result<(), Problem> {
        let acls::Differences { change, own } =
            acls::differences(self.mirrors, self.mirror, self.source).await?;
        for (rows, text) in [
            (change.add, "is missing here"),
            (change.remove, "is removed in the source"),
            (own, "is only here"),
        ] {
            for acl in rows {
                self.findings.error(&acl.to_string(), format!("an ACL of {} {text}", acl.principal));
            }
        }
        Ok(())
    }
}
