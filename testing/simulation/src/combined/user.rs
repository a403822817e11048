//! An HTTP client with a token of its own. It sends each request once, to a random frontend.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use carnax::Client;
use carnax::admin::{InvalidGrant, NewToken, Quotas};
use serde_json::{Value as Json, json};

use crate::clients::{keyed, retry};
use crate::history::Value;
use crate::http::{Call, Failure};
use crate::scenario::FRONTENDS;
use crate::world::{SplitMix, admin_token};

const TIMEOUT: Duration = Duration::from_millis(1_500);

pub(super) struct User {
    pub(super) token: Option<String>,
    pub(super) random: SplitMix,
}

impl User {
    pub(super) fn administrator(seed: u64) -> Self {
        Self { token: admin_token().map(str::to_owned), random: SplitMix(seed) }
    }

    /// Creates a token, if the seed has tokens.
    pub(super) async fn create(
        client: &Client,
        grants: &[&str],
        quotas: Quotas,
        seed: u64,
    ) -> Result<Self, InvalidGrant> {
        let mut user = Self::administrator(seed);
        if let Some(token) = &mut user.token {
            let grants = grants.iter().map(|grant| grant.parse()).collect::<Result<Vec<_>, _>>()?;
            let request = NewToken::new(grants).quotas(quotas);
            *token = retry(async || client.admin().create_token(&request).await).await.token;
        }
        Ok(user)
    }

    pub(super) async fn append(&mut self, topic: &str, value: Value) -> Result<Json, Failure> {
        self.send(append(topic, value)).await
    }

    /// Returns the last values of the first partition of each topic, with one request.
    pub(super) async fn fetch_all(&mut self, topics: &[&str]) -> Result<Vec<Value>, Failure> {
        let partitions: Vec<_> =
            topics.iter().map(|topic| json!({"topic": topic, "partition": 0, "last": 5})).collect();
        Ok(values(
            &self.post("/v1/fetch?encoding=base64".to_owned(), &json!({"partitions": partitions})).await?,
        ))
    }

    /// Returns the first values of the first partition.
    pub(super) async fn fetch(&mut self, topic: &str) -> Result<Vec<Value>, Failure> {
        Ok(values(
            &self.send(Call::get(format!("/v1/topics/{topic}/partitions/0/records?encoding=base64"))).await?,
        ))
    }

    /// Returns all records of the first partition. Repeats failed requests.
    pub(super) async fn fetch_to_end(&mut self, topic: &str, encoding: &str) -> Vec<Json> {
        let (mut all, mut offset) = (Vec::new(), json!(0));
        loop {
            let path = format!("/v1/topics/{topic}/partitions/0/records?encoding={encoding}&offset={offset}");
            let Ok(mut page) = self.send(Call::get(path)).await else {
                self.idle(500).await;
                continue;
            };
            all.extend(page["records"].as_array().into_iter().flatten().cloned());
            if page["caught_up"] == true {
                return all;
            }
            offset = page["next_offset"].take();
        }
    }

    pub(super) async fn put_queue(
        &mut self,
        queue: &str,
        topics: &[&str],
        config: Json,
    ) -> Result<Json, Failure> {
        let call = Call::put(format!("/v1/queues/{queue}"), &json!({"topics": topics, "config": config}));
        self.send(call.expect("JSON values can be encoded")).await
    }

    /// Leases messages, and returns their values.
    pub(super) async fn receive(&mut self, queue: &str, max: u64) -> Result<Vec<Value>, Failure> {
        Ok(values(
            &self.post(format!("/v1/queues/{queue}/receive?encoding=base64"), &json!({"max": max})).await?,
        ))
    }

    pub(super) async fn idle(&mut self, millis_max: u64) {
        tokio::time::sleep(Duration::from_millis(10 + self.random.below(millis_max))).await;
    }

    pub(super) fn frontend(&mut self) -> &'static str {
        FRONTENDS[self.random.index(FRONTENDS.len())]
    }

    pub(super) async fn post(&mut self, path: String, body: &Json) -> Result<Json, Failure> {
        self.send(Call::post(path, body).expect("JSON values can be encoded")).await
    }

    pub(super) async fn send(&mut self, call: Call) -> Result<Json, Failure> {
        let result = call.token(self.token.clone()).send(self.frontend(), TIMEOUT).await;
        result.inspect_err(|failure| tracing::debug!(?failure, "request of a user failed"))
    }
}

pub(super) fn append(topic: &str, value: Value) -> Call {
    let body = json!({"records": [{"value": BASE64_STANDARD.encode(value.to_be_bytes())}]});
    Call::post(format!("/v1/topics/{topic}/partitions/0/records?encoding=base64"), &body)
        .expect("JSON values can be encoded")
}

/// The values of the records anywhere in a response.
pub(super) fn values(response: &Json) -> Vec<Value> {
    match (response, response["value"].as_str()) {
        (_, Some(text)) => vec![keyed::parse(None, BASE64_STANDARD.decode(text).ok().as_deref()).value],
        (Json::Array(items), None) => items.iter().flat_map(values).collect(),
        (Json::Object(fields), None) => fields.values().flat_map(values).collect(),
        _ => Vec::new(),
    }
}
