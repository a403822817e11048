//! OffsetFetch.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_kafka::KafkaError;
use carnax_kafka::message::group_offsets::{
    CommittedOffset, FetchedGroupOffsets, OFFSET_TOPIC_IDS_VERSION, OffsetFetchGroup, OffsetFetchRequest,
    OffsetFetchResponse, OffsetTopic,
};
use carnax_rpc::FetchOffsets;
use carnax_rpc::acl::{Operation, Resource};

use super::super::response_size::{NO_ROOM, RESPONSE_BYTES_MAX, ResponseSize};
use super::super::{failure, possible_group};
use super::{NO_OFFSET, find_topics, key_of};
use crate::handlers::repeated;
use crate::server::{KafkaServer, report};

/// Offsets per page of a query.
const PAGE_OFFSETS: u32 = 1_000;

/// The partitions of each topic; `None` for all that have an offset.
type Wanted = Option<BTreeMap<OffsetTopic, BTreeSet<i32>>>;
/// The offset and metadata of each partition, by topic; `None` if the client has to wait for a transaction.
type Committed = BTreeMap<OffsetTopic, BTreeMap<i32, Option<(i64, String)>>>;

/// What a request asks of all its groups.
#[derive(Debug, Clone, Copy)]
struct Options {
    version: i16,
    require_stable: bool,
}

pub(crate) async fn fetch(
    server: &KafkaServer,
    caller: &Caller,
    version: i16,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let mut size = ResponseSize::default();
    let options = Options { version, require_stable: request.require_stable };
    let mut groups = Vec::new();
    for group in merged(request.groups) {
        groups.push(fetch_group(server, caller, options, group, &mut size).await);
    }
    OffsetFetchResponse { groups }
}

async fn fetch_group(
    server: &KafkaServer,
    caller: &Caller,
    options: Options,
    OffsetFetchGroup { group_id, topics }: OffsetFetchGroup,
    size: &mut ResponseSize,
) -> FetchedGroupOffsets {
    let mut wanted: Wanted = topics.clone().map(repeated::by_topic);
    let (mut committed, mut group_error) =
        match committed(server, caller, &group_id, options, &wanted, size).await {
            Ok(committed) => (committed, KafkaError::None),
            Err(error) => (Committed::new(), error),
        };
    let topics = topics.unwrap_or_else(|| {
        committed
            .iter()
            .map(|(topic, partitions)| (topic.clone(), partitions.keys().copied().collect()))
            .collect()
    });

    let is_unchecked =
        |topic: &OffsetTopic| group_error == KafkaError::None && !committed.contains_key(topic);
    let unchecked = Vec::from_iter(topics.iter().map(|(topic, _)| topic).filter(|topic| is_unchecked(topic)));
    let errors = topic_errors(server, caller, unchecked).await;

    let mut answered = Vec::with_capacity(topics.len());
    for (topic, mut partitions) in topics {
        // Each partition is answered where it is first named.
        if let Some(unanswered) = wanted.as_mut().and_then(|wanted| wanted.get_mut(&topic)) {
            partitions.retain(|partition| unanswered.remove(partition));
        }
        let error =
            errors.get(&topic).filter(|_| group_error == KafkaError::None).map_or(group_error, |own| *own);
        // Clients retry only after errors of the group.
        if !matches!(error, KafkaError::UnknownTopicId | KafkaError::TopicAuthorizationFailed) {
            group_error = error;
        }
        let offsets = partitions.into_iter().map(|partition_index| {
            let found = committed.get_mut(&topic).and_then(|of_topic| of_topic.remove(&partition_index));
            let error = if found == Some(None) { KafkaError::UnstableOffsetCommit } else { error };
            let (committed_offset, metadata) = found.flatten().unwrap_or((NO_OFFSET, String::new()));
            CommittedOffset { partition_index, committed_offset, metadata: Some(metadata), error }
        });
        let offsets: Vec<_> = offsets.collect();
        answered.push((topic, offsets));
    }
    FetchedGroupOffsets { group_id, error: group_error, topics: answered }
}

/// The errors of topics without offsets. A name need not exist.
async fn topic_errors(
    server: &KafkaServer,
    caller: &Caller,
    topics: Vec<&OffsetTopic>,
) -> BTreeMap<OffsetTopic, KafkaError> {
    let mut errors = BTreeMap::new();
    let mut by_id = Vec::new();
    for topic in topics {
        match topic {
            OffsetTopic::Name(name) if is_visible(caller, name) => {}
            OffsetTopic::Name(_) => {
                errors.insert(topic.clone(), KafkaError::TopicAuthorizationFailed);
            }
            OffsetTopic::Id(_) => by_id.push(topic),
        }
    }

    let keys = Vec::from_iter(by_id.iter().map(|topic| (key_of(topic), 0)));
    let found = find_topics(server, caller, Operation::Describe, &keys).await;
    errors.extend(
        by_id.into_iter().zip(found).filter_map(|(topic, found)| Some((topic.clone(), found.err()?))),
    );
    errors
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
    Options { version, require_stable }: Options,
    wanted: &Wanted,
    size: &mut ResponseSize,
) -> Result<Committed, KafkaError> {
    let Some(group) = possible_group(caller, Operation::Describe, group)? else {
        return Ok(Committed::new());
    };
    let failed = |problem: Problem| failure(server, "OffsetFetch", &problem);
    let is_first = size.is_empty();
    let mut query =
        FetchOffsets { group, topics: Vec::new(), after: None, limit: PAGE_OFFSETS, require_stable };
    let mut committed = Committed::new();
    let mut more = true;
    while more && !size.is_full() {
        let page = server.services.client.query(query.clone()).await.map_err(failed)?;
        let pending = page.pending.unwrap_or_default();
        (more, query.after) = (page.more, page.offsets.last().map(|row| row.on));
        for row in page.offsets {
            let (name, partition) =
                (row.topic.as_str(), i32::try_from(row.on.partition.0).unwrap_or(i32::MAX));
            let topic = if version >= OFFSET_TOPIC_IDS_VERSION {
                OffsetTopic::Id(row.on.topic.to_bytes())
            } else {
                OffsetTopic::Name(name.to_owned())
            };
            let is_wanted = wanted.as_ref().is_none_or(|wanted| {
                wanted.get(&topic).is_some_and(|partitions| partitions.contains(&partition))
            });
            let is_pending = pending.binary_search(&row.on).is_ok();
            if !(is_wanted && (is_pending || row.offset.is_some()) && is_visible(caller, name)) {
                continue;
            }
            size.add(row.metadata.len());
            let of_topic = committed.entry(topic).or_insert_with(|| {
                size.add(name.len());
                BTreeMap::new()
            });
            let stable = row.offset.filter(|_| !is_pending);
            of_topic.insert(partition, stable.map(|offset| (offset.as_i64(), row.metadata)));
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
    caller.may(Operation::Describe, Resource::Topic(topic))
}
