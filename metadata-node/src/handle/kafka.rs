//! The frontends that serve Kafka clients, and those that work.

use carnax_core::problem::Problem;
use carnax_metadata_state::FeatureLevel;
use carnax_platform::log_repeated;
use carnax_rpc::{
    AnnounceFrontend, ExchangeNotices, FrontendList, FrontendNotices, HealthReported, ListFrontends,
    LiveFrontends, RankedFrontends, ReportHealth, ReportLoad,
};

use super::Handle;

impl Handle {
    /// Records a frontend and returns all of them. Only the leader knows them.
    ///
    /// Only frontends before version 0.3 report no load. They would show Kafka clients offsets that transactions can still
    /// change, so they are not listed in a cluster with transactions.
    pub(crate) async fn announce_frontend(
        &self,
        mut request: AnnounceFrontend,
    ) -> Result<LiveFrontends, Problem> {
        let term = self.counted(self.live_term())?;
        if !request.leaving && self.raft().state().state.feature_level() >= Some(FeatureLevel::V0_3) {
            let address = &request.address;
            log_repeated!(
                warn,
                ?address,
                "frontend is too old for the feature level, not listing it: upgrade it"
            );
            request.leaving = true;
        }
        self.counted(self.0.parts.frontends.announce(term, request))
    }

    /// Records a frontend with its load.
    pub(crate) async fn report_load(&self, request: ReportLoad) -> Result<RankedFrontends, Problem> {
        let term = self.counted(self.live_term())?;
        self.counted(self.0.parts.frontends.report_load(term, request))
    }

    pub(crate) async fn list_frontends(&self, _: ListFrontends) -> Result<FrontendList, Problem> {
        self.counted(self.live_term())?;
        Ok(FrontendList { frontends: self.0.parts.frontends.list() })
    }

    /// Records whether a frontend works, and returns whether another one does.
    pub(crate) async fn report_health(&self, request: ReportHealth) -> Result<HealthReported, Problem> {
        let term = self.counted(self.live_term())?;
        Ok(self.0.parts.frontends.report(term, &request))
    }

    /// Records notices for the operator, and returns those of all frontends.
    pub(crate) async fn exchange_notices(
        &self,
        request: ExchangeNotices,
    ) -> Result<FrontendNotices, Problem> {
        self.counted(self.live_term())?;
        let notices = self.counted(self.0.parts.frontends.exchange_notices(request.notices))?;
        Ok(FrontendNotices { notices })
    }

    /// The term in which this node leads. An isolated leader does not count: the frontends that still reach it cannot
    /// work, and the others report to its successor.
    fn live_term(&self) -> Result<u64, Problem> {
        let term = self.raft().leading_term().ok_or_else(|| self.not_leading())?;
        self.check_live_leader().map(|()| term)
    }
}
