//! Lists of all objects that the state refers to, for comparison with the bucket.

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;
use carnax_metadata_state::answer;
use carnax_rpc::{ListManifests, ManifestList};

use super::Handle;

/// This many slices are searched in less than a millisecond.
const SLICES_INLINE_MAX: u64 = 100_000;

impl Handle {
    /// A large state is searched on another thread, because a request with slices visits every slice.
    pub(crate) async fn list_manifests(&self, request: ListManifests) -> Result<ManifestList, Problem> {
        let view = self.linearizable().await?;
        let large = request.slices && answer::status(&view.state).slices > SLICES_INLINE_MAX;
        let search = move || answer::list_manifests(&view.state, &request);
        let page = if large { tokio::task::spawn_blocking(search).await } else { Ok(search()) };
        let stopped = |error| Problem::new(ErrorCode::Unavailable, format_args!("search failed: {error}"));
        self.counted(page.unwrap_or_else(|error| Err(stopped(error))))
    }
}
