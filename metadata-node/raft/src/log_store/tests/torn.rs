//! Torn writes and damage, with a current, an outdated and a missing record of the acknowledged end.
//!
//! Every byte and every set of sectors is tried on the scanner. Opening a log needs fsyncs, so it gets fewer forms.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::*;
use crate::OpenLogError;
use crate::log_store::rewrite::files;
use crate::log_store::tail::{Tail, scan};

/// The record of an entry without its payload.
const OVERHEAD: usize = 42;

/// A log with the writes of the entries 0..2, 2..4 and 4..7.
#[derive(Clone)]
struct Image {
    entry_bytes: usize,
    files: BTreeMap<PathBuf, Vec<u8>>,
    /// `log.end` after each write.
    ends: Vec<Vec<u8>>,
    /// Where the last write begins in the newest file.
    start: usize,
}

fn read_files(directory: &Path, suffix: &str) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = files(&directory.join("log"), suffix).unwrap();
    paths.iter().map(|path| (path.strip_prefix(directory).unwrap().into(), fs::read(path).unwrap())).collect()
}

fn open(directory: &Path, file_bytes: usize) -> Result<Log, OpenLogError> {
    DiskLog::open(&directory.join("log"), file_bytes, Flushes::default()).map(Log::Disk)
}

impl Image {
    /// With `rotates`, entry 4 fills the first file.
    async fn new(entry_bytes: usize, rotates: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let record = entry_bytes + OVERHEAD;
        let mut log = open(directory.path(), if rotates { 5 * record } else { FILE_BYTES }).unwrap();
        log.save_vote(&vote(3)).await.unwrap();
        let mut ends = Vec::new();
        for write in [0..2, 2..4, 4..7] {
            append(&mut log, entries(write, entry_bytes)).await.unwrap().await.unwrap().unwrap();
            ends.push(fs::read(directory.path().join("log.end")).unwrap());
        }
        drop(log);
        let files = read_files(directory.path(), "wal");
        assert_eq!(files.len(), 1 + usize::from(rotates));
        let start = if rotates { 0 } else { files.values().next().unwrap().len() - 3 * record };
        Self { entry_bytes, files, ends, start }
    }

    fn newest(&self) -> &[u8] {
        self.files.values().next_back().unwrap()
    }

    fn with(&self, file: usize, change: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut image = self.clone();
        change(image.files.values_mut().nth(file).unwrap());
        image
    }

    /// The newest file with each subset of the sectors of the last write.
    fn holes(&self, sector_bytes: usize) -> Vec<Vec<u8>> {
        let mut forms = vec![self.newest().to_vec()];
        for sector in self.start / sector_bytes..self.newest().len().div_ceil(sector_bytes) {
            for mut form in forms.clone() {
                let end = ((sector + 1) * sector_bytes).min(form.len());
                form[(sector * sector_bytes).max(self.start)..end].fill(0);
                forms.push(form);
            }
        }
        forms
    }

    /// The number of entries before the first difference from the newest file.
    fn intact(&self, form: &[u8]) -> u64 {
        let same = form.iter().zip(self.newest()).take_while(|(a, b)| a == b).count();
        let lost = (self.newest().len() - same).div_ceil(self.entry_bytes + OVERHEAD);
        7 - (if self.start == 0 { lost.min(2) } else { lost }) as u64
    }

    fn write(&self, end: Option<usize>) -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("log")).unwrap();
        for (name, content) in &self.files {
            fs::write(directory.path().join(name), content).unwrap();
        }
        if let Some(write) = end {
            fs::write(directory.path().join("log.end"), &self.ends[write]).unwrap();
        }
        directory
    }

    /// Checks that the log opens with `count` entries, keeps what it removes, and can be continued.
    async fn assert_opens(&self, end: Option<usize>, count: u64) {
        let directory = self.write(end);
        let mut log = open(directory.path(), FILE_BYTES).unwrap();
        assert_eq!(log.read_vote().await.unwrap(), Some(vote(3)));
        assert_eq!(entry_count(&mut log, self.entry_bytes).await, count);

        let (name, before) = self.files.iter().rfind(|(_, content)| !content.is_empty()).unwrap();
        let mut kept = fs::read(directory.path().join(name)).unwrap_or_default();
        kept.extend(read_files(directory.path(), "torn").into_values().flatten());
        assert!(kept == *before, "the removed bytes must be kept");

        append(&mut log, entries(count..count + 1, self.entry_bytes)).await.unwrap().await.unwrap().unwrap();
        drop(log);
        assert!(read_files(directory.path(), "wal").values().all(|file| scan(file).1 == Tail::Empty));
    }

    /// Returns the reason.
    fn assert_refused(&self, end: Option<usize>) -> String {
        let directory = self.write(end);
        let opened = open(directory.path(), FILE_BYTES);
        let Err(OpenLogError::Damaged { reason, .. }) = opened else { panic!("{end:?}: {opened:?}") };
        assert!(read_files(directory.path(), "wal") == self.files, "a damaged log must stay unchanged");
        reason.to_string()
    }
}

#[tokio::test]
async fn no_torn_form_is_taken_for_damage() {
    for rotates in [false, true] {
        let image = Image::new(500, rotates).await;
        for form in image.holes(512) {
            for length in image.start..=form.len() {
                let mut cut = form[..length].to_vec();
                for extended in [length, form.len()] {
                    cut.resize(extended, 0);
                    let (valid, tail) = scan(&cut);
                    assert!(valid >= image.start && tail != Tail::Changed, "{length} of {extended}");
                    assert_eq!(cut[..valid], image.newest()[..valid]);
                }
            }
        }
    }
}

#[tokio::test]
async fn a_sector_can_end_at_any_byte_of_a_record() {
    // The odd length of the record puts its copies at all positions in a sector.
    let image = Image::new(9, false).await;
    let file = image.newest()[image.start..][..9 + OVERHEAD].repeat(520);
    for shift in 0..9 + OVERHEAD {
        let mut form = file.clone();
        form[shift * 512..][..512].fill(0);
        assert_eq!(scan(&form).1, Tail::Hole, "sector {shift}");
    }
}

#[tokio::test]
async fn no_flipped_bit_is_taken_for_a_torn_write() {
    let image = Image::new(60, false).await;
    for bit in 0..8 * image.newest().len() {
        let mut form = image.newest().to_vec();
        form[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(scan(&form).1, Tail::Changed, "bit {bit}");
    }
}

#[tokio::test]
async fn missing_sectors_open_unless_their_write_was_acknowledged() {
    for (sector_bytes, rotates) in [(512, false), (512, true), (4_096, false), (4_096, true)] {
        let image = Image::new(sector_bytes, rotates).await;
        for (index, form) in image.holes(sector_bytes).into_iter().enumerate().skip(1) {
            let count = image.intact(&form);
            let torn = image.with(rotates.into(), |file| *file = form);
            torn.assert_opens(Some(index % 2), count).await;
            torn.assert_refused(Some(2));
        }
    }
}

#[tokio::test]
async fn a_prefix_opens_also_without_the_acknowledged_end() {
    for rotates in [false, true] {
        let image = Image::new(500, rotates).await;
        let full = image.newest().len();
        for length in [image.start, image.start + 7, full - 300] {
            for extended in [length, full + 4_096] {
                let torn = image.with(rotates.into(), |file| {
                    file.truncate(length);
                    file.resize(extended, 0);
                });
                for end in [Some(1), None] {
                    torn.assert_opens(end, image.intact(torn.newest())).await;
                }
                torn.assert_refused(Some(2));
            }
        }
    }
}

#[tokio::test]
async fn a_file_can_be_torn_only_until_the_next_one_is_written() {
    let torn = Image::new(500, true).await.with(0, |file| file.truncate(file.len() - 9));
    torn.with(1, Vec::clear).assert_opens(Some(1), 4).await;
    for end in [Some(0), None] {
        torn.assert_refused(end);
        torn.with(1, |file| file.truncate(7)).assert_refused(end);
    }
}

#[tokio::test]
async fn a_refusal_names_the_length_at_which_the_log_opens() {
    for rotates in [false, true] {
        let image = Image::new(500, rotates).await;
        let changed = image.with(0, |file| file[1_600] ^= 1);
        let hole = image.with(0, |file| file[1_536..2_048].fill(0));
        for (damaged, end) in [(&changed, Some(0)), (&changed, None), (&hole, Some(1)), (&hole, None)] {
            let reason = damaged.assert_refused(end);
            let valid = reason.split_once(".wal has ").unwrap().1.split_once(' ').unwrap().0;
            let mut rest = damaged.with(0, |file| file.truncate(valid.parse().unwrap()));
            rest.files = rest.files.into_iter().take(1).collect();
            rest.assert_opens(None, 2).await;
        }
    }
}

#[tokio::test]
async fn the_copy_of_a_torn_write_is_purged_with_the_log() {
    let directory = Image::new(500, false).await.with(0, |file| file.push(0)).write(Some(2));
    let mut log = open(directory.path(), 1_000).unwrap();
    append(&mut log, entries(7..12, 500)).await.unwrap().await.unwrap().unwrap();
    for (index, copies) in [(3, 1), (11, 0)] {
        log.purge(entries(index..index + 1, 500)[0].log_id).await.unwrap();
        assert_eq!(read_files(directory.path(), "torn").len(), copies);
    }
}
