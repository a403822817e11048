//! Keeps the topics that a regular expression selects within the permissions of its member.
//!
//! The metadata nodes match the patterns, and apply a [`TopicFilter`] that the member has joined with. Each heartbeat compares
//! it with the current permissions, and the member joins again if they differ.

use std::sync::{Mutex, MutexGuard, PoisonError};

use carnax_core::name::{GroupName, MemberId, TopicPattern};
use carnax_core::problem::Problem;
use carnax_frontend_base::access::Caller;
use carnax_frontend_base::metadata_client::MetadataClient;
use carnax_rpc::{DescribePatterns, MemberPatterns};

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
        if let Some(compared) = known {
            return Ok(compared);
        }

        let query = DescribePatterns { group: group.clone(), member: member.clone() };
        let stored = client.query(query.clone()).await?;
        let compared = compare(&stored);
        *self.lock() = Some((query, stored));
        Ok(compared)
    }

    /// Called before a join, whose outcome may stay unknown.
    pub(super) fn forget(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<(DescribePatterns, MemberPatterns)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
