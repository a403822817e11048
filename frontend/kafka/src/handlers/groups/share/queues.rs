//! Finds, lists and deletes the queues of share groups.

use carnax_core::error_code::ErrorCode;
use carnax_core::name::GroupName;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::CommandError;
use carnax_kafka::KafkaError;
use carnax_rpc::{DeleteQueue, DescribeQueue, ListQueues, QueueDescription};

use super::super::failure;
use crate::error::Refusal;
use crate::server::KafkaServer;

/// The type of share groups in listings, and their protocol type.
pub(crate) const SHARE: &str = "share";
/// Queues per page of a listing.
const PAGE_QUEUES: u32 = 1_000;

/// The description of a queue, if it exists.
pub(super) async fn find(
    server: &KafkaServer,
    queue: &GroupName,
    with_details: bool,
) -> Result<Option<QueueDescription>, Refusal> {
    match server.services.client.query(DescribeQueue { queue: queue.clone(), with_details }).await {
        Ok(description) => Ok(Some(description)),
        Err(problem) if problem.code == ErrorCode::QueueNotFound => Ok(None),
        Err(problem) => Err(refusal(server, &problem)),
    }
}

/// What `select` returns for the queues, in order of their names.
///
/// # Errors
/// `no_quorum`.
pub(crate) async fn list<T>(
    server: &KafkaServer,
    select: impl Fn(&QueueDescription) -> Option<T>,
) -> Result<Vec<T>, Problem> {
    let mut query = ListQueues { prefix: String::new(), after: None, limit: PAGE_QUEUES };
    let mut selected = Vec::new();
    let mut more = true;
    while more {
        let page = server.services.client.query(query.clone()).await?;
        selected.extend(page.queues.iter().filter_map(&select));
        query.after = page.queues.last().map(|queue| queue.queue.clone());
        more = page.more;
    }
    Ok(selected)
}

/// # Errors
/// `queue_not_found`, `group_not_empty`, and those of any command.
pub(crate) async fn delete(server: &KafkaServer, queue: GroupName) -> Result<(), Problem> {
    server.services.client.command(DeleteQueue { queue }).await.map(drop).map_err(CommandError::into_problem)
}

/// The state of a share group. It never rebalances.
pub(crate) fn state(queue: &QueueDescription) -> &'static str {
    if queue.member_count == 0 { "Empty" } else { "Stable" }
}

/// Reports a problem of a request for a whole share group.
pub(super) fn refusal(server: &KafkaServer, problem: &Problem) -> Refusal {
    let usual = failure(server, "share group request", problem);
    let error = match problem.code {
        // The name is that of a consumer group.
        ErrorCode::Conflict => KafkaError::GroupIdNotFound,
        ErrorCode::Forbidden => KafkaError::TopicAuthorizationFailed,
        _ => usual,
    };
    Refusal::new(error, &problem.detail)
}
