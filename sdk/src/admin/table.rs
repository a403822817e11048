//! The Iceberg tables of topics.

use carnax_core::http::{TableDetailsResponse, TableResponse, TablesResponse};
use carnax_core::topic::TopicName;
use http::Method;

use super::Admin;
use crate::error::RequestError;
use crate::transport::{ApiRequest, parse, percent_encoded};

/// Tables. A topic gets one with the configuration `table.mode=columns`. Its rows outlive deleted records until the table
/// is rebuilt or dropped.
impl Admin {
    /// Lists the tables of the topics that start with `prefix`, in order.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn list_tables(&self, prefix: &str) -> Result<Vec<TableResponse>, RequestError> {
        let mut tables = Vec::new();
        let mut after = String::new();
        loop {
            let path = format!("/v1/tables?prefix={}{after}", percent_encoded(prefix));
            let page: TablesResponse = self.send(&ApiRequest::new(Method::GET, path), true).await?.json()?;
            tables.extend(page.tables);
            match page.next_after {
                Some(next) => after = format!("&after={next}"),
                None => return Ok(tables),
            }
        }
    }

    /// Describes a table as of its last export.
    ///
    /// # Errors
    /// `topic_not_found`, `table_not_found`; any other [`RequestError`].
    pub async fn describe_table(&self, topic: &str) -> Result<TableDetailsResponse, RequestError> {
        self.send(&table_request(Method::GET, topic, "")?, true).await?.json()
    }

    /// Replaces all rows by the records that the topic still has. Workers export a remaining
    /// [backlog](TableResponse::backlog). Not repeated if the outcome is unknown.
    ///
    /// # Errors
    /// `topic_not_found`, `table_not_found`; any other [`RequestError`].
    pub async fn rebuild_table(&self, topic: &str) -> Result<TableDetailsResponse, RequestError> {
        self.send(&table_request(Method::POST, topic, "/rebuild")?, false).await?.json()
    }

    /// Removes a table and resets `table.mode`; the topic keeps its records. Not repeated if the outcome is unknown.
    ///
    /// # Errors
    /// `topic_not_found`, `table_not_found`; any other [`RequestError`].
    pub async fn drop_table(&self, topic: &str) -> Result<(), RequestError> {
        self.send(&table_request(Method::DELETE, topic, "")?, false).await.map(drop)
    }
}

fn table_request(method: Method, topic: &str, subpath: &str) -> Result<ApiRequest, RequestError> {
    let topic: TopicName = parse(topic)?;
    Ok(ApiRequest::new(method, format!("/v1/tables/{topic}{subpath}")))
}
