//! Decides how long a command waits for its reply.
//!
//! No fixed timeout is right. A paused leader is replaced before it ends. With slow disks, every retry is as slow as the first
//! attempt, so none would succeed. While a reply is late, the frontend therefore asks all nodes about their progress.
//!
//! Design: `docs/dev/design/elections.md`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use carnax_platform::rpc::{CallError, Channel};
use carnax_rpc::{DescribeProgress, NodeProgress};
use futures::future::{BoxFuture, join_all};
use tokio::time::{Instant, sleep, sleep_until};

use super::MetadataClient;

/// The wait after which a reply is late.
pub(super) const LATE: Duration = Duration::from_millis(500);
/// The time from one round of questions to the next, and their timeout.
const ROUND: Duration = Duration::from_millis(250);
/// A node is silent if it has answered no question for this time.
const SILENCE: Duration = Duration::from_millis(750);
/// For how long the report of a slow leader counts.
const SLOW_EXPIRY: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The recent answers of the nodes. All late commands share them.
#[derive(Debug, Default)]
pub(super) struct Survey {
    last_round: Option<Instant>,
    /// When each node has last answered, and whether it led.
    answers: BTreeMap<String, (Instant, bool)>,
    slow_until: Option<Instant>,
}

impl MetadataClient {
    /// Waits for the reply to an attempt that may be repeated: until it [expires](Self::expiry), or `node` is silent and another
    /// one leads.
    ///
    /// # Errors
    /// The error of `reply`, or [`CallError::NoAnswer`].
    pub async fn wait_for_attempt<T>(
        &self,
        node: &Channel,
        call: &'static str,
        timeout: Duration,
        reply: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        tokio::select! {
            biased;
            result = self.wait_for_only_attempt(node, call, timeout, reply) => result,
            () = self.replacement_of(node) => Err(no_answer(node, call, "another node leads".to_owned())),
        }
    }

    /// Waits for the reply to an attempt until it [expires](Self::expiry). Giving up earlier would only leave its outcome unknown.
    pub(super) async fn wait_for_only_attempt<T>(
        &self,
        node: &Channel,
        call: &'static str,
        timeout: Duration,
        reply: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let asking = async {
            sleep(LATE).await;
            self.ask_nodes(node).await
        };
        tokio::select! {
            biased;
            result = reply => result,
            () = self.expiry(Instant::now() + timeout) => Err(no_answer(node, call, format!("timeout after {timeout:?}"))),
            never = asking => match never {},
        }
    }

    /// Waits until `end`, and up to [`NodeProgress::SLOW_WAIT_MAX`] longer while the leader reports that it is slow.
    pub async fn expiry(&self, mut end: Instant) {
        let latest = end + NodeProgress::SLOW_WAIT_MAX;
        loop {
            sleep_until(end).await;
            let Some(later) = self.survey().slow_until.min(Some(latest)).filter(|later| *later > end) else {
                return;
            };
            end = later;
        }
    }

    async fn replacement_of(&self, node: &Channel) {
        sleep(LATE + SILENCE).await;
        while !self.survey().is_replaced(node.address()) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Asks `awaited` and the other nodes in each round that no other command has begun.
    fn ask_nodes<'a>(&'a self, awaited: &'a Channel) -> BoxFuture<'a, Infallible> {
        Box::pin(async move {
            loop {
                let next = Instant::now() + ROUND;
                if self.survey().begin_round() {
                    let mut nodes = self.nodes().all();
                    nodes.retain(|node| node.address() != awaited.address());
                    nodes.push(awaited.clone());
                    join_all(nodes.into_iter().map(|node| self.ask_node(node))).await;
                }
                sleep_until(next).await;
            }
        })
    }

    async fn ask_node(&self, node: Channel) {
        let progress = match node.call(DescribeProgress {}, ROUND).await {
            Ok(progress) => progress,
            Err(CallError::Refused(_)) => NodeProgress { leads: false, is_slow: false },
            Err(CallError::NotSent { .. } | CallError::NoAnswer { .. }) => return,
        };
        // A relay that has lost the leader answers by itself.
        if node.relay_target().is_some() && !progress.leads && !progress.is_slow {
            return;
        }
        let (mut survey, now) = (self.survey(), Instant::now());
        survey.answers.insert(node.address().to_owned(), (now, progress.leads));
        if progress.is_slow {
            survey.slow_until = Some(now + SLOW_EXPIRY);
        }
    }

    fn survey(&self) -> MutexGuard<'_, Survey> {
        self.survey.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Survey {
    fn begin_round(&mut self) -> bool {
        // The margin lets one command begin every round, although timers are not exact.
        let is_due = self.last_round.is_none_or(|last| last.elapsed() >= ROUND - POLL_INTERVAL);
        if is_due {
            self.last_round = Some(Instant::now());
            self.answers.retain(|_, (at, _)| at.elapsed() < SILENCE);
        }
        is_due
    }

    fn is_replaced(&self, address: &str) -> bool {
        !self.answers.contains_key(address) && self.answers.values().any(|(_, leads)| *leads)
    }
}

fn no_answer(node: &Channel, call: &'static str, reason: String) -> CallError {
    CallError::NoAnswer { address: node.address().to_owned(), call, reason }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;

    use carnax_platform::network::MemoryNetwork;
    use carnax_platform::network::{Listener, Network};
    use tokio::time::timeout;

    use super::*;
    use crate::config::CallSettings;
    use crate::health::Health;

    const TIMEOUT: Duration = Duration::from_secs(2);

    /// A client of two nodes that accept connections and never answer.
    async fn client() -> (MetadataClient, Vec<Box<dyn Listener>>) {
        let network = MemoryNetwork::new();
        let addresses = ["127.0.0.1:1", "127.0.0.1:2"].map(String::from);
        let mut ports = Vec::new();
        for address in &addresses {
            ports.push(network.listen(address).await.unwrap());
        }

        let settings = CallSettings { deadline: TIMEOUT * 4, try_timeout: TIMEOUT, topic_cache: TIMEOUT };
        (MetadataClient::new(Arc::new(network), &addresses, settings, Health::default()).unwrap(), ports)
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_ends_early_for_a_new_leader_and_late_for_a_slow_one() {
        let (client, _ports) = client().await;
        let seconds = async || {
            let began = Instant::now();
            client.wait_for_attempt::<()>(&client.current(), "Test", TIMEOUT, pending()).await.unwrap_err();
            began.elapsed().as_secs()
        };
        assert_eq!(seconds().await, 2);
        for (slow, waited) in [(10, 10), (100, 32)] {
            client.survey().slow_until = Some(Instant::now() + Duration::from_secs(slow));
            assert_eq!(seconds().await, waited);
        }
        client.survey().answers.insert("other:1".to_owned(), (Instant::now() + TIMEOUT, true));
        assert_eq!(seconds().await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_that_is_given_up_late_leaves_its_node() {
        let (client, _ports) = client().await;
        for (wait, current) in [(LATE / 2, "127.0.0.1:1"), (LATE * 3 / 2, "127.0.0.1:2")] {
            timeout(wait, client.query(DescribeProgress {})).await.unwrap_err();
            assert_eq!(client.current().address(), current);
        }
    }
}
