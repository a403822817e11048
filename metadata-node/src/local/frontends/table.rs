//! When each frontend was last heard. Pure: time is passed as an argument.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::limits;
use carnax_core::problem::Problem;
use carnax_rpc::{BrokerState, ListedFrontend, LiveFrontend, LiveFrontends, RankedFrontends};

use super::ranks::Ranks;

/// When a silent frontend is reported. Before, a supervisor may still restart it. Afterwards, the timeouts of its clients have ended.
const SILENCE_REPORTED: Range<Duration> = Duration::from_secs(15)..Duration::from_secs(135);

/// The frontends of one leadership.
#[derive(Debug, Default)]
pub(crate) struct FrontendTable {
    /// The term with the time of its first announcement.
    leadership: Option<(u64, Duration)>,
    /// By address and process.
    frontends: BTreeMap<(String, u64), Heard>,
    /// By address, when a frontend was last heard that has expired. One that ends is removed earlier, because its connection closes.
    silent: BTreeMap<String, Duration>,
    ranks: Ranks,
    /// Increases when a process is added or removed.
    version: u64,
}

#[derive(Debug)]
struct Heard {
    at: Duration,
    zone: Option<String>,
    load: u64,
}

impl FrontendTable {
    /// Records a broker; returns all that were heard recently, and how many of each zone clients should use.
    ///
    /// # Errors
    /// `invalid_value`, `too_many_requests`.
    pub(crate) fn announce(
        &mut self,
        term: u64,
        process: u64,
        broker: BrokerState,
        now: Duration,
    ) -> Result<RankedFrontends, Problem> {
        let BrokerState { address, zone, leaving, load, ranks } = broker;
        check_length(&address)?;
        check_length(zone.as_deref().unwrap_or("-"))?;
        let since = match self.leadership {
            Some((known, since)) if known == term => since,
            _ => {
                *self = Self { version: self.version, ..Self::default() };
                now
            }
        };
        self.leadership = Some((term, since));
        self.expire(now);
        self.silent.remove(&address);

        let key = (address, process);
        if leaving {
            self.version += u64::from(self.frontends.remove(&key).is_some());
        } else if self.frontends.contains_key(&key) || self.frontends.len() < limits::FRONTENDS_MAX {
            let heard = Heard { at: now, zone, load: load.unwrap_or(0) };
            self.version += u64::from(self.frontends.insert(key, heard).is_none());
        } else {
            let detail = format_args!("too many frontends: limit {}", limits::FRONTENDS_MAX);
            return Err(Problem::new(ErrorCode::TooManyRequests, detail));
        }
        let complete = now.saturating_sub(since) >= limits::ANNOUNCE_EXPIRY;
        let inherited = ranks.filter(|_| !complete).unwrap_or(1);
        let ranks = Some(self.ranks.update(self.needed_ranks().max(inherited), now));
        Ok(RankedFrontends { live: LiveFrontends { frontends: self.by_address(), complete }, ranks })
    }

    pub(crate) fn remove(&mut self, process: u64) {
        self.remove_if(|other, _| other == process);
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The addresses of frontends that hang or are cut off, and for which their Kafka clients may still wait.
    pub(crate) fn silent(&self, now: Duration) -> Vec<String> {
        let reported =
            self.silent.iter().filter(|(_, at)| SILENCE_REPORTED.contains(&now.saturating_sub(**at)));
        reported.map(|(address, _)| address.clone()).collect()
    }

    fn expire(&mut self, now: Duration) {
        let is_expired = |heard: &Heard| now.saturating_sub(heard.at) >= limits::ANNOUNCE_EXPIRY;
        self.silent.retain(|_, at| now.saturating_sub(*at) < SILENCE_REPORTED.end);
        for ((address, _), heard) in &self.frontends {
            if is_expired(heard) && self.silent.len() < limits::FRONTENDS_MAX {
                self.silent.insert(address.clone(), heard.at);
            }
        }

        self.remove_if(|_, heard| is_expired(heard));
    }

    fn remove_if(&mut self, is_gone: impl Fn(u64, &Heard) -> bool) {
        let before = self.frontends.len();
        self.frontends.retain(|(_, process), heard| !is_gone(*process, heard));
        self.version += u64::from(self.frontends.len() < before);
    }

    /// The processes that were heard recently.
    pub(crate) fn list(&self, now: Duration) -> Vec<ListedFrontend> {
        let live =
            self.frontends.iter().filter(|(_, heard)| now.saturating_sub(heard.at) < limits::ANNOUNCE_EXPIRY);
        let listed = live.map(|((address, _), heard)| ListedFrontend {
            address: address.clone(),
            zone: heard.zone.clone(),
            load_percent: Some(heard.load / (BrokerState::FULL_LOAD / 100)),
        });
        listed.collect()
    }

    /// The frontends that the busiest zone needs.
    fn needed_ranks(&self) -> u32 {
        let mut zones = BTreeMap::<Option<&str>, u64>::new();
        for Heard { zone, load, .. } in self.frontends.values() {
            let sum = zones.entry(zone.as_deref()).or_default();
            *sum = sum.saturating_add(*load);
        }
        let busiest = zones.into_values().max().unwrap_or(0);
        u32::try_from(busiest.div_ceil(BrokerState::FULL_LOAD)).unwrap_or(u32::MAX)
    }

    /// Each address once. Its zone is unknown if its processes are in several ones.
    fn by_address(&self) -> Vec<LiveFrontend> {
        let mut frontends: Vec<LiveFrontend> = Vec::new();
        for ((address, _), Heard { zone, .. }) in &self.frontends {
            match frontends.last_mut().filter(|last| last.address == *address) {
                Some(last) if last.zone != *zone => last.zone = None,
                Some(_) => {}
                None => frontends.push(LiveFrontend { address: address.clone(), zone: zone.clone() }),
            }
        }
        frontends
    }
}

fn check_length(text: &str) -> Result<(), Problem> {
    let max = limits::ADDRESS_BYTES_MAX;
    if (1..=max).contains(&text.len()) {
        return Ok(());
    }
    let detail =
        format_args!("length of an address or zone out of range: {} bytes, allowed 1 to {max}", text.len());
    Err(Problem::new(ErrorCode::InvalidValue, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn announce(table: &mut FrontendTable, term: u64, seconds: u64, text: &str) -> (Vec<String>, bool) {
        let (process, rest) = text.split_once('@').unwrap();
        let (address, zone) = rest.split_once('/').unwrap_or((rest, ""));
        let request = BrokerState {
            load: Some(0),
            ranks: None,
            address: address.to_owned(),
            zone: (!zone.is_empty()).then(|| zone.to_owned()),
            leaving: process.starts_with('-'),
        };
        let process = process.trim_start_matches('-').parse().unwrap();
        let live = table.announce(term, process, request, Duration::from_secs(seconds)).unwrap().live;
        let name = |frontend: &LiveFrontend| match &frontend.zone {
            Some(zone) => format!("{}/{zone}", frontend.address),
            None => frontend.address.clone(),
        };
        (live.frontends.iter().map(name).collect(), live.complete)
    }

    #[test]
    fn a_silent_frontend_is_reported_while_its_clients_may_wait_unless_it_has_ended_or_returned() {
        let mut table = FrontendTable::default();
        for frontend in ["1@hung", "2@killed", "3@stopped", "-3@stopped", "4@restarted"] {
            announce(&mut table, 1, 0, frontend);
        }
        table.remove(2);
        announce(&mut table, 1, 7, "5@other");
        announce(&mut table, 1, 8, "6@restarted");

        let silent = [14, 15, 134, 135].map(|seconds| table.silent(Duration::from_secs(seconds)).concat());
        assert_eq!(silent, ["", "hung", "hung", ""]);
    }

    #[test]
    fn operators_see_live_processes_with_their_load() {
        let mut table = FrontendTable::default();
        let frontend = BrokerState {
            load: Some(BrokerState::FULL_LOAD / 4),
            ranks: None,
            address: "a:1".into(),
            zone: Some("west".into()),
            leaving: false,
        };
        table.announce(1, 1, frontend, Duration::ZERO).unwrap();
        let expected =
            ListedFrontend { address: "a:1".into(), zone: Some("west".into()), load_percent: Some(25) };
        assert_eq!(table.list(Duration::ZERO), [expected]);
        assert_eq!(table.list(limits::ANNOUNCE_EXPIRY), []);
    }

    #[test]
    fn the_list_has_the_frontends_that_were_heard_recently() {
        let mut table = FrontendTable::default();
        assert_eq!(announce(&mut table, 1, 100, "1@b/z1"), (vec!["b/z1".to_owned()], false));
        assert_eq!(announce(&mut table, 1, 101, "2@a"), (vec!["a".to_owned(), "b/z1".to_owned()], false));
        assert_eq!(announce(&mut table, 1, 106, "2@a"), (vec!["a".to_owned()], true), "b was silent for 6 s");
        assert_eq!(announce(&mut table, 2, 107, "1@b"), (vec!["b".to_owned()], false), "a new leader");
    }

    #[test]
    fn the_busiest_zone_decides_the_ranks() {
        let mut table = FrontendTable::default();
        let report = |table: &mut FrontendTable, term, seconds, (process, zone): (u64, &str), load, ranks| {
            let (address, zone) = (process.to_string(), Some(zone.to_owned()));
            let frontend = BrokerState { address, zone, leaving: false, load: Some(load), ranks };
            table.announce(term, process, frontend, Duration::from_secs(seconds)).unwrap().ranks
        };
        assert_eq!(report(&mut table, 1, 0, (1, "z1"), 0, None), Some(1));
        assert_eq!(report(&mut table, 1, 0, (2, "z2"), 1_000, None), Some(1));
        assert_eq!(report(&mut table, 1, 1, (1, "z1"), 900, Some(1)), Some(1));
        assert_eq!(report(&mut table, 1, 1, (3, "z1"), 101, Some(1)), Some(2));
        assert_eq!(report(&mut table, 1, 8, (1, "z1"), 0, Some(5)), Some(2), "the leader knows better");
        assert_eq!(report(&mut table, 2, 9, (1, "z1"), 0, Some(2)), Some(2), "a new leader");
        assert_eq!(report(&mut table, 2, 609, (1, "z1"), 0, Some(2)), Some(1));
    }

    #[test]
    fn only_additions_and_removals_change_the_version() {
        let mut table = FrontendTable::default();
        announce(&mut table, 1, 0, "1@a");
        announce(&mut table, 1, 0, "2@b");
        announce(&mut table, 1, 1, "1@a");
        announce(&mut table, 1, 1, "-3@c");
        table.remove(3);
        assert_eq!(table.version(), 2);
        table.remove(2);
        assert_eq!((announce(&mut table, 1, 2, "1@a").0, table.version()), (vec!["a".to_owned()], 3));
        announce(&mut table, 1, 8, "-3@c");
        assert_eq!(table.version(), 4, "a has expired");
    }

    #[test]
    fn an_address_stays_while_one_of_its_processes_is_alive() {
        let mut table = FrontendTable::default();
        announce(&mut table, 1, 0, "1@balancer/z1");
        assert_eq!(announce(&mut table, 1, 1, "2@balancer/z2").0, ["balancer"], "in two zones");
        assert_eq!(announce(&mut table, 1, 2, "-1@balancer").0, ["balancer/z2"]);
        assert!(announce(&mut table, 1, 2, "-2@balancer").0.is_empty());
    }
}
