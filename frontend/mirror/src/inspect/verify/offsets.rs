//! Compares the first and last offsets of partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use carnax_core::id::PartitionIndex;
use carnax_core::offset::Offset;
use carnax_core::problem::Problem;
use carnax_core::topic::{TableMode, TopicName};
use carnax_rpc::TopicConfig;
use carnax_rpc::mirror::{PartitionStatus, TopicStatus};
use tokio::time::sleep;

use super::Comparison;
use crate::inspect::records::{MirrorRange, newest_before};
use crate::source::Bound;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A running copy reaches an offset of the source within this many polls.
const POLLS_MAX: usize = 6;
/// Each takes a fetch. Further partitions that start later here are only reported.
const EXPIRY_CHECKS_MAX: usize = 100;

/// The name of a topic, and an index.
type Partition = (String, i32);

impl Comparison<'_> {
    /// Returns the offsets that both clusters hold. The copy must reach what the source had at the start.
    pub(super) async fn ranges(
        &mut self,
        configs: &BTreeMap<String, TopicConfig>,
    ) -> Result<Vec<MirrorRange>, Problem> {
        let mut partitions = Vec::new();
        for (name, copy) in &self.copies {
            let copied = (0..)
                .zip(&copy.partitions)
                .filter(|(_, own)| own.stored.promoted.is_some() == copy.stored.phase.is_promoted());
            partitions.extend(copied.map(|(index, _)| (name.clone(), index)));
        }
        let due = self.bounds(&partitions, Bound::Stable).await?;
        self.await_copy(&partitions, &due).await?;
        let (starts, ends) =
            (self.bounds(&partitions, Bound::Start).await?, self.bounds(&partitions, Bound::End).await?);
        let (mut ranges, mut uncopied, mut expiry_checks) = (Vec::new(), 0_u64, 0);
        for (((partition, due), start), end) in partitions.iter().zip(due).zip(starts).zip(ends) {
            let (copy, own) = self.partition(partition);
            let (topic, own, config) = (copy.stored.name.clone(), own.clone(), &configs[&partition.0]);
            let (index, is_promoted) =
                (PartitionIndex(partition.1.unsigned_abs()), own.stored.promoted.is_some());
            let (subject, own_end) =
                (format!("{topic}/{index}"), own.stored.promoted.map_or(own.end, |(end, _)| end));
            if own.stored.stop.is_some() {
                self.findings.error(&subject, "the copy has stopped: see `carnax mirror status`");
            } else if end < own_end {
                self.findings.error(&subject, "the source ends before the copy");
            } else if end > own_end && is_promoted {
                self.findings.error(&subject, "the source has records after the offset of the promotion");
            } else if own_end.max(start) < due {
                self.findings.error(&subject, "records of the source are missing here: the copy is behind");
            }
            uncopied = uncopied.saturating_add(end.since(own_end.max(start)));
            if own.log_start.min(own_end) > start {
                expiry_checks += 1;
                if expiry_checks > EXPIRY_CHECKS_MAX
                    || self.may_be_expired(&topic, index, start..own.log_start.min(end), config).await?
                {
                    self.findings.warn(
                        &subject,
                        "not compared: the oldest records of the source, which are already deleted here",
                    );
                } else {
                    self.findings.error(
                        &subject,
                        "the oldest records of the source are deleted here, although they have not expired",
                    );
                }
            } else if own.log_start < start.min(own_end) {
                // A table delays the deletion until its export.
                if is_promoted || config.table.mode != TableMode::Off {
                    self.findings.warn(
                        &subject,
                        "not compared: the oldest records here, which the source has deleted",
                    );
                } else {
                    self.findings.error(
                        &subject,
                        format!(
                            "the source has deleted the records from offset {} that are still here",
                            own.log_start
                        ),
                    );
                }
            }
            let (from, to) = (start.max(own.log_start), end.min(own_end));
            if from < to {
                ranges.push(MirrorRange { topic, partition: index, from, to: Some(to), side: None });
            }
        }
        if uncopied > 0 {
            self.findings.warn("", format!("not compared: {uncopied} offsets that are not copied"));
        }
        Ok(ranges)
    }

    async fn await_copy(&mut self, partitions: &[Partition], due: &[Offset]) -> Result<(), Problem> {
        for _ in 0..POLLS_MAX {
            let is_awaited = |(partition, due): (&Partition, &Offset)| {
                let (copy, own) = self.partition(partition);
                own.end < *due && own.stored.stop.is_none() && !copy.stored.phase.is_promoted()
            };
            if self.mirror.is_paused || !partitions.iter().zip(due).any(is_awaited) {
                break;
            }
            sleep(POLL_INTERVAL).await;
            for topic in self.mirrors.topics(self.mirror.id).await? {
                let known = self.copies.get_mut(topic.stored.name.as_str());
                if let Some(known) = known
                    .filter(|known| known.id == topic.id && known.partitions.len() <= topic.partitions.len())
                {
                    *known = topic;
                }
            }
        }
        Ok(())
    }

    /// Whether retention explains that offsets are deleted only here. Kafka keeps expired records until their segment ends.
    async fn may_be_expired(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
        offsets: Range<Offset>,
        config: &TopicConfig,
    ) -> Result<bool, Problem> {
        if offsets.is_empty() || (config.cleanup_delete && config.retention_bytes.is_some()) {
            return Ok(true);
        }
        let retention = config.retention.filter(|_| config.cleanup_delete);
        let newest = newest_before(self.source, topic, partition, offsets).await?;
        Ok(newest.is_none_or(|time| retention.is_some_and(|retention| self.now.since(time) >= retention)))
    }

    async fn bounds(&self, partitions: &[Partition], bound: Bound) -> Result<Vec<Offset>, Problem> {
        self.source
            .offsets(partitions, bound)
            .await
            .into_iter()
            .map(|offset| Ok(Offset(offset?.unsigned_abs())))
            .collect()
    }

    /// The partitions are listed from `copies`, which afterwards lose neither a topic nor a partition.
    fn partition(&self, (topic, index): &Partition) -> (&TopicStatus, &PartitionStatus) {
        let copy = &self.copies[topic];
        (copy, &copy.partitions[index.unsigned_abs() as usize])
    }
}
