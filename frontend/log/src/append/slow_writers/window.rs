//! Finds the writers whose throughput the PUT budget limits. Pure: time is passed as an argument.
//!
//! A wait alone is no sign of that. Once the budget is used up, every append waits, and a writer that keeps sending
//! meanwhile loses nothing but that time. A writer is slow if it stands still: during a whole window, it sends each append
//! only after the previous one was answered, or in a full batch, and it waits for the budget at least half of the time.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use tokio::time::Instant;

use super::BudgetWait;
use super::notice::Writer;

const LENGTH: Duration = Duration::from_secs(5);
/// Further writers of a window are not observed.
const WRITERS_MAX: usize = 1_024;
/// If more writers stand still, each upload is shared by many, which is the purpose of the budget.
const SLOW_WRITERS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Window {
    /// The arrival of the first append.
    start: Option<Instant>,
    /// By a hash of the writer, so that only its first append allocates.
    writers: BTreeMap<u64, Waits>,
}

#[derive(Debug)]
struct Waits {
    writer: Writer,
    /// Without overlaps.
    total: Duration,
    last_answer: Instant,
    stands_still: bool,
}

impl Window {
    /// Adds an append that is answered at `now`. If it ends the window, returns the slow writers.
    pub(crate) fn add(&mut self, append: &BudgetWait<'_>, now: Instant) -> Vec<Writer> {
        let length = now.duration_since(*self.start.get_or_insert(append.arrived));
        let mut hasher = DefaultHasher::new();
        (append.address, append.client, append.token, &append.topic.name).hash(&mut hasher);
        let key = hasher.finish();
        if let Some(waits) = self.writers.get_mut(&key) {
            waits.total += append.wait.min(now.duration_since(waits.last_answer));
            waits.stands_still &= append.arrived >= waits.last_answer || append.has_full_batch;
            waits.last_answer = now;
        } else if self.writers.len() < WRITERS_MAX {
            let writer = Writer::of(append);
            self.writers
                .insert(key, Waits { writer, total: append.wait, last_answer: now, stands_still: true });
        }
        if length < LENGTH {
            return Vec::new();
        }
        let waits = std::mem::take(self).writers.into_values();
        let slow = waits.filter(|waits| waits.stands_still && waits.total >= length / 2);
        let slow: Vec<_> = slow.map(|waits| waits.writer).collect();
        if slow.len() <= SLOW_WRITERS_MAX { slow } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use carnax_frontend_base::metadata_client::topics::Topic;

    use super::*;

    /// A client that sends `appends` requests, 1 ms apart, for every `every`th upload.
    struct Client {
        name: String,
        every: u64,
        appends: u64,
        wait_ms: u64,
        has_full_batch: bool,
    }

    fn waiting_loop(name: impl Into<String>) -> Client {
        Client { name: name.into(), every: 1, appends: 1, wait_ms: 200, has_full_batch: false }
    }

    /// The clients that are reported in a minute with an upload every 250 ms.
    fn slow(clients: &[Client]) -> Vec<String> {
        let (start, topic) = (Instant::now(), Topic::missing("t".parse().unwrap()));
        let mut window = Window::default();
        let mut slow = BTreeSet::new();
        for upload in 0..240_u64 {
            let sent = start + Duration::from_millis(250 * upload);
            for client in clients.iter().filter(|client| upload.is_multiple_of(client.every)) {
                for append in 1..=client.appends {
                    let append = BudgetWait {
                        address: None,
                        client: &client.name,
                        token: None,
                        topic: &topic,
                        arrived: sent + Duration::from_millis(append),
                        wait: Duration::from_millis(client.wait_ms),
                        has_full_batch: client.has_full_batch,
                    };
                    let found = window.add(&append, sent + Duration::from_millis(250));
                    slow.extend(found.into_iter().map(|writer| writer.client));
                    assert!(window.writers.len() <= WRITERS_MAX);
                }
            }
        }
        slow.into_iter().collect()
    }

    #[test]
    fn only_writers_that_stand_still_are_slow() {
        let clients = [
            waiting_loop("loop"),
            Client { appends: 5, has_full_batch: true, ..waiting_loop("full batches") },
            Client { appends: 5, ..waiting_loop("keeps sending") },
            Client { every: 4, ..waiting_loop("occasional") },
            Client { every: 4, appends: 5, has_full_batch: true, ..waiting_loop("bursts") },
            Client { wait_ms: 50, ..waiting_loop("slow store") },
        ];
        assert_eq!(slow(&clients), ["full batches", "loop"]);
    }

    #[test]
    fn many_writers_that_share_segments_are_not_reported() {
        let loops = |count: usize| (0..count).map(|n| waiting_loop(n.to_string())).collect::<Vec<_>>();
        assert_eq!(slow(&loops(SLOW_WRITERS_MAX)).len(), SLOW_WRITERS_MAX);
        assert!(slow(&loops(SLOW_WRITERS_MAX + 1)).is_empty());
        assert!(slow(&loops(WRITERS_MAX + 10)).is_empty());
    }
}
