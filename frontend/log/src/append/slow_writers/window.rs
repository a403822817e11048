//! Judges each writer by its appends in a window of time. Pure: time is passed as an argument.
//!
//! A wait alone is no sign that a writer is held back. Once the budget is used up, every append waits, and a writer that
//! keeps sending meanwhile loses nothing but that time. So each append is put into a *slot* that was free when it arrived,
//! and a writer is held back if its slots are busy for most of the window. That stays true while the savings make it fast.
//!
//! ```text
//!  two loops   ├───────┤├───────┤├───────┤      keeps sending   ├───────┤├───────┤├───────┤
//!              ├───────┤├───────┤├───────┤                           ├──┤     ├──┤     ├──┤
//! ```

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use carnax_core::id::TopicId;
use tokio::time::Instant;

use super::notice::Writer;
use super::{Batching, BudgetWait};

const LENGTH: Duration = Duration::from_secs(2);
/// How long a writer counts as held back. It covers one irregular window.
const HOLD_TIME: Duration = Duration::from_secs(5);
/// Further writers of a window are not observed.
const WRITERS_MAX: usize = 1_024;
/// A writer with more appends in flight is not held back.
const SLOTS_MAX: usize = 64;
/// If more writers are slow, each upload is shared by many, which is the purpose of the budget.
const SLOW_WRITERS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Window {
    /// The arrival of the first append.
    start: Option<Instant>,
    /// By a hash of the client, so that only the first append of a writer allocates.
    writers: BTreeMap<(u64, TopicId), (Writer, Appends)>,
    /// The appends of each client to all topics, because a loop can write to them in turn.
    clients: BTreeMap<u64, Appends>,
    /// The topics of the writers that recent windows found to be held back.
    held_until: BTreeMap<TopicId, Instant>,
}

/// The appends of one writer or client.
#[derive(Debug, Default)]
struct Appends {
    /// The time of the last response in each slot, in ascending order.
    slots: Vec<Instant>,
    /// The time in flight, summed over the slots.
    busy: Duration,
    /// The part of `busy` in which the appends waited for the budget, although they could use the savings.
    unpaid: Duration,
    keeps_sending: bool,
}

impl Window {
    /// Adds an append that is answered at `now`. If it starts a new window, returns the writers of the last one that were
    /// slow because the savings have ended.
    pub(crate) fn add(&mut self, append: &BudgetWait<'_>, now: Instant) -> Vec<Writer> {
        let topic = append.topic.id;
        let unpaid = if self.holds_back(topic, append.arrived) { append.wait } else { Duration::ZERO };
        let length = append.arrived.duration_since(*self.start.get_or_insert(append.arrived));
        let mut slow = Vec::new();
        if length >= LENGTH {
            slow = self.end(length, now);
            self.start = Some(append.arrived);
        }
        let mut hasher = DefaultHasher::new();
        (append.address, append.client, append.token).hash(&mut hasher);
        let client = hasher.finish();
        let key = (client, topic);
        if self.writers.len() < WRITERS_MAX || self.writers.contains_key(&key) {
            let (_, appends) =
                self.writers.entry(key).or_insert_with(|| (Writer::of(append), Appends::default()));
            appends.add(append, unpaid, now);
            self.clients.entry(client).or_default().add(append, unpaid, now);
        }
        slow
    }

    pub(crate) fn has_held_topics(&self) -> bool {
        !self.held_until.is_empty()
    }

    pub(crate) fn holds_back(&self, topic: TopicId, now: Instant) -> bool {
        self.held_until.get(&topic).is_some_and(|&until| now < until)
    }

    fn end(&mut self, length: Duration, now: Instant) -> Vec<Writer> {
        self.held_until.retain(|_, until| now < *until);
        let mut slow = Vec::new();
        let clients = std::mem::take(&mut self.clients);
        for ((client, topic), (writer, appends)) in std::mem::take(&mut self.writers) {
            if appends.is_held_back(length) || clients[&client].is_held_back(length) {
                self.held_until.insert(topic, now + HOLD_TIME);
                slow.extend((appends.unpaid >= appends.busy / 2).then_some(writer));
            }
        }
        if slow.len() <= SLOW_WRITERS_MAX { slow } else { Vec::new() }
    }
}

impl Appends {
    fn add(&mut self, append: &BudgetWait<'_>, unpaid: Duration, now: Instant) {
        let mut start = append.arrived;
        match (self.slots.first(), append.batching) {
            (first, Batching::Collected) => {
                self.keeps_sending |= first.is_some_and(|&free_from| free_from > start);
                return;
            }
            (None, _) => {}
            (Some(&free_from), _) if free_from <= start => {
                self.slots.remove(self.slots.partition_point(|&free_from| free_from <= start) - 1);
            }
            // Full batches show a backlog, whatever their number, so they count as one long append.
            (Some(_), Batching::Full) => start = self.slots.remove(0),
            (Some(_), Batching::Unknown) if self.slots.len() < SLOTS_MAX => {}
            (Some(_), Batching::Unknown | Batching::Growing) => {
                self.keeps_sending = true;
                return;
            }
        }
        self.slots.push(now);
        self.busy += now.duration_since(start);
        self.unpaid += unpaid.min(now.duration_since(start));
    }

    fn is_held_back(&self, length: Duration) -> bool {
        let busy_min = match u32::try_from(self.slots.len()).unwrap_or(u32::MAX) {
            0 | 1 => length / 2,
            // A steady stream of appends fills about 60% of its slots while it waits for the budget.
            slots => length * slots * 4 / 5,
        };
        !self.keeps_sending && self.busy >= busy_min
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use carnax_frontend_base::metadata_client::topics::Topic;

    use super::*;

    /// A client that sends `appends` requests, `apart_ms` apart, for every `every`th upload.
    struct Client {
        name: String,
        every: u64,
        appends: u64,
        apart_ms: u64,
        wait_ms: u64,
        batching: Batching,
    }

    fn waiting_loop(name: impl Into<String>) -> Client {
        Client {
            name: name.into(),
            every: 1,
            appends: 1,
            apart_ms: 1,
            wait_ms: 200,
            batching: Batching::Unknown,
        }
    }

    /// Simulates an upload every 250 ms. Returns whether the topic is then held back, and the reported clients.
    fn run(clients: &[Client], uploads: u64) -> (bool, Vec<String>) {
        let (mut sent, topic) = (Instant::now(), Topic::missing("t".parse().unwrap()));
        let mut window = Window::default();
        let mut slow = BTreeSet::new();
        for upload in 0..uploads {
            let answered = sent + Duration::from_millis(250);
            for client in clients.iter().filter(|client| upload.is_multiple_of(client.every)) {
                for append in 0..client.appends {
                    let append = BudgetWait {
                        address: None,
                        client: &client.name,
                        token: None,
                        topic: &topic,
                        arrived: sent + Duration::from_millis(1 + append * client.apart_ms),
                        wait: Duration::from_millis(client.wait_ms),
                        batching: client.batching,
                    };
                    slow.extend(window.add(&append, answered).into_iter().map(|writer| writer.client));
                    assert!(window.writers.len() <= WRITERS_MAX);
                }
            }
            sent = answered;
        }
        assert!(!window.holds_back(topic.id, sent + HOLD_TIME));
        (window.holds_back(topic.id, sent), slow.into_iter().collect())
    }

    #[test]
    fn only_writers_that_cannot_send_more_are_held_back() {
        let cases = [
            (true, waiting_loop("loop")),
            (true, Client { batching: Batching::Growing, ..waiting_loop("flush after each record") }),
            (true, Client { appends: 16, ..waiting_loop("threads") }),
            (true, Client { appends: 5, batching: Batching::Full, ..waiting_loop("full batches") }),
            (false, Client { appends: 5, batching: Batching::Growing, ..waiting_loop("growing batches") }),
            (false, Client { batching: Batching::Collected, ..waiting_loop("idempotent librdkafka") }),
            (false, Client { appends: 10, apart_ms: 25, ..waiting_loop("keeps sending") }),
            (false, Client { appends: 65, ..waiting_loop("many threads") }),
            (false, Client { every: 4, ..waiting_loop("occasional") }),
            (false, Client { every: 4, appends: 5, batching: Batching::Full, ..waiting_loop("bursts") }),
        ];
        for (expected, client) in cases {
            let name = client.name.clone();
            let (is_held_back, slow) = run(&[client], 240);
            assert_eq!((is_held_back, slow.contains(&name)), (expected, expected), "{name}");
        }
    }

    #[test]
    fn a_writer_is_reported_only_if_it_waits_although_it_may_use_the_savings() {
        assert_eq!(run(&[waiting_loop("just found")], 10), (true, vec![]));
        assert_eq!(run(&[Client { wait_ms: 0, ..waiting_loop("paid") }], 240), (true, vec![]));
        assert_eq!(run(&[Client { wait_ms: 50, ..waiting_loop("slow store") }], 240), (true, vec![]));
    }

    #[test]
    fn a_loop_over_several_topics_is_held_back_in_each() {
        let (mut arrived, mut window) = (Instant::now(), Window::default());
        let topics = [1, 2, 3, 4, 5].map(|number| {
            let mut topic = Topic::missing("t".parse().unwrap());
            topic.id = TopicId::from_bytes([number; 16]);
            topic
        });
        for topic in topics.iter().cycle().take(20) {
            let (wait, batching) = (Duration::from_millis(200), Batching::Unknown);
            let append =
                BudgetWait { address: None, client: "loop", token: None, topic, arrived, wait, batching };
            arrived += Duration::from_millis(250);
            window.add(&append, arrived);
        }
        assert!(topics.iter().all(|topic| window.holds_back(topic.id, arrived)));
    }

    #[test]
    fn many_writers_that_share_segments_are_not_reported() {
        let loops = |count: usize| (0..count).map(|n| waiting_loop(n.to_string())).collect::<Vec<_>>();
        assert_eq!(run(&loops(SLOW_WRITERS_MAX), 40).1.len(), SLOW_WRITERS_MAX);
        assert_eq!(run(&loops(SLOW_WRITERS_MAX + 1), 40), (true, vec![]));
        assert_eq!(run(&loops(WRITERS_MAX + 10), 40), (true, vec![]));
    }
}
