//! The items of `docs/operate/checklist.md` that a client can check.

use anyhow::{bail, ensure};
use carnax::{Client, RequestError};
use carnax_core::access::{Operation, Resource, allows};
use carnax_core::error_code::ErrorCode;

use super::findings::Findings;
use super::{READY_TIMEOUT_MAX, voters};
use crate::options::GlobalOptions;

const VOTERS_MIN: usize = 3;
const UNDO_SETTING: &str = "topic.undelete.ms";

pub(super) async fn check(global: &GlobalOptions, findings: &mut Findings<'_>) -> anyhow::Result<()> {
    let global = &global.with_timeout_max(READY_TIMEOUT_MAX);
    let client = global.client()?;
    let admin = client.admin();
    let (cluster, settings) = match tokio::try_join!(admin.cluster(), admin.settings()) {
        Ok((cluster, settings)) => (cluster, settings.settings),
        Err(error) => {
            return findings.add(
                "production",
                Err(error.into()),
                "use an administrator's token, and see the checks above",
            );
        }
    };
    let mut require = |check: &str, holds: bool, fact: String, advice: &str| {
        findings.add(check, if holds { Ok(fact) } else { Err(anyhow::Error::msg(fact)) }, advice)
    };
    let count = voters(&cluster);
    require(
        "voters",
        count >= VOTERS_MIN,
        count.to_string(),
        "run three or five metadata nodes in different zones",
    )?;
    let is_local = ["file:", "memory:"].iter().any(|scheme| cluster.object_store.starts_with(scheme));
    require(
        "bucket",
        !is_local,
        cluster.object_store.clone(),
        "store the records in S3, Google Cloud Storage or Azure",
    )?;
    let [level, max] =
        [cluster.metadata.feature_level, cluster.metadata.feature_level_max].map(Option::unwrap_or_default);
    require(
        "feature level",
        level == max,
        format!("{level} of {max}"),
        "wait for the automatic raise (see `carnax cluster status`), or run `carnax cluster upgrade`",
    )?;
    for (check, name, wanted) in [("audit log", "audit.enabled", "1"), ("undo", UNDO_SETTING, "24h")] {
        let value = settings.get(name).map_or("0", String::as_str);
        require(
            check,
            value != "0",
            format!("{name}={value}"),
            &format!("run `carnax cluster settings {name}={wanted}`"),
        )?;
    }
    let is_encrypted = global.endpoint.iter().all(|endpoint| endpoint.starts_with("https://"));
    require(
        "encryption",
        is_encrypted,
        global.endpoint.join(", "),
        "give the frontends --https-cert and --https-key, or use a proxy with TLS",
    )?;
    findings.add("logins", check_logins(global).await, "start the frontends with --access tokens")?;
    findings.add(
        "administrators",
        check_administrators(&client).await,
        "keep one administrator's token for emergencies, and revoke the others or let them expire",
    )
}

async fn check_logins(global: &GlobalOptions) -> anyhow::Result<String> {
    for endpoint in &global.endpoint {
        let one = GlobalOptions { endpoint: vec![endpoint.clone()], ..global.clone() };
        match one.builder_without_token()?.build()?.admin().settings().await {
            Ok(_) => bail!("{endpoint} answers without credentials"),
            Err(error) if error.is(ErrorCode::Unauthenticated) => {}
            // From a gateway, such as a function URL with IAM.
            Err(RequestError::Answer { status: 403, .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok("are required".to_owned())
}

async fn check_administrators(client: &Client) -> anyhow::Result<String> {
    let tokens = client.admin().tokens().await?;
    let lasting = tokens.iter().filter(|token| {
        token.expires.is_none() && allows(&token.grants, Operation::Admin, Resource::Cluster)
    });
    let ids: Vec<&str> = lasting.map(|token| token.id.as_str()).collect();
    let fact = format!("tokens with `admin` that never expire: {ids:?}");
    ensure!(ids.len() == 1, fact);
    Ok(fact)
}
