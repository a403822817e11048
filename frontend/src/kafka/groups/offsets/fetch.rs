//! OffsetFetch.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use carnax_core::access::{Operation, Resource};
use carnax_core::error_code::ErrorCode;
use carnax_core::metadata::FetchOffsets;
use carnax_core::problem::Problem;
use carnax_kafka::KafkaError;
use carnax_kafka::message::group_offsets::{
    CommittedOffset, FetchedGroupOffsets, OffsetFetchGroup, OffsetFetchRequest, OffsetFetchResponse,
};

use super::super::check_group;
use super::super::response_size::{NO_ROOM, RESPONSE_BYTES_MAX, ResponseSize};
use super::NO_OFFSET;
use crate::access::Caller;
use crate::kafka::error;
use crate::kafka::server::{KafkaServer, report};

/// Offsets per page of a query.
const PAGE_OFFSETS: u32 = 1_000;

/// The partitions of each topic; `None` for all that have an offset.
type Wanted = Option<BTreeMap<String, BTreeSet<i32>>>;
/// The offset and metadata of each partition, by topic.
type Committed = BTreeMap<String, BTreeMap<i32, (i64, String)>>;

pub(in crate::kafka) async fn fetch(
    server: &KafkaServer,
    caller: &Caller,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let mut size = ResponseSize::default();
    let mut groups = Vec::new();
    for OffsetFetchGroup { group_id, topics } in merged(request.groups) {
        let mut wanted: Wanted = topics.as_ref().map(|topics| {
            let mut wanted: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
            for (name, partitions) in topics {
                wanted.entry(name.clone()).or_default().extend(partitions);
            }
            wanted
        });
        let (mut committed, error) = match committed(server, caller, &group_id, &wanted, &mut size).await {
            Ok(committed) => (committed, KafkaError::None),
            Err(error) => (Committed::new(), error),
        };
        let topics = topics.unwrap_or_else(|| {
            let topic = |(name, partitions): (&String, &BTreeMap<i32, _>)| {
                (name.clone(), partitions.keys().copied().collect())
            };
            committed.iter().map(topic).collect()
        });
        let topics = topics.into_iter().map(|(name, mut partitions)| {
            // Each partition is answered where it is first named.
            if let Some(unanswered) = wanted.as_mut().and_then(|wanted| wanted.get_mut(&name)) {
                partitions.retain(|partition| unanswered.remove(partition));
            }
            let error = if is_visible(caller, &name) { error } else { KafkaError::TopicAuthorizationFailed };
            let offsets = partitions.into_iter().map(|partition_index| {
                let found = committed.get_mut(&name).and_then(|of_topic| of_topic.remove(&partition_index));
                let (committed_offset, metadata) = found.unwrap_or((NO_OFFSET, String::new()));
                CommittedOffset { partition_index, committed_offset, metadata: Some(metadata), error }
            });
            let offsets: Vec<_> = offsets.collect();
            (name, offsets)
        });
        groups.push(FetchedGroupOffsets { group_id, error, topics: topics.collect() });
    }
    OffsetFetchResponse { groups }
}

/// Each group once, with the topics of all its entries.
fn merged(requested: Vec<OffsetFetchGroup>) -> Vec<OffsetFetchGroup> {
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    let mut groups: Vec<OffsetFetchGroup> = Vec::new();
    for group in requested {
        match positions.entry(group.group_id.clone()) {
            Entry::Vacant(position) => {
                position.insert(groups.len());
                groups.push(group);
            }
            Entry::Occupied(position) => match (&mut groups[*position.get()].topics, group.topics) {
                (Some(topics), Some(more)) => topics.extend(more),
                (topics, _) => *topics = None,
            },
        }
    }
    groups
}

/// The wanted offsets that the caller may see. They count towards `size`.
async fn committed(
    server: &KafkaServer,
    caller: &Caller,
    group: &str,
    wanted: &Wanted,
    size: &mut ResponseSize,
) -> Result<Committed, KafkaError> {
    let is_member = caller.may(Operation::Group, Resource::Group(group));
    let operation = if is_member { Operation::Group } else { Operation::Describe };
    let group = check_group(server, caller, operation, group).await?;
    let failed = |problem: Problem| {
        report(server, "OffsetFetch", &problem);
        error::group(problem.code)
    };
    let is_first = size.is_empty();
    let mut query = FetchOffsets { group, topics: Vec::new(), after: None, limit: PAGE_OFFSETS };
    let mut committed = Committed::new();
    let mut more = true;
    while more && !size.is_full() {
        let page = server.api.client.query(query.clone()).await.map_err(failed)?;
        (more, query.after) = (page.more, page.offsets.last().map(|row| row.on));
        for row in page.offsets {
            let (topic, partition) =
                (row.topic.as_str(), i32::try_from(row.on.partition.0).unwrap_or(i32::MAX));
            let is_wanted = wanted.as_ref().is_none_or(|wanted| {
                wanted.get(topic).is_some_and(|partitions| partitions.contains(&partition))
            });
            let Some(offset) = row.offset.filter(|_| is_wanted && is_visible(caller, topic)) else {
                continue;
            };
            size.add(row.metadata.len());
            let of_topic = committed.entry(topic.to_owned()).or_insert_with(|| {
                size.add(topic.len());
                BTreeMap::new()
            });
            of_topic.insert(partition, (offset.as_i64(), row.metadata));
        }
    }
    match (size.is_full(), is_first) {
        (false, _) => Ok(committed),
        (true, false) => Err(NO_ROOM),
        (true, true) => {
            let detail =
                format!("offsets of group {} too large: limit {RESPONSE_BYTES_MAX} bytes", query.group);
            report(server, "OffsetFetch", &Problem::new(ErrorCode::TooLarge, detail));
            Err(KafkaError::OffsetMetadataTooLarge)
        }
    }
}

fn is_visible(caller: &Caller, topic: &str) -> bool {
    let resource = Resource::Topic(topic);
    caller.may(Operation::Describe, resource) || caller.may(Operation::Read, resource)
}
