//! The checks of an object store from this machine.

use std::sync::Arc;

use anyhow::{Context, ensure};
use carnax_core::cluster_document;
use carnax_core::object_key::BOOTSTRAP;
use carnax_object_store::{
    ContractError, ContractPart, GetRange, ObjectStore, ObjectStoreError, ObjectStoreUrl, check_contract,
};
use carnax_platform::entropy::{Entropy, SystemEntropy};
use tokio::time::Instant;

use super::findings::Findings;
use super::{Doctor, READ_ONLY};

/// How a part of the contract is reported.
struct Wording {
    check: &'static str,
    success: &'static str,
    /// For a failure without a named cause.
    advice: &'static str,
}

const REQUESTS: Wording = Wording {
    check: "object store",
    success: "wrote, read, listed and deleted an object",
    advice: "check the bucket, region, credentials and permissions (put, get, list, delete) on this machine",
};
const RACES: Wording = Wording {
    check: "conditional writes",
    success: "honored under concurrency",
    advice: "check the load of the store, and try again",
};
const SIZES: Wording = Wording {
    check: "large requests",
    success: "stored and read the largest object, and deleted the largest batch",
    advice: "raise the limits on the size and duration of requests in the store, and in any gateway in front of it",
};

pub(super) async fn check(
    options: &Doctor,
    url: &ObjectStoreUrl,
    findings: &mut Findings<'_>,
) -> anyhow::Result<()> {
    let store = match open(options, url).await {
        Ok(store) => store,
        Err(error) => return findings.add(REQUESTS.check, Err(error), REQUESTS.advice),
    };

    if options.read_only {
        findings.add(REQUESTS.check, read_probe(&*store, url).await, REQUESTS.advice)?;
        findings.skip(RACES.check, READ_ONLY)?;
        return findings.skip(SIZES.check, READ_ONLY);
    }

    for part in ContractPart::ALL {
        let Wording { check, success, advice } = match part {
            ContractPart::Requests => REQUESTS,
            ContractPart::Races => RACES,
            ContractPart::Sizes if options.quick => return findings.skip(SIZES.check, "--quick is set"),
            ContractPart::Sizes => SIZES,
        };

        let started = Instant::now();
        if let Err(error) = check_contract(&*store, part, SystemEntropy.next_u128()).await {
            // The exit code depends on the error of the store.
            let error = match error {
                ContractError::ObjectStore(error) => error.into(),
                violation => violation.into(),
            };
            return findings.add(check, Err(error), advice);
        }
        findings.pass(check, &format!("{success}, in {} ms", started.elapsed().as_millis()))?;
    }
    Ok(())
}

async fn open(options: &Doctor, url: &ObjectStoreUrl) -> anyhow::Result<Arc<dyn ObjectStore>> {
    // Opening a folder creates it.
    if let (true, ObjectStoreUrl::Folder(path)) = (options.read_only, url) {
        ensure!(path.is_dir(), "folder not found: {}", path.display());
    }
    Ok(options.s3.open(url).await?)
}

/// Reads the bootstrap document, which every cluster has.
async fn read_probe(store: &dyn ObjectStore, url: &ObjectStoreUrl) -> anyhow::Result<String> {
    match store.get(BOOTSTRAP, GetRange::WholeUpTo(cluster_document::BYTES_MAX)).await {
        Ok(_) => Ok(format!("read the bootstrap document of the cluster in {url}")),
        Err(ObjectStoreError::NotFound { .. }) => Ok(format!("no cluster exists in {url}")),
        Err(error) => Err(error).context("cannot get"),
    }
}
