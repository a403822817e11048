//! Shows what `--override-bucket` would skip at the start of a node.

use std::sync::Arc;

use anyhow::Context;
use carnax_core::object_key::INCARNATION;
use carnax_core::time::Utc;
use carnax_rpc::concern::ClockOffset;
use tokio::time::timeout;

use super::{Evidence, OVERRIDE_WAIT};
use crate::local::log_clock::distance;
use crate::startup::components::Components;
use crate::tasks::backup::Vault;

/// Reads the bucket as a start does, and returns the report. It opens neither a port nor the log, so the node may be running.
///
/// # Errors
/// The folder has no node, or the node would stop in spite of the option.
pub async fn preview_override(components: &Components) -> anyhow::Result<String> {
    let identity = components.disk.identity()?.context("the folder has no metadata node: check --dir")?;
    let store = &components.object_store;
    let vault =
        Vault { store: Arc::clone(store), cluster: identity.cluster, incarnation: identity.incarnation };
    let evidence = Evidence::new(vault);

    let mut lines = Vec::new();
    match timeout(OVERRIDE_WAIT, evidence.read()).await {
        Ok(attempt) => {
            let failure = attempt.context("--override-bucket would not start this node")?.err();
            lines.extend(failure.map(|failure| format!("obstacle: {:#}", anyhow::Error::from(failure))));
        }
        Err(_) => lines.push(format!("obstacle: no response from the object store within {OVERRIDE_WAIT:?}")),
    }
    lines.extend(evidence.missing().into_iter().map(|risk| format!("would skip {risk}")));

    let store_time = timeout(OVERRIDE_WAIT, store.time(INCARNATION)).await.ok().and_then(Result::ok);
    let now = components.clock.wall();
    let risk = "if the clocks of most nodes are ahead, log time follows them, and never returns at once";
    match store_time {
        None => lines.push(format!("would skip the clock of the store, which cannot be read: {risk}")),
        Some(Some(time)) if distance(time, now) > ClockOffset::TOLERANCE => lines.push(format!(
            "would skip the clock of the store, which has {} while this machine has {}: {risk}",
            Utc(time),
            Utc(now)
        )),
        Some(_) => {}
    }

    if lines.is_empty() {
        lines.push("would skip nothing: the bucket can be read, and its clock agrees".to_owned());
    }

    let known = evidence.known();
    if known.archived.index.0 > 0 {
        lines
            .push(format!("still required: a log that reaches entry {} of the backup", known.archived.index));
    }
    if known.fence.is_some_and(|request| request.fence.is_closed) {
        lines.push("still required: the fence of a standby, which refuses reads and writes".to_owned());
    }
    Ok(lines.join("\n"))
}
