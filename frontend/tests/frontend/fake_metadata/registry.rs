//! The schema registry, which counts its queries.

use std::future::Ready;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, Reply, State, answer};
use carnax_platform::rpc::Router;
use carnax_rpc::{ConfigureSubject, DeleteSchemas, RegisterSchema};

use super::{FakeMetadata, Inner, command, handler};

impl FakeMetadata {
    /// The number of queries for subjects and schemas since the last call.
    pub fn take_registry_queries(&self) -> u64 {
        self.inner.registry_queries.swap(0, Ordering::SeqCst)
    }

    /// Lets only those queries fail.
    pub fn set_registry_lost(&self, lost: bool) {
        self.inner.has_no_registry.store(lost, Ordering::SeqCst);
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(command!(inner, RegisterSchema => SchemaRegistered))
        .unary(command!(inner, DeleteSchemas => SubjectChanged))
        .unary(command!(inner, ConfigureSubject => SubjectChanged))
        .unary(counted(inner, answer::describe_subject))
        .unary(counted(inner, answer::find_schemas))
        .unary(counted(inner, answer::list_schema_versions))
}

fn counted<C: 'static, R: 'static>(
    inner: &Arc<Inner>,
    answer: fn(&State, &C) -> R,
) -> impl Fn(C) -> Ready<Result<R, Problem>> + Clone + Send + Sync + 'static + use<C, R> {
    handler(inner, move |inner: &Inner, request: &C| {
        inner.registry_queries.fetch_add(1, Ordering::SeqCst);
        inner.check_quorum()?;
        if inner.has_no_registry.load(Ordering::SeqCst) {
            return Err(Problem::new(ErrorCode::NoQuorum, "registry disabled by the test"));
        }
        Ok(answer(&inner.log().state, request))
    })
}
