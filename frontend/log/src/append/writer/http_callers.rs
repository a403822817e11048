//! Finds the writer of an HTTP append. A connection would not do: a caller may open one for each request, and a proxy shares them.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use carnax_core::name::TokenId;
use carnax_core::topic::TopicName;
use tokio::time::Instant;

use super::{Feedback, Growth, PendingRequest, Sending, Slot, Writer};

/// A writer is forgotten when at least this many others have sent requests since its last one.
const WRITERS_MAX: usize = 4_096;

/// The sender of an HTTP request. The default stands for the frontend itself.
#[derive(Debug, Clone, Default, Hash)]
pub struct HttpCaller {
    pub address: Option<IpAddr>,
    /// Any text.
    pub user_agent: String,
}

/// The writers of the recent HTTP appends.
#[derive(Debug, Default)]
pub struct HttpCallers(Mutex<Generations>);

/// Writers by a hash of their identity.
#[derive(Debug, Default)]
struct Generations {
    current: BTreeMap<u64, Writer>,
    previous: BTreeMap<u64, Writer>,
}

impl HttpCallers {
    /// Adds a request to the caller's writer for its topic, and to the one for all topics.
    ///
    /// The first finds a loop beside other requests of the same program, and the second a loop over several topics.
    pub(in crate::append) fn begin_request(
        &self,
        caller: &HttpCaller,
        token: Option<&TokenId>,
        topic: Option<&TopicName>,
        growth: Growth,
    ) -> PendingRequest {
        let now = Instant::now();
        let mut feedback = Feedback::OpenLoop;
        let mut slots = Vec::new();
        for topic in [None].into_iter().chain(topic.map(Some)) {
            let identity = BuildHasherDefault::<DefaultHasher>::new().hash_one((caller, token, topic));
            let writer = self.0.lock().unwrap_or_else(PoisonError::into_inner).writer(identity);
            feedback = feedback.max(writer.window().add(now, growth));
            slots.push(Arc::new(Slot(writer)));
        }

        // Its concurrent requests may come from independent threads, each of which waits.
        PendingRequest { sending: Sending::Waits, feedback, can_grow: false, _slots: slots }
    }
}

impl Generations {
    fn writer(&mut self, identity: u64) -> Writer {
        if self.current.len() >= WRITERS_MAX {
            self.previous = std::mem::take(&mut self.current);
        }
        let previous = &mut self.previous;
        self.current.entry(identity).or_insert_with(|| previous.remove(&identity).unwrap_or_default()).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(callers: &HttpCallers, user_agent: &str, topic: &str) -> PendingRequest {
        let caller = HttpCaller { address: None, user_agent: user_agent.to_owned() };
        callers.begin_request(&caller, None, Some(&topic.parse().unwrap()), Growth::Unlikely)
    }

    #[tokio::test(start_paused = true)]
    async fn a_loop_is_found_over_several_topics_and_beside_other_requests() {
        let callers = HttpCallers::default();
        let in_turn =
            ["a", "b", "c", "d", "e"].map(|topic| begin(&callers, "in turn", topic).has_successor());
        assert_eq!(in_turn, [false, false, false, false, true]);

        let mut others = Vec::new();
        let beside = [(); 5].map(|()| {
            others.push(begin(&callers, "beside", "other"));
            begin(&callers, "beside", "a").has_successor()
        });
        assert_eq!(beside, [false, false, false, false, true]);
        assert!(!others.iter().any(|request| request.has_successor()));
    }

    #[tokio::test(start_paused = true)]
    async fn many_callers_take_limited_memory_and_do_not_displace_a_loop() {
        let callers = HttpCallers::default();
        for number in 0..2 * WRITERS_MAX {
            begin(&callers, &number.to_string(), "a");
            assert_eq!(begin(&callers, "loop", "a").has_successor(), number >= 4);
        }

        let generations = callers.0.lock().unwrap();
        assert!(generations.current.len() + generations.previous.len() <= 2 * WRITERS_MAX);
    }
}
