//! Keeps clients from creating a topic that a mirror has yet to add. Its records would never reach the source.

use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::{Problem, Reason};
use carnax_core::topic::TopicName;
use futures::future::BoxFuture;
use tokio::time::timeout;

use super::{Mirrors, topics};

const SOURCE_TIME_MAX: Duration = Duration::from_secs(5);

impl Mirrors {
    /// Checks that a new topic is none of a source. A client that only uses a name may be waiting for the source to create it.
    ///
    /// # Errors
    /// `unavailable`: with the reason `topic_follows_mirror` if the topic is left to a mirror, and without one if its source
    /// cannot be asked.
    pub fn check_creation<'a>(
        &'a self,
        name: &'a TopicName,
        is_automatic: bool,
    ) -> BoxFuture<'a, Result<(), Problem>> {
        Box::pin(async move {
            let mut mirrors = self.list().await?.mirrors;
            mirrors.retain(|status| {
                !status.mirror.is_closed && status.mirror.options.selects_topic(name.as_str())
            });
            if mirrors.is_empty() || topics::describe(self, name).await?.is_some() {
                return Ok(());
            }
            for mirror in mirrors.iter().map(|status| &status.mirror.name) {
                if is_automatic || self.source_has(mirror, name).await? {
                    let detail = format!(
                        "topic {name} is left to mirror {mirror}, which has not added it yet: wait, or exclude it"
                    );
                    return Err(
                        Problem::new(ErrorCode::Unavailable, detail).with_reason(Reason::TopicFollowsMirror)
                    );
                }
            }
            Ok(())
        })
    }

    async fn source_has(&self, mirror: &str, name: &TopicName) -> Result<bool, Problem> {
        // A request for one topic could create it at some sources.
        let listing = async { self.sources.get(mirror).await?.metadata(None).await };
        let failure = match timeout(SOURCE_TIME_MAX, Box::pin(listing)).await {
            Ok(Ok(metadata)) => return Ok(metadata.topics.iter().any(|topic| topic.name == name.as_str())),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer".to_owned(),
        };
        let detail = format!(
            "topic {name} matches mirror {mirror}, whose source may have it: {failure}; exclude the topic, or promote the mirror"
        );
        Err(Problem::new(ErrorCode::Unavailable, detail))
    }
}
