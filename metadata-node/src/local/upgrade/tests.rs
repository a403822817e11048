use super::*;

const MINUTE: Duration = Duration::from_mins(1);
const DAY: u32 = 24 * 60;

/// A leader that reviews the servers once per minute.
struct Leader {
    wait: UpgradeWait,
    now: Duration,
}

impl Leader {
    fn new() -> Self {
        Self { wait: UpgradeWait::new(MINUTE * DAY), now: Duration::ZERO }
    }

    /// Returns the last phase.
    fn run(&mut self, minutes: u32, servers: impl Fn() -> Servers) -> Phase {
        let mut phase = None;
        for _ in 0..minutes {
            self.now += MINUTE;
            phase = Some(self.wait.review(servers(), self.now));
        }
        phase.unwrap()
    }
}

fn old_node() -> Servers {
    Servers { old_nodes: vec!["old".to_owned()], ..Servers::default() }
}

fn silent_node() -> Servers {
    Servers { silent_nodes: vec!["silent".to_owned()], ..Servers::default() }
}

fn remaining(minutes: u32) -> Phase {
    Phase::Waiting { remaining: MINUTE * minutes, since_call: None }
}

#[test]
fn the_level_is_due_a_day_after_the_last_old_node() {
    let mut leader = Leader::new();
    assert_eq!(leader.run(DAY, Servers::default), remaining(1));
    assert_eq!(leader.run(3 * DAY, old_node), Phase::Nodes(vec!["old".to_owned()]));

    assert_eq!(leader.run(DAY, Servers::default), remaining(1));
    assert_eq!(leader.run(1, Servers::default), Phase::Due);
}

#[test]
fn a_function_that_runs_daily_keeps_the_level_until_it_is_upgraded() {
    let mut leader = Leader::new();
    let called = |minutes: u32| OldCall { age: MINUTE * minutes, machine: Some([10, 0, 0, 1].into()) };
    let mut review = |age| leader.run(1, || Servers { old_call: Some(called(age)), ..Servers::default() });

    for minute in 0..3 * DAY {
        assert!(matches!(review(minute % DAY), Phase::Waiting { since_call: Some(_), .. }), "{minute}");
    }
    assert_eq!(review(DAY), Phase::Due);

    let notice = review(180).to_string();
    assert!(
        notice.contains("on 10.0.0.1 has called 3 h ago") && notice.contains("rises in 21 h"),
        "{notice}"
    );
}

#[test]
fn a_silent_node_delays_the_beginning_and_the_end_but_does_not_restart_the_wait() {
    let mut leader = Leader::new();
    let blocked = Phase::Nodes(vec!["silent".to_owned()]);
    assert_eq!(leader.run(2 * DAY, silent_node), blocked, "its version is unknown");
    assert_eq!(leader.run(1, Servers::default), remaining(DAY));

    assert_eq!(leader.run(60, silent_node), remaining(DAY - 60));
    assert_eq!(leader.run(DAY, silent_node), blocked);
    assert_eq!(leader.run(1, Servers::default), Phase::Due);
}

#[test]
fn a_new_leader_continues_only_a_recent_count() {
    let elected_after = |silence: u32, waited| {
        let mut next = Leader::new();
        next.wait.follow(Some(MINUTE), next.now);
        next.wait.follow(waited, next.now);
        next.now += MINUTE * silence;
        next.run(1, Servers::default)
    };

    assert_eq!(elected_after(0, Some(MINUTE * 600)), remaining(DAY - 601));
    assert_eq!(elected_after(5, Some(MINUTE * 600)), remaining(DAY));
    assert_eq!(elected_after(0, None), remaining(DAY));
}

#[test]
fn a_standby_is_a_concern_only_when_nothing_else_is_awaited() {
    let mut leader = Leader::new();
    let with_standby = || Servers { has_old_standby: true, ..Servers::default() };
    assert_eq!(leader.run(DAY, with_standby).concern(), None);
    assert_eq!(leader.run(1, || Servers { is_fenced: true, ..with_standby() }), Phase::Fenced);

    let concern = leader.run(1, with_standby).concern().unwrap();
    assert!(concern.remedy.contains("--report"), "{concern:?}");
    assert_eq!(leader.run(1, Servers::default), Phase::Due);
}
