//! The usage of the cluster: requests, records and bytes.

use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_metadata_state::answer;
use carnax_rpc::inline_usage::{DescribeInlineUsage, InlineUsage};
use carnax_rpc::quota::{QuotasShared, ShareQuotas};
use carnax_rpc::{DescribeUsage, UsageDescription, UsageMonth};

use super::Handle;

impl Handle {
    /// Describes the usage. Only the leader answers, and it adds its own requests that are not reported yet.
    pub(crate) async fn describe_usage(&self, request: DescribeUsage) -> Result<UsageDescription, Problem> {
        let view = self.linearizable_at_leader().await?;
        let usage = answer::describe_usage(&view.state, &request, self.log_time());
        let mut usage = self.counted(usage)?;
        if request.month == UsageMonth::This {
            usage.requests = usage.requests.plus(self.store_usage().unreported(&view.state));
        }
        Ok(usage)
    }

    pub(crate) async fn describe_inline_usage(
        &self,
        request: DescribeInlineUsage,
    ) -> Result<InlineUsage, Problem> {
        let view = self.linearizable_at_leader().await?;
        self.counted(answer::describe_inline_usage(&view.state, &request, self.log_time()))
    }

    pub(crate) async fn share_quotas(&self, request: ShareQuotas) -> Result<QuotasShared, Problem> {
        self.counted(self.live_term())?;
        Ok(self.0.shared_quotas.share(request, self.log_time().since(Timestamp::EPOCH)))
    }
}
