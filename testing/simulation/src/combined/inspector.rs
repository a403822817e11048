//! An operator who compares the states of the nodes, and reads the audit log.

use carnax_core::http::ClusterResponse;
use carnax_core::time::iso_8601;
use carnax_rpc::AUDIT_TOPIC;
use serde_json::Value as Json;

use super::user::User;
use crate::history::Recorder;
use crate::history::combined::AuditRecord;
use crate::hosts::HostResult;
use crate::http::Call;
use crate::scenario::{NODES, RECOVERY_TIMEOUT};
use crate::world::{START, admin_token, faults_end, now};

/// Asks as `carnax cluster status --checksums` does, until all nodes have answered after the faults.
pub(super) async fn compare_states(seed: u64, recorder: Recorder) -> HostResult {
    let mut user = User::administrator(seed);
    while now() < faults_end() + RECOVERY_TIMEOUT {
        user.idle(600).await;
        let Ok(response) = user.send(Call::get("/v1/cluster?checksums=true".to_owned())).await else {
            continue;
        };
        let states = serde_json::from_value::<ClusterResponse>(response)?.states.ok_or("no checksums")?;
        let checksums: Vec<_> = states.nodes.iter().filter_map(|node| node.state.as_ref()).collect();
        if states.differ || checksums.iter().any(|state| *state != checksums[0]) {
            return Err(format!("the nodes disagree: {states:?}").into());
        }
        if checksums.len() == NODES.len() {
            recorder.count("checkpoints of all nodes");
            if now() >= faults_end() {
                return Ok(());
            }
        }
    }
    Err("the healed cluster has no checksums of all nodes".into())
}

pub(super) async fn read_audit_log(seed: u64, recorder: &Recorder) -> HostResult {
    let mut log = Vec::new();
    for record in User::administrator(seed).fetch_to_end(AUDIT_TOPIC, "json").await {
        if admin_token().is_some_and(|token| record.to_string().contains(token)) {
            return Err(format!("an audit record has a secret: {record}").into());
        }
        log.push(parse(&record["value"]).ok_or_else(|| format!("invalid audit record: {record}"))?);
    }
    recorder.lock().combined.audit_log = Some(log);
    Ok(())
}

fn parse(value: &Json) -> Option<AuditRecord> {
    let text = |field: &str| value[field].as_str().map(str::to_owned);
    let time = iso_8601(&text("time")?)?.since(START);
    let (id, action) = (text("id")?, text("action")?);
    Some(AuditRecord { time, id, action, resource: text("resource")?, outcome: text("outcome")? })
}
