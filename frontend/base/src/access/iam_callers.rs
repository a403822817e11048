//! The permissions of IAM callers.

use std::sync::Arc;

use carnax_core::access::Grant;
use carnax_core::problem::Problem;
use carnax_rpc::acl::Permissions;

use super::Access;
use super::caller::{Caller, Identity, Principal, Proof};
use crate::iam::{IamCaller, IamPolicy};

impl Access {
    /// With the access rule `iam`, the caller is a user. With other rules, only the audit log names it.
    pub(super) async fn admit_iam(&self, iam: IamCaller) -> Result<Caller, Problem> {
        let caller = match self.iam {
            IamPolicy::Ignored => self.anonymous(self.requirement).await?,
            IamPolicy::Unrestricted => Caller::new(Identity::Anonymous),
            IamPolicy::Principal(_) => self.admit_user(Arc::new(Principal::of_iam(&iam)), Proof::Iam).await?,
        };
        Ok(Caller { iam: Some(iam), ..caller })
    }

    /// Whether AWS has authenticated a caller that may therefore do everything.
    pub(super) fn is_unrestricted(&self, caller: &Caller) -> bool {
        self.iam == IamPolicy::Unrestricted && caller.iam.is_some()
    }

    /// Admits an administrator without the metadata nodes; `None` for other callers.
    pub(super) fn iam_admin(&self, iam: IamCaller) -> Option<Caller> {
        if self.iam == IamPolicy::Unrestricted {
            return Some(Caller { iam: Some(iam), ..Caller::new(Identity::Anonymous) });
        }
        if self.rights.was_disabled(iam.principal()) {
            return None;
        }
        let permissions =
            Permissions { grants: vec![self.configured_grant(iam.principal())?], rules: Vec::new() };
        let caller = Caller::of(Arc::new(Principal::of_iam(&iam)), Proof::Iam, permissions);
        Some(Caller { iam: Some(iam), ..caller })
    }

    /// The grant `admin`, if the settings list the principal. Only an IAM caller can have such a name.
    pub(super) fn configured_grant(&self, principal: &str) -> Option<Grant> {
        let IamPolicy::Principal(admins) = &self.iam else { return None };
        admins.contains(principal).then(Grant::admin)
    }
}
