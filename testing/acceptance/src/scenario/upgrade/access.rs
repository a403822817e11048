//! Access tokens that were created by the old version. Every server of both versions must enforce them.

use anyhow::{Context, Result, bail, ensure};
use carnax::ErrorCode;
use carnax::admin::{Grant, NewToken};
use serde_json::{Value, json};

use crate::api::{Api, Call, Failure};
use crate::cluster::ProcessCluster;
use crate::flights::TOPIC;
use crate::wait;

/// Not a secret: the cluster exists only during this test, on loopback.
const ADMIN_TOKEN: &str = "carnax_ops_0000000000000000000000000000000000000000";

/// Environment variables of all servers, which then require tokens from the start.
pub(super) fn variables() -> Vec<(&'static str, String)> {
    vec![("CARNAX_ADMIN_TOKEN", ADMIN_TOKEN.to_owned()), ("CARNAX_ACCESS", "tokens".to_owned())]
}

/// HTTP clients with different tokens.
#[derive(Debug)]
pub(super) struct Access {
    /// The token of the load.
    pub(super) load: String,
    reader: Api,
    revoked: Api,
    anonymous: Api,
}

impl Access {
    /// Creates the tokens. The clients of the cluster use the administrator token from now on.
    pub(super) async fn create(cluster: &mut ProcessCluster, api: &Api) -> Result<Self> {
        cluster.token = Some(ADMIN_TOKEN.to_owned());
        let admin = cluster.client(&[0])?.admin();
        wait::until("the administrator token is valid", async || match admin.tokens().await {
            Err(error) if error.is(ErrorCode::Unauthenticated) => Ok(None),
            tokens => Ok(Some(tokens?)),
        })
        .await?;
        let create = async |grants: &[&str]| {
            let grants = grants.iter().map(|grant| grant.parse()).collect::<Result<Vec<Grant>, _>>()?;
            admin.create_token(&NewToken::new(grants)).await.context("failed to create a token")
        };
        let load = create(&["read,write:topic/*", "group:group/*"]).await?;
        let reader = create(&["read:topic/*"]).await?;
        let revoked = create(&["read:topic/*"]).await?;
        let id = revoked.description.id.as_str();
        admin.revoke_token(id).await.context("failed to revoke a token")?;
        Ok(Self {
            load: load.token,
            reader: api.clone().with_token(reader.token),
            revoked: api.clone().with_token(revoked.token),
            anonymous: api.clone(),
        })
    }

    /// Checks that every frontend accepts the valid token only for its grants, and no other token.
    pub(super) async fn check(&self) -> Result<()> {
        let read = Call::get(format!("/v1/topics/{TOPIC}"));
        let records = json!({"records": [{"value": "without permission"}]});
        let write = Call::post(format!("/v1/topics/{TOPIC}/records"), &records)?;
        for frontend in 0..self.reader.count() {
            let allowed = call(&self.reader, frontend, &read).await?;
            allowed.with_context(|| format!("frontend {frontend} rejects a valid token"))?;
            let forbidden = [
                (&self.reader, &write, ErrorCode::Forbidden),
                (&self.revoked, &read, ErrorCode::Unauthenticated),
                (&self.anonymous, &read, ErrorCode::Unauthenticated),
            ];
            for (api, request, code) in forbidden {
                match call(api, frontend, request).await? {
                    Ok(response) => bail!("frontend {frontend} allows {request:?}: {response}"),
                    Err(failure) => ensure!(failure.is(code), "expected {code:?}, actual {failure}"),
                }
            }
        }
        Ok(())
    }
}

/// Repeats a request until it succeeds or fails with an error that is not retryable.
async fn call(api: &Api, frontend: usize, request: &Call) -> Result<Result<Value, Failure>> {
    wait::until("the frontend returns a final response", async || {
        let response = api.call::<Value>(frontend, request).await;
        Ok((!response.as_ref().is_err_and(Failure::retryable)).then_some(response))
    })
    .await
}
