//! Keeps the topics that a regular expression selects within the permissions of its member.
//!
//! The metadata nodes match the patterns, and apply a [`TopicFilter`] that the member has joined with. Each heartbeat compares
//! it with the current permissions, and the member joins again if they differ.

use std::sync::{Mutex, MutexGuard, PoisonError};

use carnax_core::error_code::ErrorCode;
use carnax_core::name::{GroupName, MemberId, TopicPattern};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::acl::TopicFilter;
use carnax_rpc::{DescribePatterns, MemberPatterns, level};

/// The patterns of the last member on a connection. Clients send them only when they change.
#[derive(Debug, Default)]
pub(crate) struct LastPatterns(Mutex<Option<(DescribePatterns, MemberPatterns)>>);

impl LastPatterns {
    /// The patterns that a member has, and whether its filter differs from the permissions of the caller.
    ///
    /// # Errors
    /// `no_quorum`.
    pub(super) async fn compare(
        &self,
        client: &MetadataClient,
        caller: &Caller,
        (group, member): (&GroupName, &MemberId),
    ) -> Result<(Vec<TopicPattern>, bool), Problem> {
        if caller.is_anonymous() {
            return Ok((Vec::new(), false));
        }
        let compare = |stored: &MemberPatterns| {
            (stored.patterns.clone(), caller.topic_filter(&stored.patterns) != stored.filter)
        };
        let known = self
            .lock()
            .as_ref()
            .and_then(|(of, stored)| ((&of.group, &of.member) == (group, member)).then(|| compare(stored)));
        let (patterns, differs) = match known {
            Some(compared) => compared,
            None => {
                let query = DescribePatterns { group: group.clone(), member: member.clone() };
                let stored = match client.query(query.clone()).await {
                    // The node runs version 0.4, which has no filters. The next heartbeat asks again.
                    Err(problem) if problem.code == ErrorCode::RouteNotFound => {
                        return Ok((Vec::new(), false));
                    }
                    stored => stored?,
                };
                let compared = compare(&stored);
                *self.lock() = Some((query, stored));
                compared
            }
        };
        Ok((patterns, differs && client.has_level(level::PATTERN_FILTERS).await?))
    }

    /// Called before a join, whose outcome may stay unknown.
    pub(super) fn forget(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<(DescribePatterns, MemberPatterns)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The filter for a join; `None` if the caller may read all matches, or the cluster cannot store a filter.
///
/// # Errors
/// `no_quorum`.
pub(super) async fn for_join(
    client: &MetadataClient,
    caller: &Caller,
    patterns: &[TopicPattern],
) -> Result<Option<TopicFilter>, Problem> {
    let Some(filter) = caller.topic_filter(patterns) else { return Ok(None) };
    Ok(client.has_level(level::PATTERN_FILTERS).await?.then_some(filter))
}
