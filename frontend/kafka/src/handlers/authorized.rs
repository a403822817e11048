//! What a caller may do with a resource, in Kafka's terms.

use carnax_frontend_base::access::Caller;
use carnax_kafka::message::metadata::TopicMetadata;
use carnax_rpc::acl::{Operation, Resource, granted_by};

/// The authorized operations of a response: one bit for each of Kafka's operations.
pub(crate) fn operations(caller: &Caller, resource: Resource<'_>) -> i32 {
    let exists = |operation| {
        operation != Operation::Admin && granted_by(operation, resource.resource_type()).is_some()
    };
    let allowed =
        Operation::ALL.iter().filter(|operation| exists(**operation) && caller.may(**operation, resource));
    allowed.fold(0, |bits, operation| bits | (1 << *operation as i8))
}

/// The operations on each topic of a response, if the caller may see it.
pub(crate) fn of_topics(caller: &Caller, topics: &[TopicMetadata]) -> Vec<Option<i32>> {
    let of_topic = |topic: &TopicMetadata| {
        Some(operations(caller, Resource::Topic(topic.name.as_deref()?))).filter(|bits| *bits != 0)
    };
    topics.iter().map(of_topic).collect()
}
