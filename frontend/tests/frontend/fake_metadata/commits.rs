//! Segment commits, with the faults that tests have scripted for them.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use carnax_core::problem::Problem;
use carnax_metadata_state::{Command, Reply};
use carnax_platform::rpc::Router;
use carnax_rpc::{ColumnsCommitted, CommitColumns, CommitSegments, SegmentsCommitted};

use super::{CommitFault, Inner};

pub(super) fn routes(router: Router, inner: &Arc<Inner>) -> Router {
    let plain = Arc::clone(inner);
    let columns = Arc::clone(inner);
    router.unary(move |request| commit(Arc::clone(&plain), request)).unary(move |request: CommitColumns| {
        let committed = commit(Arc::clone(&columns), CommitSegments::try_from(request).unwrap());
        async move { Ok(ColumnsCommitted::from(&committed.await?)) }
    })
}

/// A request that has arrived is applied even if the client disconnects.
async fn commit(inner: Arc<Inner>, mut request: CommitSegments) -> Result<SegmentsCommitted, Problem> {
    let strip = *inner.strip_unit.lock().unwrap();
    request.segments.iter_mut().flat_map(|segment| &mut segment.units).for_each(strip);

    let applying = async move {
        inner.commits.lock().unwrap().push((request.session, request.number));
        let fault = inner.commit_faults.lock().unwrap().pop_front();
        match fault {
            Some(CommitFault::LoseRequest) => pending().await,
            Some(CommitFault::Reject(code)) => return Err(Problem::new(code, "rejected by the test")),
            Some(CommitFault::Late) => inner.log().advance(Duration::from_secs(20 * 60)),
            Some(CommitFault::LoseReply) | None => {}
        }
        inner.check_quorum()?;
        let reply = inner.apply(Command::CommitSegments(request));
        if let Some(CommitFault::LoseReply) = fault {
            pending::<()>().await;
        }
        reply
    };
    match tokio::spawn(applying).await.unwrap()? {
        Reply::SegmentsCommitted(reply) | Reply::SegmentsSettled { committed: reply, .. } => {
            Ok((*reply).clone())
        }
        other => panic!("unexpected reply {other:?}"),
    }
}
