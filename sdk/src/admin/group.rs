//! Consumer groups and their offsets.

use std::collections::BTreeSet;
use std::mem;

use carnax_core::http::{
    CommitOffsetsRequest, CommitOffsetsResponse, DeletedGroupResponse, GroupDetailsResponse,
    GroupOffsetsResponse, GroupSummary, GroupsResponse, LeftGroupResponse, ResetOffsetsRequest,
    ResetOffsetsResponse, ResetTo,
};
use carnax_core::name::{GroupName, MemberId};
use carnax_core::topic::TopicName;
use http::Method;

use super::Admin;
use crate::error::RequestError;
use crate::transport::{ApiRequest, parse, percent_encoded};

/// The limit for the names in a URL. Many proxies accept no request line of more than 8 KiB.
const TOPICS_QUERY_BYTES_MAX: usize = 4 * 1024;

/// Consumer groups.
///
/// ```no_run
/// # async fn example(client: carnax::Client) -> Result<(), carnax::RequestError> {
/// use carnax::admin::{ResetOffsetsRequest, ResetTo};
///
/// let admin = client.admin();
/// for group in admin.list_groups("billing").await? {
///     let offsets = admin.group_offsets(group.group.as_str(), &[]).await?;
///     println!("{}: {} members, lag {}", group.group, group.members, offsets.lag);
/// }
/// let topics = vec!["orders".parse().expect("valid topic name")];
/// let reset = ResetOffsetsRequest { topics, partitions: None, to: ResetTo::Earliest, dry_run: true };
/// for offset in admin.reset_group_offsets("billing", &reset).await?.offsets {
///     println!("{}/{}: {:?} to {}", offset.topic, offset.partition, offset.from, offset.to);
/// }
/// # Ok(())
/// # }
/// ```
impl Admin {
    /// Lists the groups whose names start with `prefix`, in order of their names.
    ///
    /// # Errors
    /// Any [`RequestError`].
    pub async fn list_groups(&self, prefix: &str) -> Result<Vec<GroupSummary>, RequestError> {
        if !prefix.is_empty() {
            parse::<GroupName>(prefix)?;
        }
        let mut groups = Vec::new();
        let mut after = String::new();
        loop {
            let path = format!("/v1/groups?prefix={}{after}", percent_encoded(prefix));
            let page: GroupsResponse = self.send(&ApiRequest::new(Method::GET, path), true).await?.json()?;
            groups.extend(page.groups);
            match page.next_after {
                Some(next) => after = format!("&after={}", percent_encoded(next.as_str())),
                None => return Ok(groups),
            }
        }
    }

    /// Describes a group, its assignment strategy, and the partitions that each member has, releases and awaits.
    ///
    /// # Errors
    /// `group_not_found`; any other [`RequestError`].
    pub async fn group_details(&self, group: &str) -> Result<GroupDetailsResponse, RequestError> {
        self.send(&group_request(Method::GET, group, "")?, true).await?.json()
    }

    /// Returns the committed offsets of a group: for all partitions of the given topics, or without topics, for the
    /// partitions that have a committed offset or an owner. The lag is the total number of records. A group that does
    /// not exist has no offsets.
    ///
    /// # Errors
    /// `topic_not_found`; any other [`RequestError`].
    pub async fn group_offsets(
        &self,
        group: &str,
        topics: &[&str],
    ) -> Result<GroupOffsetsResponse, RequestError> {
        let mut all = GroupOffsetsResponse { offsets: Vec::new(), next_after: None, lag: 0 };
        for query in topic_queries(topics)? {
            let mut after = String::new();
            loop {
                let request = group_request(Method::GET, group, &format!("/offsets{query}{after}"))?;
                let page: GroupOffsetsResponse = self.send(&request, true).await?.json()?;
                all.offsets.extend(page.offsets);
                all.lag = all.lag.saturating_add(page.lag);
                let Some(next) = page.next_after else { break };
                let separator = if query.is_empty() { '?' } else { '&' };
                after = format!("{separator}after={}", percent_encoded(&next));
            }
        }
        Ok(all)
    }

    /// Commits offsets atomically. Without a member, the partitions must have no owner.
    ///
    /// If the outcome is unknown, the request is repeated, unless an offset has an expected value (`from`): the
    /// repeated request could fail because the first one succeeded.
    ///
    /// # Errors
    /// `unknown_member`, `fenced` and `not_owner` for the member; `condition_failed` if an offset differs from `from`,
    /// with the actual offset; `offset_above_high_watermark`; any other [`RequestError`].
    pub async fn commit_group_offsets(
        &self,
        group: &str,
        commit: &CommitOffsetsRequest,
    ) -> Result<CommitOffsetsResponse, RequestError> {
        let repeat_unknown = commit.offsets.iter().all(|entry| entry.from.is_none());
        let request = group_request(Method::POST, group, "/offsets")?.json(commit)?;
        self.send(&request, repeat_unknown).await?.json()
    }

    /// Resets the committed offsets of a group without members. With `dry_run`, only returns the result.
    ///
    /// If the outcome is unknown, the request is repeated, unless it shifts the offsets by a number of records.
    ///
    /// # Errors
    /// `group_not_empty`; `group_not_found`, `topic_not_found`, `partition_not_found`; any other [`RequestError`].
    pub async fn reset_group_offsets(
        &self,
        group: &str,
        reset: &ResetOffsetsRequest,
    ) -> Result<ResetOffsetsResponse, RequestError> {
        let repeat_unknown = reset.dry_run || !matches!(reset.to, ResetTo::ShiftBy(_));
        let request = group_request(Method::POST, group, "/offsets/reset")?.json(reset)?;
        self.send(&request, repeat_unknown).await?.json()
    }

    /// Deletes a group without members, including its offsets.
    ///
    /// Not repeated if the outcome is unknown, because a new group with the same name could be deleted.
    ///
    /// # Errors
    /// `group_not_found`, `group_not_empty`; any other [`RequestError`].
    pub async fn delete_group(&self, group: &str) -> Result<DeletedGroupResponse, RequestError> {
        self.send(&group_request(Method::DELETE, group, "")?, false).await?.json()
    }

    /// Removes a member in any epoch, which frees its partitions at once. Use this only for a member that has stopped:
    /// a running member joins again, and records that it processed since its last offset commit are processed twice.
    ///
    /// # Errors
    /// Any [`RequestError`]. A missing member is not an error.
    pub async fn remove_group_member(
        &self,
        group: &str,
        member: &str,
    ) -> Result<LeftGroupResponse, RequestError> {
        let member: MemberId = parse(member)?;
        self.send(&group_request(Method::DELETE, group, &format!("/members/{member}"))?, true).await?.json()
    }
}

/// Queries that together select each topic once. Without topics, returns an empty query.
fn topic_queries(topics: &[&str]) -> Result<Vec<String>, RequestError> {
    let topics: BTreeSet<TopicName> = topics.iter().map(|topic| parse(topic)).collect::<Result<_, _>>()?;
    let mut queries = Vec::new();
    let mut query = String::new();
    for topic in &topics {
        if query.len() + topic.as_str().len() > TOPICS_QUERY_BYTES_MAX {
            queries.push(mem::take(&mut query));
        }
        query.push_str(if query.is_empty() { "?topic=" } else { "&topic=" });
        query.push_str(topic.as_str());
    }
    queries.push(query);
    Ok(queries)
}

pub(super) fn group_request(method: Method, group: &str, subpath: &str) -> Result<ApiRequest, RequestError> {
    let group: GroupName = parse(group)?;
    Ok(ApiRequest::new(method, format!("/v1/groups/{}{subpath}", percent_encoded(group.as_str()))))
}
