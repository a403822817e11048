//! Reports what other products have or lack, with a remedy for each.

use carnax_core::problem::Problem;
use carnax_kafka::client::cluster::DescribeConfigs;

use super::findings::Findings;
use crate::source::{RegisteredVersion, Source};

/// The remarks about the file come first, because they can explain a failed login.
pub(super) async fn connection(source: &Source, findings: &mut Findings) -> Result<(), Problem> {
    let (warnings, unrelated) = source.remarks();
    for warning in warnings {
        findings.warn("", warning);
    }
    for name in unrelated {
        findings.note(name, "entries of the file that mirrors do not use");
    }
    if !source.knows::<DescribeConfigs>().await? {
        findings.warn(
            "",
            "the source lacks DescribeConfigs, so copies keep all records: set their retention and cleanup.policy \
             after the promotion",
        );
    }
    Ok(())
}

pub(super) async fn registry(source: &Source, versions: &[RegisteredVersion], findings: &mut Findings) {
    for RegisteredVersion { subject, version, has_rules, has_metadata, .. } in versions {
        let name = format!("{} version {version}", subject.escape_debug());
        if *has_rules {
            findings.error(
                &name,
                "rules are not copied, so serializers would stop encrypting, checking or migrating fields: leave \
                 schema.registry.url out of the file, and keep the applications on the registry of the source",
            );
        } else if *has_metadata {
            findings.warn(
                &name,
                "metadata of schemas is not copied: replace use.latest.with.metadata by use.schema.id in applications",
            );
        }
    }
    match source.other_schema_contexts().await {
        Ok(contexts) => contexts.iter().for_each(|context| {
            findings.warn(
                context,
                "other schema contexts are not copied, and their ids name other schemas here: keep their applications \
                 on the registry of the source, or copy one instead with schema.registry.url=URL/contexts/.NAME",
            );
        }),
        Err(problem) => findings.warn("", format!("schema contexts are not checked: {}", problem.detail)),
    }
}
