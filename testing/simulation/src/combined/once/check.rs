//! The rules for ids and once keys. A request without a response can take effect at any later time.

use std::ops::Range;
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Observations {
    pub(super) uses: Vec<KeyUse>,
    pub(super) deliveries: Vec<Delivery>,
    pub(super) endings: Vec<Ending>,
}

/// An append or a lookup that has succeeded.
#[derive(Debug)]
pub(super) struct KeyUse {
    pub(super) key: u64,
    pub(super) request: Range<Duration>,
    /// The id of the job that has the key.
    pub(super) holder: Option<String>,
    /// The value of that job, if this request has stored it.
    pub(super) stored: Option<String>,
}

#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) id: String,
    pub(super) value: String,
}

/// A request that acknowledges a job, or gives it up.
#[derive(Debug)]
pub(super) struct Ending {
    pub(super) id: String,
    pub(super) is_success: bool,
    pub(super) sent: Duration,
    /// When a response has shown that it took effect.
    pub(super) confirmed: Option<Duration>,
}

/// Whether a job that succeeds keeps this key for the rest of the run.
pub(super) fn outlasts_its_job(key: u64) -> bool {
    key == 0
}

impl Ending {
    fn frees(&self, key: u64) -> bool {
        !self.is_success || !outlasts_its_job(key)
    }
}

impl Observations {
    /// Returns its index.
    pub(super) fn add_ending(&mut self, ending: Ending) -> usize {
        self.endings.push(ending);
        self.endings.len() - 1
    }

    /// Takes the ids in the results of an empty queue. Returns how many jobs have taken a key that another had held.
    pub(super) fn check(&self, results: &[String]) -> Result<usize, String> {
        let jobs =
            || self.uses.iter().filter_map(|used| Some((used.holder.as_ref()?, used.stored.as_ref()?)));
        for (id, value) in jobs() {
            if let Some(other) = self.deliveries.iter().find(|it| it.value == *value && it.id != *id) {
                return Err(format!("job ids: job {id} was delivered as {}", other.id));
            }
        }
        for (id, _) in jobs() {
            let given_up: Vec<_> = self.endings_of(id).filter(|ending| !ending.is_success).collect();
            let most = usize::from(given_up.iter().all(|ending| ending.confirmed.is_none()));
            let count = results.iter().filter(|result| *result == id).count();
            if !(usize::from(given_up.is_empty())..=most).contains(&count) {
                return Err(format!(
                    "job ids: job {id} has {count} results, and was given up by {given_up:?}"
                ));
            }
        }

        let mut taken_again = 0;
        for used in &self.uses {
            self.check_is_freed(used)?;
            let earlier =
                self.uses.iter().filter(|it| it.key == used.key && it.request.end < used.request.start);
            let former: Vec<_> = earlier.filter_map(|it| it.holder.as_ref()).collect();
            former.iter().try_for_each(|id| self.check_is_held(id, used))?;
            taken_again += usize::from(used.stored.is_some() && !former.is_empty());
        }
        Ok(taken_again)
    }

    fn check_is_freed(&self, used: &KeyUse) -> Result<(), String> {
        let mut endings = used.holder.iter().flat_map(|id| self.endings_of(id));
        let is_before = |ending: &Ending| ending.confirmed.is_some_and(|time| time < used.request.start);
        match endings.find(|ending| ending.frees(used.key) && is_before(ending)) {
            Some(ending) => Err(format!("once keys: {used:?} has met a job after {ending:?}")),
            None => Ok(()),
        }
    }

    /// The job has had the key before this use began.
    fn check_is_held(&self, id: &String, used: &KeyUse) -> Result<(), String> {
        let may_have_ended =
            self.endings_of(id).any(|ending| ending.frees(used.key) && ending.sent <= used.request.end);
        if may_have_ended || (used.holder.as_ref() == Some(id) && used.stored.is_none()) {
            return Ok(());
        }
        Err(format!("once keys: job {id} has lost its key at {used:?}"))
    }

    fn endings_of<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Ending> {
        self.endings.iter().filter(move |ending| ending.id == id)
    }
}
