//! Fetches from several partitions: their turns, and their response in JSON.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use carnax_core::error_code::ErrorCode;
use carnax_core::id::PartitionIndex;
use carnax_core::problem::{Problem, ProblemDocument};
use carnax_core::topic::TopicName;
use carnax_frontend_base::cpu_bound::Budget;
use carnax_frontend_base::health::requests::note_problem;
use carnax_frontend_base::metadata_client::feed::Mark;
use carnax_frontend_base::metadata_client::schemas::RecordEncoding;
use futures::future::BoxFuture;

use super::memory::MemoryPermit;
use super::record_writer::RecordWriter;
use super::respond::JsonSpace;
use super::shares::share_records;
use super::{Fetch, FetchRequest, Fetched, ResponseSize};

/// Partitions with less text share a buffer of the response.
const JOINED_BYTES: usize = 64 * 1024;

/// The results of a fetch from several partitions.
#[derive(Debug)]
pub struct FetchedPartitions {
    /// In the order of the request.
    partitions: Vec<FetchedPartition>,
    /// The partition that had the first turn.
    first: usize,
    /// The reserved memory of all partitions.
    pub memory: Option<MemoryPermit>,
}

#[derive(Debug)]
struct FetchedPartition {
    topic: TopicName,
    partition: PartitionIndex,
    result: Result<Fetched, Problem>,
}

impl Fetch {
    /// Fetches from several partitions for one token. Waits until they have enough bytes or an error, for up to `wait` or
    /// until `interrupt` completes. The result includes everything that was acknowledged before the mark `arrived`.
    ///
    /// If there is more than fits, the partitions take turns: each request starts with another one, unless its size is
    /// strict.
    ///
    /// # Errors
    /// Errors that concern all partitions: a failed metadata query, or no memory.
    pub fn fetch_partitions<'a>(
        &'a self,
        mut requests: Vec<FetchRequest>,
        size: ResponseSize,
        wait: Duration,
        arrived: Mark,
        interrupt: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, Result<FetchedPartitions, Problem>> {
        Box::pin(async move {
            let names: Vec<_> =
                requests.iter().map(|request| (request.topic.clone(), request.partition)).collect();
            let token = requests.first().and_then(|request| request.token.clone());

            let first = match size.strict_max_bytes {
                Some(_) => 0,
                None => self.next_first.fetch_add(1, Ordering::Relaxed) % requests.len().max(1),
            };
            requests.rotate_left(first);
            let (mut results, memory) = self.fetch_all(requests, size, wait, arrived, interrupt).await?;
            results.rotate_right(first);

            let mut partitions = Vec::with_capacity(names.len());
            for ((topic, partition), result) in names.into_iter().zip(results) {
                // The response can be a success that has errors for some partitions.
                let result = result.inspect_err(note_problem).map(|(fetched, found)| {
                    self.count(&fetched, token.as_ref(), &found);
                    fetched
                });
                partitions.push(FetchedPartition { topic, partition, result });
            }
            Ok(FetchedPartitions { partitions, first, memory })
        })
    }
}

impl FetchedPartitions {
    /// The result for each partition, in the order of the request, and the reserved memory.
    pub fn into_results(self) -> (Vec<Result<Fetched, Problem>>, Option<MemoryPermit>) {
        (self.partitions.into_iter().map(|partition| partition.result).collect(), self.memory)
    }

    /// The writer for up to `max_records` records in total.
    ///
    /// # Errors
    /// As [`RecordWriter::new`].
    pub async fn writer(
        &self,
        encoding: RecordEncoding,
        fetch: &Fetch,
        max_records: u32,
    ) -> Result<RecordWriter, Problem> {
        RecordWriter::new(encoding, fetch, |budget, used| {
            let records_max = self.records_max(max_records);
            for index in turns(self.partitions.len(), self.first) {
                if let Ok(fetched) = &self.partitions[index].result {
                    let _ = fetched.for_each_record(budget, records_max[index], |_, record| {
                        used.add(fetched.topic_id, record)
                    });
                }
            }
        })
        .await
    }

    /// Writes `{"partitions":[…]}` with up to `max_records` records in total, in several buffers.
    pub fn write_json(&self, writer: &RecordWriter, max_records: u32, space: JsonSpace) -> Vec<Bytes> {
        let texts = writer.with_records(|budget| self.write_texts(budget, writer, max_records, space));
        let mut body = Vec::new();
        let mut small = b"{\"partitions\":[".to_vec();
        for (index, text) in texts.into_iter().enumerate() {
            if index > 0 {
                small.push(b',');
            }
            if text.len() < JOINED_BYTES {
                small.extend_from_slice(&text);
            } else {
                body.extend([Bytes::from(std::mem::take(&mut small)), Bytes::from(text)]);
            }
        }
        small.extend_from_slice(b"]}");
        body.push(small.into());
        body
    }

    /// The text of each partition. Only the first record of the response may exceed the space.
    fn write_texts(
        &self,
        budget: &mut Budget,
        writer: &RecordWriter,
        max_records: u32,
        space: JsonSpace,
    ) -> Vec<Vec<u8>> {
        let records_max = self.records_max(max_records);
        let mut texts = vec![Vec::new(); self.partitions.len()];
        let mut left = space;
        for index in turns(self.partitions.len(), self.first) {
            let partition = &self.partitions[index];
            let records = if left.bytes == 0 { 0 } else { records_max[index] };
            let mut written = partition.write_json(budget, writer, records, left);
            let is_too_large = written.as_ref().is_err_and(|problem| problem.code == ErrorCode::TooLarge);
            if is_too_large && left.bytes < space.bytes {
                // There may be enough space when this partition has the first turn.
                written = partition.write_json(budget, writer, 0, left);
            }
            left.first_may_exceed &= records == 0 || written.is_err();
            texts[index] = written.unwrap_or_else(|problem| partition.write_error(&problem));
            left.bytes = left.bytes.saturating_sub(texts[index].len());
            left.escaped_bytes = left.escaped_bytes.saturating_sub(2 * texts[index].len());
        }
        texts
    }

    /// The maximum number of records for each partition.
    fn records_max(&self, max_records: u32) -> Vec<u32> {
        let order = || turns(self.partitions.len(), self.first);
        let records: Vec<u64> = order()
            .map(|index| self.partitions[index].result.as_ref().map_or(0, Fetched::records_max))
            .collect();

        let mut limits = vec![0; self.partitions.len()];
        for (index, share) in order().zip(share_records(&records, max_records)) {
            limits[index] = u32::try_from(share).unwrap_or(u32::MAX);
        }
        limits
    }
}

impl FetchedPartition {
    /// # Errors
    /// That of the partition, or [`write_fields`](Fetched::write_fields).
    fn write_json(
        &self,
        budget: &mut Budget,
        writer: &RecordWriter,
        max_records: u32,
        space: JsonSpace,
    ) -> Result<Vec<u8>, Problem> {
        let fetched = self.result.as_ref().map_err(Problem::clone)?;
        let mut out = self.start();
        fetched.write_fields(&mut out, budget, writer, max_records, space)?;
        Ok(out)
    }

    fn write_error(&self, problem: &Problem) -> Vec<u8> {
        let mut out = self.start();
        out.extend_from_slice(b"\"error\":");
        let document = ProblemDocument::from_problem(problem, None);
        serde_json::to_writer(&mut out, &document).expect("a problem can be written to memory");
        out.push(b'}');
        out
    }

    fn start(&self) -> Vec<u8> {
        let Self { topic, partition, .. } = self;
        // Topic names need no escaping.
        format!("{{\"topic\":\"{topic}\",\"partition\":{partition},").into_bytes()
    }
}

/// The order in which `count` partitions have their turns.
fn turns(count: usize, first: usize) -> impl Iterator<Item = usize> {
    (first..count).chain(0..first)
}
