//! The causes and repairs of the tables that are not complete.

use carnax::Admin;

use super::findings::Findings;
use crate::command::table::condition::{failed_values, sentence};
use crate::output::printable;

/// Each description may cost a request to the object store.
const TABLES_MAX: usize = 10;

/// Omits paused tables. Failed requests are ignored, because the other checks report their cause.
pub(super) async fn check(admin: &Admin, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let mut tables = admin.list_table_states("").await.unwrap_or_default();
    tables.retain(|table| table.summary.mode != "off" && table.state != "complete");
    tables.sort_by_key(|table| table.state != "stopped");
    for table in tables.iter().take(TABLES_MAX) {
        let topic = table.summary.topic.as_str();
        let Ok(condition) = admin.inspect_table(topic).await.map(|table| table.condition) else {
            continue;
        };
        let Some(first) = condition.causes.first() else { continue };
        let facts: Vec<_> = condition.causes.iter().map(sentence).chain(failed_values(&condition)).collect();
        let detail = format!("is {}: {}", condition.state, facts.join("; "));
        let kinds: Vec<_> = condition.causes.iter().map(|cause| cause.kind.as_str()).collect();
        let summary = format!("is {}: {}", condition.state, kinds.join(", "));
        findings.warn_of_records(&format!("table {topic}"), &detail, &printable(&first.repair), &summary)?;
    }
    if tables.len() > TABLES_MAX {
        let detail = format!("{} more are not complete", tables.len() - TABLES_MAX);
        findings.warn("tables", &detail, "run `carnax table list`")?;
    }
    Ok(())
}
