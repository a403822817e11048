//! The report of a restore.

use std::fmt;

use carnax_core::id::{ClusterId, Incarnation, LogIndex, NodeId, TopicId};
use carnax_core::offset::Offset;
use carnax_core::time::{Timestamp, Utc};
use carnax_core::topic::TopicName;
use serde::{Deserialize, Serialize};

/// The restored and the lost data.
#[derive(Debug, Clone, Serialize)]
pub struct Restored {
    /// The id of the new cluster.
    pub cluster: ClusterId,
    pub incarnation: Incarnation,
    /// The id of its first node.
    pub node: NodeId,
    /// The address of that node.
    pub address: String,
    /// The number of voters that it needs before it accepts appends.
    pub voters_wanted: u32,
    /// The object store whose backup was read.
    pub object_store: String,
    /// The cluster that wrote this backup.
    pub former_cluster: ClusterId,
    /// The incarnation whose backup was read.
    pub restored_from: Incarnation,
    /// The snapshot that was read; none if the archive begins with the first entry.
    pub snapshot_index: Option<LogIndex>,
    /// The size of that snapshot.
    pub snapshot_bytes: u64,
    /// The number of archive objects that were read.
    pub archive_objects: u64,
    /// Their bytes.
    pub archive_bytes: u64,
    /// The number of log entries that were applied after the snapshot.
    pub entries_replayed: u64,
    /// The last archived entry. All later entries are lost.
    pub last_archived_index: LogIndex,
    /// The log time of that entry.
    pub last_archived_log_time: Timestamp,
    /// The age of that entry.
    pub last_archived_age_seconds: u64,
    /// The number of topics.
    pub topics: u64,
    /// The number of partitions.
    pub partitions: u64,
    /// The number of segment objects.
    pub segments: u64,
    /// The number of objects with records that were written after the end of the archive.
    pub tail_objects: u64,
    /// Their bytes.
    pub tail_bytes: u64,
    /// The number of their records. At most this many acknowledged records are lost.
    pub tail_records: u64,
    /// The number of these records whose topics are not in the archive.
    pub tail_records_of_unknown_topics: u64,
    /// The largest number of lost records without an object: small appends to topics with `append.durability=quorum`.
    pub inline_records: u64,
    /// The number of such topics at the end of the archive, apart from the audit log.
    pub quorum_topics: u64,
    /// The number of records in transactions that were open at the end of the archive. They are aborted, even if their
    /// commit was acknowledged later.
    pub aborted_records: u64,
    /// Objects after the end of the archive that are damaged, with the reasons.
    pub tail_unreadable: Vec<String>,
    /// The number of unreferenced merged objects and manifest pages, from merges after the end of the archive.
    pub unreferenced_merged_objects: u64,
    /// Missing and truncated objects that the new cluster refers to. Their records cannot be read.
    pub missing_objects: Named,
    /// Missing or damaged manifest pages. The records that they refer to cannot be read, and objects that they may
    /// refer to are not deleted.
    pub unusable_pages: Named,
    /// Periods in which leaders with `--backup off` deleted objects that the restored state may refer to. Empty if a
    /// later snapshot includes these deletions.
    pub without_backup: Vec<WithoutBackup>,
    /// The number of objects from after the end of the archive that are deleted, or in a dry run would be.
    pub tail_objects_deleted: u64,
    /// The offsets that are skipped in each partition, so that none is assigned twice.
    pub skipped: Vec<SkippedOffsets>,
    /// Damaged parts of the backup, with the reasons.
    pub damaged: Vec<String>,
    /// The inconsistent parts of the state that were dropped, with the reasons.
    pub dropped: Named,
    /// The number of archived appends that were refused after rows of the snapshot were dropped. At most this many
    /// acknowledged ones are lost, and later records of their partitions may have lower offsets than before.
    pub refused_appends: u64,
    /// The offsets of the records in missing objects and unusable pages.
    pub missing_offsets: Named,
    /// Whether these offsets were turned into gaps.
    pub missing_skipped: bool,
    /// Missing files of tables.
    pub missing_table_files: Named,
    /// Whether the backup could be read to its end, and the bucket has all objects that it needs.
    pub complete: bool,
    /// Whether nothing was changed.
    pub dry_run: bool,
    /// In a dry run: why the restore itself would be refused. It would fail with the first reason.
    pub refusals: Vec<String>,
    /// Whether the dry run only tests the backup: the cluster runs, the bucket is a standby, or the role cannot write.
    pub is_backup_test: bool,
    /// The report of the copy; present only with `--into` or `--until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<Copied>,
    /// Present only if a standby was promoted. The numbers of lost records then include only what it had begun to copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promoted>,
    /// Present only if the restored cluster was fenced. The numbers of lost records omit what its successor has acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub successor: Option<Successor>,
}

/// The standby for which a cluster was fenced.
#[derive(Debug, Clone, Serialize)]
pub struct Successor {
    /// The location of its bucket; none if the request for the fence was deleted.
    pub location: Option<String>,
    /// Whether `standby cancel --force` has declared it lost.
    pub is_given_up: bool,
}

impl fmt::Display for Successor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.location.as_deref().unwrap_or("an unknown bucket"))
    }
}

/// What the promotion of a standby adds to the report.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Promoted {
    /// Whether the primary was fenced, so that nothing is lost.
    pub planned: bool,
    /// The new cluster has everything that the primary had acknowledged at this time.
    pub moment: Timestamp,
}

/// What a restore into another place adds to the report.
#[derive(Debug, Clone, Serialize)]
pub struct Copied {
    /// The object store of the new cluster.
    pub into: Option<String>,
    /// The earliest time that the backup has.
    pub backup_from: Timestamp,
    /// The earliest time for which the bucket must still have all objects.
    pub complete_from: Timestamp,
    /// The number of objects that this run has written.
    pub objects: u64,
    /// Their bytes.
    pub bytes: u64,
    /// What the new cluster lacks, because it would disturb the original one.
    pub removed: Vec<String>,
}

/// A period in which leaders deleted objects without waiting for an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct WithoutBackup {
    /// The incarnation of the leaders.
    pub incarnation: Incarnation,
    /// The last log entry before the first deletion.
    pub since: LogIndex,
}

/// A number of objects, with the names of the first ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    /// The total number.
    pub count: u64,
    /// The names of the first ones, at most [`Named::FIRST_MAX`].
    pub first: Vec<String>,
}

impl Named {
    /// The maximum number of names.
    pub const FIRST_MAX: usize = 100;

    pub(super) fn of(names: impl IntoIterator<Item: fmt::Display>) -> Self {
        let mut named = Self::default();
        names.into_iter().for_each(|name| named.add(name));
        named
    }

    pub(super) fn add(&mut self, name: impl fmt::Display) {
        self.count += 1;
        if self.first.len() < Self::FIRST_MAX {
            self.first.push(name.to_string());
        }
    }
}

/// A range of offsets without records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SkippedOffsets {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: u32,
    /// The first skipped offset.
    pub from: Offset,
    /// The offset of the next append.
    pub to: Offset,
    /// The number of records of this partition in objects after the end of the archive.
    pub tail_records: u64,
}

/// The alternate form, `{:#}`, omits the instructions for starting the nodes.
impl fmt::Display for Restored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let restored = if self.dry_run { "would restore" } else { "restored" };
        writeln!(
            f,
            "{restored} incarnation {} as incarnation {}, cluster {}",
            self.restored_from, self.incarnation, self.cluster
        )?;
        writeln!(f, "  from         {}", self.source())?;
        let snapshot = match self.snapshot_index {
            Some(index) => format!("snapshot {index} ({} bytes)", self.snapshot_bytes),
            None => "no snapshot".to_owned(),
        };
        writeln!(
            f,
            "  read         {snapshot}, {} log entries in {} archive objects ({} bytes)",
            self.entries_replayed, self.archive_objects, self.archive_bytes
        )?;
        writeln!(
            f,
            "  contents     {} topics, {} partitions, {} objects",
            self.topics, self.partitions, self.segments
        )?;
        writeln!(
            f,
            "  last entry   {}, written at {:.3}, {} s ago",
            self.last_archived_index,
            Utc(self.last_archived_log_time),
            self.last_archived_age_seconds
        )?;
        self.write_loss(f)?;
        if self.aborted_records > 0 {
            writeln!(
                f,
                "               {} records of open transactions, which are aborted",
                self.aborted_records
            )?;
        }
        self.write_access(f)?;
        self.write_skipped(f)?;
        self.write_damage(f)?;
        self.write_dropped(f)?;
        self.write_copy(f)?;
        if !self.complete {
            writeln!(
                f,
                "  incomplete   the bucket lacks data, see above and docs/reference/restore.md#the-bucket-is-incomplete"
            )?;
        }
        for refusal in &self.refusals {
            writeln!(f, "  refused      without --dry-run: {refusal}")?;
        }
        if self.dry_run {
            return write!(f, "dry run: nothing was changed");
        }
        if f.alternate() {
            return Ok(());
        }
        write!(
            f,
            "start node {} at {} with this folder, then further nodes with empty folders until the cluster \
             has {} voters",
            self.node, self.address, self.voters_wanted
        )
    }
}

impl Restored {
    /// Names the former cluster and the bucket, for people.
    pub fn source(&self) -> String {
        format!("cluster {} in {}", self.former_cluster, self.object_store)
    }

    fn write_loss(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.promotion {
            None => self.write_tail(f)?,
            Some(Promoted { planned: true, .. }) => {
                let is = if self.dry_run { "would be" } else { "is" };
                writeln!(
                    f,
                    "  lost         nothing: the former primary {is} fenced, and refuses reads and writes"
                )?;
            }
            Some(Promoted { moment, .. }) => {
                writeln!(f, "  lost         what the former primary acknowledged after {:.3}", Utc(moment))?;
                if self.dry_run {
                    writeln!(
                        f,
                        "               or less, if the promotion can still read the bucket in --primary"
                    )?;
                }
                writeln!(
                    f,
                    "               it is not fenced: stop it, or run `standby fence` when its bucket is back"
                )?;
                if let count @ 1.. = self.tail_objects_deleted {
                    writeln!(f, "  to delete    {count} objects that were copied without their entries")?;
                }
            }
        }
        self.successor.iter().try_for_each(|successor| {
            let time = Utc(self.last_archived_log_time);
            writeln!(f, "  fenced       this cluster lacks what its successor in {successor} acknowledged after {time:.3}")
        })
    }

    fn write_access(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lost = match self.promotion {
            Some(Promoted { planned: true, .. }) => return Ok(()),
            Some(Promoted { moment, .. }) => format!("all after {:.3}", Utc(moment)),
            None if self.damaged.is_empty() => "those that were reported as not in the backup".to_owned(),
            None => "all after the last readable entry".to_owned(),
        };
        writeln!(
            f,
            "  access       repeat revocations, other changes of access, and removals of data: {lost}"
        )
    }

    fn write_tail(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "  lost         at most {} records in {} later objects ({} bytes), {} of them in unknown topics",
            self.tail_records, self.tail_objects, self.tail_bytes, self.tail_records_of_unknown_topics
        )?;
        let fate = match (self.tail_objects_deleted, self.dry_run) {
            (0, _) => "are kept in the bucket",
            (_, false) => "are deleted",
            (_, true) => "would be deleted (--discard-tail)",
        };
        writeln!(f, "               these objects {fate}")?;
        if self.inline_records > 0 && self.quorum_topics == 0 {
            writeln!(
                f,
                "               the last audit records, and small appends to a topic that got append.durability=quorum \
                 after the last entry"
            )?;
        } else if self.inline_records > 0 {
            writeln!(
                f,
                "               at most {} records of small appends, which have no object (append.durability=quorum)",
                self.inline_records
            )?;
        }
        Ok(())
    }

    fn write_skipped(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offsets: u64 = self.skipped.iter().map(|skipped| skipped.to.since(skipped.from)).sum();
        writeln!(f, "  skipped      {offsets} offsets in {} partitions", self.skipped.len())?;
        // A standby has only a part of the tail, so its numbers would understate the loss.
        for skipped in
            self.skipped.iter().filter(|skipped| skipped.tail_records > 0 && self.promotion.is_none())
        {
            let SkippedOffsets { topic, partition, from, to, tail_records, .. } = skipped;
            writeln!(
                f,
                "               {topic}/{partition}: offsets {from} to {to}, {tail_records} records may be \
                 lost"
            )?;
        }
        Ok(())
    }

    fn write_dropped(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.dropped.count > 0 {
            writeln!(f, "  dropped      {} inconsistent parts", self.dropped.count)?;
            self.dropped.first.iter().try_for_each(|part| writeln!(f, "               {part}"))?;
        }
        if self.refused_appends > 0 {
            writeln!(
                f,
                "  refused      {} later appends, possibly because of that: their records are lost, and the offsets after \
                 them may be lower than before",
                self.refused_appends
            )?;
        }
        Ok(())
    }

    fn write_copy(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(Copied { into, backup_from, complete_from, objects, bytes, removed }) = &self.copy else {
            return Ok(());
        };
        writeln!(f, "  history      --until can go back to {:.3}", Utc(*complete_from))?;
        if backup_from < complete_from {
            writeln!(f, "               and to {:.3} as far as the objects still exist", Utc(*backup_from))?;
        }
        removed.iter().try_for_each(|removed| writeln!(f, "  left out     {removed}"))?;
        let Some(into) = into else { return Ok(()) };
        if self.dry_run {
            return writeln!(f, "  into         {into}");
        }
        writeln!(
            f,
            "  copied       {objects} objects ({bytes} bytes); the original cluster and its bucket are unchanged"
        )?;
        writeln!(f, "               all new servers need --object-store {into}")
    }

    fn write_damage(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for WithoutBackup { incarnation, since } in &self.without_backup {
            writeln!(
                f,
                "  backup gap   incarnation {incarnation} ran with --backup off after log entry {since}: \
                 objects that this cluster refers to may have been deleted"
            )?;
        }
        let offsets = if self.missing_skipped {
            "ranges of offsets: skipped, consumers continue after them"
        } else {
            "ranges of offsets: consumers stop there; put the objects back, or restore with --skip-missing"
        };
        let tables = if self.missing_skipped && self.copy.is_some() {
            "table files: these tables are exported again from the log"
        } else {
            "table files: put them back, or drop the table and enable it again"
        };
        let missing = [
            ("objects, or their ends: their records cannot be read", &self.missing_objects),
            ("manifest pages: records that they refer to cannot be read", &self.unusable_pages),
            (offsets, &self.missing_offsets),
            (tables, &self.missing_table_files),
        ];
        for (description, objects) in missing {
            if objects.count > 0 {
                writeln!(f, "  missing      {} {description}", objects.count)?;
                objects.first.iter().try_for_each(|name| writeln!(f, "               {name}"))?;
            }
        }
        for damaged in self.damaged.iter().chain(&self.tail_unreadable) {
            writeln!(f, "  damaged      {damaged}")?;
        }
        Ok(())
    }
}
