//! Fetch plans.

use carnax_core::problem::Problem;
use serde::{Deserialize, Serialize};

use crate::{Call, Callers, IsolatedPlan, PlanFetch};

/// Requests several plans from one state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanFetches {
    pub fetches: Vec<PlanFetch>,
    /// Whether the plans include open records. The end of a partition then takes the place of its stable offset.
    pub uncommitted: bool,
}

/// The reply to [`PlanFetches`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchPlans {
    /// The plan or the error of each request, in the same order.
    pub plans: Vec<Result<IsolatedPlan, Problem>>,
}

impl Call for PlanFetches {
    // `PlanFetches` is the call of version 0.2, which has another reply.
    const NAME: &'static str = "PlanIsolatedFetches";
    const CALLERS: Callers = Callers::Frontends;
    type Reply = FetchPlans;
}
