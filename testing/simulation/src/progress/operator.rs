//! An operator who issues commands during the faults, and compares each response with the effect.

use std::error::Error;
use std::time::Duration;

use carnax_core::error_code::{ErrorCode, SideEffects};
use carnax_core::http::{ClusterStatus, NodeRole};
use carnax_core::id::NodeId;
use carnax_metadata_state::FeatureLevel;
use serde_json::{Value as Json, json};
use tokio::time::{sleep, timeout};

use super::ProgressRun;
use super::monitor::{address, member};
use crate::clients::retry;
use crate::hosts::HostResult;
use crate::http::{Call, Failure};
use crate::scenario::progress::{Command, HEALTHY_FRONTEND, SPARE};
use crate::world::now;

pub(super) const OLD_TOPIC: &str = "old";
const NEW_TOPIC: &str = "new";
const SETTING: (&str, &str) = ("producer.max", "1234");
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What the responses to a command say about its effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Done,
    Refused,
    Unknown,
}

impl ProgressRun {
    /// Fails if a response is late or untrue.
    pub(super) async fn issue(&self, command: Command) -> HostResult {
        let before = self.status()?;
        let limit = 2 * self.plan.wait_max();
        let outcome = timeout(limit, self.send(command, &request(command, &before)?)).await;
        let outcome = outcome.map_err(|_| format!("no success within {limit:?}"))??;
        self.recorder.count(match outcome {
            Outcome::Done => "commands done",
            Outcome::Refused => "commands refused",
            Outcome::Unknown => "commands with unknown outcome",
        });

        let deadline = now() + limit;
        loop {
            let has_effect = timeout(limit, self.has_effect(command, &before)).await;
            let has_effect = has_effect.map_err(|_| format!("effect not readable within {limit:?}"))??;
            match (outcome, has_effect) {
                // The status of a follower can be behind.
                (Outcome::Done, Some(false)) if depends_on_minority(command) && now() < deadline => {}
                (Outcome::Done, Some(false)) => return Err("succeeded, but has no effect".into()),
                // Terms also begin without a transfer.
                (Outcome::Refused, Some(true)) if !matches!(command, Command::TransferLeader(_)) => {
                    return Err("failed without side effects, but has an effect".into());
                }
                _ => return Ok(()),
            }
        }
    }

    /// Repeats a command until it succeeds, unless the faulty nodes can prevent that.
    async fn send(&self, command: Command, call: &Call) -> Result<Outcome, Box<dyn Error>> {
        let mut outcome = Outcome::Refused;
        loop {
            let sent = now();
            let problem = match call.send::<Json>(HEALTHY_FRONTEND, self.plan.wait_max()).await {
                Ok(response) if response["states"]["differ"] == true => {
                    return Err(format!("the nodes disagree: {}", response["states"]).into());
                }
                Ok(_) => {
                    self.record(command, sent, "done");
                    return Ok(Outcome::Done);
                }
                Err(Failure::Rejected(problem)) => problem,
                Err(Failure::Unknown) => {
                    return Err(format!("no response from {sent:.1?} to {:.1?}", now()).into());
                }
            };
            self.record(command, sent, &format!("{}: {}", problem.code, problem.detail));

            let is = |code: ErrorCode| problem.code == code.as_str();
            if is(ErrorCode::TopicNotFound) {
                // Only an earlier attempt can have deleted it.
                return Ok(if outcome == Outcome::Unknown { Outcome::Done } else { outcome });
            }
            if problem.side_effects != SideEffects::None {
                outcome = Outcome::Unknown;
            }
            let is_expected = problem.retryable
                || problem.side_effects != SideEffects::None
                || is(ErrorCode::Conflict)
                || is(ErrorCode::NodeNotFound);
            if is(ErrorCode::Internal) || !is_expected {
                return Err(format!("unexpected error {}: {}", problem.code, problem.detail).into());
            }
            if depends_on_minority(command) {
                return Ok(outcome);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// `None` if the command changes nothing.
    async fn has_effect(
        &self,
        command: Command,
        before: &ClusterStatus,
    ) -> Result<Option<bool>, &'static str> {
        let has_effect = match command {
            Command::Status | Command::Checksums | Command::Maintenance | Command::Usage => return Ok(None),
            Command::Upgrade if !self.scenario.operations.has_upgrade => return Ok(None),
            Command::Upgrade => self.next_status().await?.feature_level == Some(FeatureLevel::CURRENT.0),
            Command::Settings => {
                let response = retry(async || self.client.admin().settings().await).await;
                response.settings.get(SETTING.0).is_some_and(|value| value == SETTING.1)
            }
            Command::CreateTopic => self.has_topic(NEW_TOPIC).await,
            Command::DeleteTopic => !self.has_topic(OLD_TOPIC).await,
            Command::TransferLeader(to) => {
                // A faulty node may have lost the leadership again.
                let after = self.next_status().await?;
                after.term > before.term || to.is_some_and(|to| after.leader == Some(node_id(before, to)))
            }
            Command::AddNode => {
                member(&self.next_status().await?, SPARE).is_some_and(|node| node.role == NodeRole::Voter)
            }
            Command::RemoveNode(host) => member(&self.next_status().await?, host).is_none(),
        };
        Ok(Some(has_effect))
    }

    async fn has_topic(&self, name: &str) -> bool {
        !retry(async || self.client.admin().list_topics(name).await).await.is_empty()
    }

    fn record(&self, command: Command, sent: Duration, response: &str) {
        let line = format!("{command:?} from {sent:.1?} to {:.1?}: {response}", now());
        self.recorder.lock().progress.commands.push(line);
    }
}

fn depends_on_minority(command: Command) -> bool {
    matches!(
        command,
        Command::Upgrade | Command::TransferLeader(_) | Command::AddNode | Command::RemoveNode(_)
    )
}

fn request(command: Command, status: &ClusterStatus) -> Result<Call, serde_json::Error> {
    let cluster = |rest: &str| format!("/v1/cluster{rest}");
    match command {
        Command::Status => Ok(Call::get(cluster(""))),
        Command::Checksums => Ok(Call::get(cluster("?checksums=true"))),
        Command::Maintenance => Ok(Call::get(cluster("/maintenance"))),
        Command::Usage => Ok(Call::get("/v1/usage".to_owned())),
        Command::Settings => {
            Call::patch(cluster("/settings"), &json!({"settings": {(SETTING.0): SETTING.1}}))
        }
        Command::CreateTopic => Call::put(format!("/v1/topics/{NEW_TOPIC}"), &json!({"partitions": 1})),
        Command::DeleteTopic => Ok(Call::delete(format!("/v1/topics/{OLD_TOPIC}"))),
        Command::Upgrade => Call::post(cluster("/upgrade"), &json!({})),
        Command::TransferLeader(to) => {
            Call::post(cluster("/leader"), &json!({"to": to.map(|host| node_id(status, host))}))
        }
        Command::AddNode => {
            Call::post(cluster("/nodes"), &json!({"address": address(SPARE), "promote": true}))
        }
        Command::RemoveNode(host) => Ok(Call::delete(cluster(&format!("/nodes/{}", node_id(status, host))))),
    }
}

/// An unused id if the node was removed.
fn node_id(status: &ClusterStatus, host: &str) -> NodeId {
    member(status, host).map_or(NodeId(u32::MAX.into()), |node| node.node)
}
