//! The frontends that serve Kafka clients, and those that work.

use carnax_core::problem::Problem;
use carnax_metadata_state::answer;
use carnax_rpc::{
    BrokersChanged, ExchangeNotices, FrontendList, FrontendNotices, FrontendReported, ListFrontends,
    ReportFrontend, WatchBrokers,
};
use futures::stream::{BoxStream, StreamExt};
use tokio_util::sync::CancellationToken;

use super::Handle;

/// Removes a broker from the list when its stream ends.
struct BrokerStream {
    handle: Handle,
    process: u64,
    term: u64,
    shutdown: CancellationToken,
}

impl Drop for BrokerStream {
    fn drop(&mut self) {
        // Otherwise this node has ended the stream.
        if !self.shutdown.is_cancelled() && self.handle.live_term() == Ok(self.term) {
            self.handle.0.parts.frontends.remove(self.process);
        }
    }
}

impl Handle {
    /// Records a frontend and describes the others. Only the leader knows them.
    pub(crate) async fn report_frontend(&self, report: ReportFrontend) -> Result<FrontendReported, Problem> {
        let term = self.counted(self.live_term())?;
        // The refusal makes a frontend withdraw.
        self.check_open(&self.raft().state().state)?;

        let requests_fail =
            report.outcomes.as_ref().is_some_and(|outcomes| self.note_outcomes(term, outcomes));
        let reported = self.counted(self.0.parts.frontends.report(term, report))?;
        let feature_level = Some(self.feature_level().0);
        let members = self.raft().status().members.into_iter().map(|member| member.address).collect();
        Ok(FrontendReported { time: self.agreed_time(), requests_fail, feature_level, members, ..reported })
    }

    /// Reports changes of the brokers until this leadership ends or `shutdown` is cancelled.
    pub(crate) fn watch_brokers(
        &self,
        WatchBrokers { process }: WatchBrokers,
        shutdown: &CancellationToken,
    ) -> Result<BoxStream<'static, Result<BrokersChanged, Problem>>, Problem> {
        let term = self.counted(self.live_term())?;
        let stream = BrokerStream { handle: self.clone(), process, term, shutdown: shutdown.clone() };
        let mut leadership = self.raft().watch_leadership();
        let end = async move {
            let stream = stream;
            let is_over = leadership.wait_for(|leadership| leadership.term > term);
            stream.shutdown.run_until_cancelled(is_over).await;
        };
        self.while_current(self.0.parts.frontends.changes().map(|()| Ok(BrokersChanged {})).take_until(end))
    }

    pub(crate) async fn list_frontends(&self, _: ListFrontends) -> Result<FrontendList, Problem> {
        self.counted(self.live_term())?;
        Ok(FrontendList { frontends: self.0.parts.frontends.list() })
    }

    /// Returns the notices for the operator.
    pub(crate) async fn notices(&self, _: ExchangeNotices) -> Result<FrontendNotices, Problem> {
        self.counted(self.live_term())?;
        let evictions = answer::group_evictions(&self.raft().state().state).notice(self.log_time());
        let notices = self.pause_notice().into_iter().chain(self.upgrade_notice()).chain(evictions).collect();
        Ok(FrontendNotices { notices })
    }

    /// The term in which this node leads. An isolated leader does not count: the frontends that still reach it cannot
    /// work, and the others report to its successor.
    pub(super) fn live_term(&self) -> Result<u64, Problem> {
        let term = self.raft().leading_term().ok_or_else(|| self.not_leading())?;
        self.check_live_leader().map(|()| term)
    }
}
