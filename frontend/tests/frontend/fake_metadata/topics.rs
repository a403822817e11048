//! The queries of topics, which are counted.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use carnax_metadata_state::{Command, Reply, answer};
use carnax_platform::rpc::Router;
use carnax_rpc::keys::{LocateKey, NoteCheckedKeys};
use carnax_rpc::{DescribeHoles, DescribeTopic, FindUnexpired, ListTopics};

use super::{FakeMetadata, Inner, command, handler};

impl FakeMetadata {
    pub fn topic_queries(&self) -> u64 {
        self.inner.topic_queries.load(Ordering::SeqCst)
    }
}

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    router
        .unary(command!(inner, NoteCheckedKeys => CheckedKeysNoted))
        .unary(handler(inner, |inner: &Inner, request: &LocateKey| {
            inner.check_quorum()?;
            answer::locate_key(&inner.log().state, request)
        }))
        .unary(handler(inner, |inner: &Inner, request: &ListTopics| {
            inner.topic_queries.fetch_add(1, Ordering::SeqCst);
            inner.check_quorum()?;
            answer::list_topics(&inner.log().state, request)
        }))
        .unary(handler(inner, |inner: &Inner, request: &DescribeHoles| {
            inner.check_quorum()?;
            answer::describe_holes(&inner.log().state, request)
        }))
        .unary(handler(inner, |inner: &Inner, request: &FindUnexpired| {
            inner.check_quorum()?;
            answer::find_unexpired(&inner.log().state, request)
        }))
        .unary(handler(inner, |inner: &Inner, request: &DescribeTopic| {
            inner.topic_queries.fetch_add(1, Ordering::SeqCst);
            inner.check_quorum()?;
            answer::describe_topic(&inner.log().state, request)
        }))
}
