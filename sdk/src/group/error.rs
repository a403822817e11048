//! Errors of group members.

use std::sync::Arc;

use carnax_core::error_code::SideEffects;

use super::partition::GroupPartition;
use crate::consumer::ConsumeError;
use crate::error::RequestError;

/// An error of a group member.
#[derive(Debug, Clone, thiserror::Error)]
pub enum GroupError {
    /// The group rejected the member: the assignor differs (`conflict`), a limit is reached, or access is denied. The
    /// next poll tries to join again.
    #[error("cannot join group")]
    Join(#[source] Arc<RequestError>),
    /// A partition cannot be read. Its position is unchanged until it is resumed, sought or assigned again.
    #[error(transparent)]
    Consume(#[from] ConsumeError),
    /// A partition has no committed offset, and no [`offset_reset`](crate::group::GroupBuilder::offset_reset) is configured.
    /// It is not read until [`seek`](crate::GroupConsumer::seek) is called.
    #[error("no committed offset for {partition}, and no offset reset configured")]
    NoOffset {
        /// The partition.
        partition: GroupPartition,
    },
    /// The member does not have this partition.
    #[error("partition not assigned to this member: {partition}")]
    NotAssigned {
        /// The partition.
        partition: GroupPartition,
    },
    /// The member is not in the group. Other members read the records whose offsets it has not committed.
    #[error("not a member of the group")]
    Lost,
    /// A request failed. It has no effect, unless side effects are possible.
    #[error("group request failed")]
    Request(#[source] Arc<RequestError>),
}

impl GroupError {
    /// Returns whether the same call may succeed later.
    pub fn retryable(&self) -> bool {
        match self {
            Self::Join(error) | Self::Request(error) => error.retryable(),
            Self::Consume(error) => error.retryable(),
            Self::NoOffset { .. } | Self::NotAssigned { .. } | Self::Lost => false,
        }
    }

    /// Returns whether offsets may have been committed.
    pub fn side_effects(&self) -> SideEffects {
        match self {
            Self::Join(error) | Self::Request(error) => error.side_effects(),
            Self::Consume(_) | Self::NoOffset { .. } | Self::NotAssigned { .. } | Self::Lost => {
                SideEffects::None
            }
        }
    }

    pub(super) fn request(error: RequestError) -> Self {
        Self::Request(Arc::new(error))
    }
}
