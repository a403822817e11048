//! `carnax mirror check` and `carnax mirror verify`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::ensure;
use carnax::Admin;
use carnax::admin::{MirrorFinding, MirrorOptions, MirrorSeverity};
use serde_json::json;

use crate::output::{Output, message, printable};
use crate::words::counted;

const PROGRESS_EVERY: Duration = Duration::from_secs(15);
const SUBJECTS_SHOWN: usize = 10;

pub(super) async fn check(
    admin: &Admin,
    name: &str,
    options: &MirrorOptions,
    out: &mut Output,
) -> anyhow::Result<()> {
    let findings = admin.check_mirror(name, options).await?;
    out.document(&json!({ "findings": findings }), |_| {
        text(&findings, &format!("source {name} can be mirrored"))
    })?;
    out.flush()?;
    ensure!(passes(&findings), "source {name} cannot be mirrored with these options");
    Ok(())
}

pub(super) async fn verify(
    admin: &Admin,
    name: &str,
    topics: &[String],
    out: &mut Output,
) -> anyhow::Result<()> {
    let count = AtomicU64::new(0);
    let mut verifying = Box::pin(admin.verify_mirror(name, topics, &count));
    let findings = loop {
        match tokio::time::timeout(PROGRESS_EVERY, &mut verifying).await {
            Ok(result) => break result?,
            Err(_) => message(&format!("compared {}", counted(count.load(Ordering::Relaxed), "record"))),
        }
    };
    let records = count.load(Ordering::Relaxed);
    let success = format!(
        "{} equal in both clusters; the warnings name what is not compared",
        counted(records, "record")
    );
    out.document(&json!({ "findings": findings, "records": records }), |_| text(&findings, &success))?;
    out.flush()?;
    ensure!(passes(&findings), "mirror {name} differs from its source");
    Ok(())
}

pub(super) fn passes(findings: &[MirrorFinding]) -> bool {
    findings.iter().all(|finding| finding.severity != MirrorSeverity::Error)
}

fn text(findings: &[MirrorFinding], success: &str) -> String {
    list(findings) + &if passes(findings) { line("ok", success) } else { String::new() }
}

pub(super) fn list(findings: &[MirrorFinding]) -> String {
    let mut lines = Vec::new();
    for MirrorFinding { severity, text, subjects, .. } in findings {
        lines.push((format!("{severity:?}").to_lowercase(), text.clone()));
        let (shown, hidden) = subjects.split_at(subjects.len().min(SUBJECTS_SHOWN));
        if !shown.is_empty() {
            lines.push((String::new(), format!("for {}", shown.join(", "))));
        }
        if !hidden.is_empty() {
            lines.push((String::new(), format!("and {} more, which the JSON output lists", hidden.len())));
        }
    }
    lines.iter().map(|(label, text)| line(label, text)).collect()
}

fn line(label: &str, text: &str) -> String {
    format!("{label:9}{}\n", printable(text))
}
