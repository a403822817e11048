//! Examines the source of a mirror, and compares it with the copy. Frontends read the records, one page per request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{MirrorOptions, mirror_request};
use crate::admin::Admin;
use crate::error::RequestError;

const CONCURRENT_PARTITIONS: usize = 4;
/// Together, more than two polls of the source.
const REPEATS: usize = 6;
const REPEAT_AFTER: Duration = Duration::from_secs(2);

/// What a check or a comparison has found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MirrorFinding {
    /// How much it matters.
    pub severity: MirrorSeverity,
    /// A human-readable description.
    pub text: String,
    /// The topics, partitions, groups or schemas to which it applies; empty for the whole source.
    pub subjects: Vec<String>,
}

/// How much a finding matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MirrorSeverity {
    /// A fact.
    Note,
    /// It works, with a restriction.
    Warning,
    /// It would not work, or the clusters differ.
    #[serde(other)]
    Error,
}

#[derive(Deserialize)]
struct Report {
    findings: Vec<MirrorFinding>,
    #[serde(default)]
    ranges: Vec<Range>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Range {
    topic: String,
    partition: u32,
    from: u64,
    to: Option<u64>,
    side: Option<String>,
}

#[derive(Deserialize)]
struct Page {
    next_offset: u64,
    skipped: bool,
    end_offset: u64,
    records: u64,
    difference: Option<String>,
    source_keys: BTreeMap<String, Option<u64>>,
    copy_keys: BTreeMap<String, Option<u64>>,
}

/// Why a comparison ends early.
enum Stop {
    Found(MirrorFinding),
    Failed(RequestError),
}

impl Admin {
    /// Finds what would not work if a mirror were created. An unreachable source is a finding.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn check_mirror(
        &self,
        name: &str,
        options: &MirrorOptions,
    ) -> Result<Vec<MirrorFinding>, RequestError> {
        let request = mirror_request(Method::POST, name, "/check").json(options)?;
        Ok(self.send(&request, true).await?.json::<Report>()?.findings)
    }

    /// Compares topics, or all if there are none, with their source: configurations, positions, schemas, and the records up
    /// to the first difference in each partition. Meanwhile, it adds the equal ones to `records`.
    ///
    /// # Errors
    /// `unavailable` or `conflict` if the source cannot be read; any other [`RequestError`].
    pub async fn verify_mirror(
        &self,
        name: &str,
        topics: &[String],
        records: &AtomicU64,
    ) -> Result<Vec<MirrorFinding>, RequestError> {
        let Report { mut findings, ranges } = self.settled_report(name, topics).await?;
        let comparisons = stream::iter(ranges).map(|range| self.compare_partition(name, range, records));
        let mut comparisons = comparisons.buffer_unordered(CONCURRENT_PARTITIONS);
        while let Some(result) = comparisons.next().await {
            match result {
                Ok(()) => {}
                Err(Stop::Failed(error)) => return Err(error),
                Err(Stop::Found(finding)) => findings.push(finding),
            }
        }
        Ok(findings)
    }

    /// The copy is always some seconds behind, so only the errors that stay count.
    async fn settled_report(&self, name: &str, topics: &[String]) -> Result<Report, RequestError> {
        let request = mirror_request(Method::POST, name, "/verify").json(&json!({ "topics": topics }))?;
        let mut report: Report = self.send(&request, true).await?.json()?;
        for _ in 0..REPEATS {
            let errors = report.findings.iter().filter(|finding| finding.severity == MirrorSeverity::Error);
            let earlier: BTreeMap<_, _> = errors
                .map(|error| (error.text.clone(), BTreeSet::from_iter(error.subjects.clone())))
                .collect();
            if earlier.is_empty() {
                break;
            }
            tokio::time::sleep(REPEAT_AFTER).await;
            report = self.send(&request, true).await?.json()?;
            for MirrorFinding { severity, text, subjects } in &mut report.findings {
                let stays = earlier.get(text).is_some_and(|known| {
                    subjects.is_empty() || subjects.iter().any(|one| known.contains(one))
                });
                if *severity == MirrorSeverity::Error && !stays {
                    *severity = MirrorSeverity::Warning;
                    text.insert_str(0, "still changing: ");
                }
            }
        }
        Ok(report)
    }

    async fn compare_partition(&self, name: &str, range: Range, records: &AtomicU64) -> Result<(), Stop> {
        // For each key of a compacted topic, the offset of its value in the source and in the copy.
        let mut keys: BTreeMap<String, [Option<u64>; 2]> = BTreeMap::new();
        let end = self
            .read_pages(name, range.clone(), &mut |page| {
                records.fetch_add(page.records, Ordering::Relaxed);
                for (side, found) in [page.source_keys, page.copy_keys].into_iter().enumerate() {
                    found.into_iter().for_each(|(key, offset)| keys.entry(key).or_default()[side] = offset);
                }
                if page.skipped {
                    keys.clear();
                }
            })
            .await?;
        keys.retain(|_, [source, copy]| source != copy);
        // Either cluster may have removed a value because of a record after the range.
        for side in ["source", "copy"] {
            if !keys.is_empty() {
                let tail = Range { from: end, to: None, side: Some(side.to_owned()), ..range.clone() };
                self.read_pages(name, tail, &mut |page| {
                    for key in page.source_keys.keys().chain(page.copy_keys.keys()) {
                        keys.remove(key);
                    }
                })
                .await?;
            }
        }
        match keys.into_values().filter_map(|[source, copy]| source.max(copy)).min() {
            Some(offset) => Err(range.error(format!("offset {offset}: the last value of this key differs"))),
            None => Ok(()),
        }
    }

    /// Returns the offset after the last page.
    async fn read_pages(
        &self,
        name: &str,
        mut range: Range,
        visit: &mut (dyn FnMut(Page) + Send),
    ) -> Result<u64, Stop> {
        let mut stalls = 0;
        loop {
            let request =
                mirror_request(Method::POST, name, "/verify/records").json(&range).map_err(Stop::Failed)?;
            let page: Page =
                self.send(&request, true).await.and_then(|response| response.json()).map_err(Stop::Failed)?;
            if let Some(difference) = page.difference {
                return Err(range.error(difference));
            }
            stalls = if page.next_offset > range.from { 0 } else { stalls + 1 };
            range.from = page.next_offset;
            range.to = range.to.or((!page.skipped).then_some(page.end_offset));
            visit(page);
            if range.to.is_some_and(|to| range.from >= to) {
                return Ok(range.from);
            } else if stalls > REPEATS {
                return Err(range.error(format!(
                    "offset {}: one cluster returns no records from this offset on",
                    range.from
                )));
            } else if stalls > 0 {
                tokio::time::sleep(REPEAT_AFTER).await;
            }
        }
    }
}

impl Range {
    fn error(&self, text: String) -> Stop {
        let subjects = vec![format!("{}/{}", self.topic, self.partition)];
        Stop::Found(MirrorFinding { severity: MirrorSeverity::Error, text, subjects })
    }
}
