//! Lists of ACLs and principals.

use carnax_core::problem::Problem;
use carnax_core::time::Timestamp;
use carnax_rpc::acl::{Acl, AclFilter, ListAcls};
use carnax_rpc::user::{ListUsers, UserDescription};
use futures::future::BoxFuture;

use super::MetadataClient;

impl MetadataClient {
    /// All users, in order.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn users(
        &self,
        only_with_credentials: bool,
        now: Timestamp,
    ) -> BoxFuture<'_, Result<Vec<UserDescription>, Problem>> {
        Box::pin(async move {
            let mut users: Vec<UserDescription> = Vec::new();
            loop {
                let after = users.last().map(|user| user.principal.clone());
                let page = self.query(ListUsers { after, only_with_credentials, now }).await?;
                users.extend(page.users);
                if !page.more {
                    return Ok(users);
                }
            }
        })
    }

    /// All ACLs that match a filter, in order.
    ///
    /// # Errors
    /// `no_quorum`.
    pub fn acls<'a>(&'a self, filter: &'a AclFilter) -> BoxFuture<'a, Result<Vec<Acl>, Problem>> {
        Box::pin(async move {
            let mut acls: Vec<Acl> = Vec::new();
            loop {
                let page =
                    self.query(ListAcls { filter: filter.clone(), after: acls.last().cloned() }).await?;
                acls.extend(page.acls);
                if !page.more {
                    return Ok(acls);
                }
            }
        })
    }
}
