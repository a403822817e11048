//! Compares the schema registry of a source with that of this cluster.

use std::collections::BTreeMap;

use carnax_core::id::SchemaId;
use carnax_core::problem::Problem;
use carnax_frontend_base::metadata_client::schemas::Schemas;
use carnax_rpc::{SchemaKey, VersionFilter};

use super::findings::Findings;
use crate::source::Source;

/// Reports conflicts, and if the schemas `are_copied`, also the missing ones.
pub(super) async fn compare(
    source: &Source,
    schemas: &Schemas,
    are_copied: bool,
    findings: &mut Findings,
) -> Result<(), Problem> {
    if source.registry().is_none() {
        findings.note("", "schemas are not copied without schema.registry.url");
        return Ok(());
    }
    let own = schemas.versions(VersionFilter::Prefix(String::new())).await?.into_iter();
    let own = BTreeMap::from_iter(own.map(|(subject, one)| ((subject.to_string(), one.version), one.id.0)));
    let mut rest = source.schema_versions(false).await?;
    findings.note("", format!("the registry of the source has {} versions", rest.len()));
    super::vendors::registry(source, &rest, findings).await;
    while !rest.is_empty() {
        let found = schemas.find(rest.iter().map(|one| SchemaKey::Id(SchemaId(one.id)))).await?;
        for theirs in rest.drain(..found.ids.len()) {
            let difference = match own.get(&theirs.key()) {
                _ if theirs.is_taken(&found) => "the id belongs to another schema here",
                Some(id) if *id != theirs.id => "the version has another id here",
                None if are_copied => "the version is missing here",
                _ => continue,
            };
            findings.error(
                &format!("{} version {} (id {})", theirs.subject, theirs.version, theirs.id),
                difference,
            );
        }
    }
    Ok(())
}
