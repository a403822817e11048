//! Lists the tables that a caller may describe.

use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_core::topic::TopicName;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_frontend_tables::table::list_tables;
use carnax_rpc::acl::{Operation, Resource};
use carnax_rpc::{ListTables, TableSummary};

/// Returns more than `limit` tables if there are more. Others are not counted, which would reveal that they exist.
pub(super) async fn visible(
    client: &MetadataClient,
    caller: &Caller,
    prefix: String,
    after: Option<TopicName>,
    limit: usize,
) -> Result<Vec<TableSummary>, Problem> {
    let is_visible =
        |table: &TableSummary| caller.may(Operation::Describe, Resource::Topic(table.topic.as_str()));
    let mut query = ListTables { prefix, after, limit: limits::TABLES_PAGE_MAX };
    let mut visible = Vec::new();
    loop {
        let page = list_tables(client, query.clone()).await?;
        query.after = page.tables.last().map(|last| last.topic.clone());
        visible.extend(page.tables.into_iter().filter(is_visible));
        if !page.more || visible.len() > limit {
            return Ok(visible);
        }
    }
}
