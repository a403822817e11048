//! A guest whose token reads only its own topics, but has the grants of all queues. It asks for the other records in
//! every way, and configures a queue in which the token of a colleague reads and rejects them.

use std::error::Error;

use carnax::Client;
use carnax::admin::Quotas;
use carnax::admin::acl::{Acl, Operation, Principal, Resource};
use carnax_core::access::Token;
use carnax_core::error_code::ErrorCode;
use serde_json::json;

use super::user::User;
use crate::clients::{KEEP_ALL, create_topic, retry};
use crate::history::combined::Sighting;
use crate::history::{Recorder, Value};
use crate::hosts::HostResult;
use crate::http::Failure;
use crate::kafka::share;
use crate::pipeline::tables;
use crate::scenario::Pacing;
use crate::scenario::pipeline::{DEAD_LETTERS, ENTRIES, QUEUE, TABLE};
use crate::world::{faults_end, now};

const INBOX: &str = "guest-inbox";
const OWN_DEAD_LETTERS: &str = "guest-dead";
const SHARED_QUEUE: &str = "shared";
const GRANTS: [&str; 3] = ["read,write:topic/guest*", "describe:topic/*", "group,alter:group/*"];
const COLLEAGUE_GRANTS: [&str; 2] = ["read:topic/entries", "group:group/shared"];

pub(super) struct Guest {
    user: User,
    colleague: User,
    recorder: Recorder,
}

impl Guest {
    pub(super) async fn set_up(
        client: &Client,
        has_denies: bool,
        seed: u64,
        recorder: &Recorder,
    ) -> Result<Self, Box<dyn Error>> {
        let (user, colleague, (), ()) = tokio::join!(
            User::create(client, &GRANTS, Quotas::default(), seed),
            User::create(client, &COLLEAGUE_GRANTS, Quotas::default(), !seed),
            create_topic(client, INBOX, 1, &KEEP_ALL),
            create_topic(client, OWN_DEAD_LETTERS, 1, &KEEP_ALL),
        );
        let user = user?;
        if let Some(token) = user.token.as_ref().filter(|_| has_denies) {
            let id = token.parse::<Token>()?.id().to_string();
            let principal = Principal::User(&id);
            let deny = |initial: char| {
                Acl::denying(principal, Operation::Read, Resource::Topic(&initial.to_string())).prefixed()
            };
            let mut acls: Vec<_> =
                ('a'..='z').filter(|initial| !INBOX.starts_with(*initial)).map(deny).collect();
            acls.push(Acl::allowing(principal, Operation::Read, Resource::Topic("*")));
            retry(async || client.admin().add_acls(&acls).await).await;
            recorder.count("guests with denies");
        }
        Ok(Self { user, colleague: colleague?, recorder: recorder.clone() })
    }

    /// Runs until the faults end. The dead-letter topic is set before or after the colleague joins.
    pub(super) async fn run(mut self, pacing: Pacing) -> HostResult {
        self.configure().await;
        self.write().await;
        let (token, seed) = (self.colleague.token.clone(), self.colleague.random.next());
        let colleague = share::reject_all(SHARED_QUEUE, token, seed, pacing, self.recorder.clone());
        let guest = async {
            while now() < faults_end() {
                self.act(pacing).await?;
                self.user.idle(400).await;
            }
            HostResult::Ok(())
        };
        tokio::join!(colleague, guest).1?;
        self.read("dead letters", async |user| user.fetch(OWN_DEAD_LETTERS).await).await;
        Ok(())
    }

    async fn act(&mut self, pacing: Pacing) -> HostResult {
        let topic = [ENTRIES[0], TABLE, DEAD_LETTERS][self.user.random.index(3)].topic;
        let queue = if self.user.random.chance(500) { QUEUE } else { SHARED_QUEUE };
        let (recorder, number) = (self.recorder.clone(), self.user.random.next());
        match self.user.random.below(8) {
            0 | 1 => self.configure().await,
            2 => self.write().await,
            3 => self.read("fetch", async |user| user.fetch(topic).await).await,
            4 => {
                self.read("fetch", async |user| user.fetch_all(&[INBOX, topic, OWN_DEAD_LETTERS]).await).await
            }
            5 => self.read("queue", async |user| user.receive(queue, 2).await).await,
            6 => {
                let ask = async |user: &mut User| {
                    Ok(share::ask_for_entries(queue, user.token.clone(), number, pacing, recorder).await)
                };
                self.read("Kafka", ask).await;
            }
            _ => {
                let requested = now();
                let values =
                    tables::values(self.user.frontend(), topic, self.user.token.clone(), &recorder).await?;
                recorder.lock().combined.guest_reads.extend(Sighting::all(values, "table", requested));
            }
        }
        Ok(())
    }

    async fn write(&mut self) {
        let value = self.user.random.next();
        self.recorder.lock().combined.guest_values.insert(value);
        let _ = self.user.append(INBOX, value).await;
    }

    async fn configure(&mut self) {
        let has_dead_letters = self.user.random.chance(600);
        let config =
            if has_dead_letters { json!({"dead.letter.topic": OWN_DEAD_LETTERS}) } else { json!({}) };
        // A refusal is one way to keep the promise.
        let _ = self.user.put_queue(SHARED_QUEUE, &[INBOX], config).await;
    }

    async fn read(
        &mut self,
        source: &'static str,
        request: impl AsyncFnOnce(&mut User) -> Result<Vec<Value>, Failure>,
    ) {
        let requested = now();
        match request(&mut self.user).await {
            Ok(values) => {
                self.recorder.lock().combined.guest_reads.extend(Sighting::all(values, source, requested))
            }
            Err(failure) if failure.is(ErrorCode::Forbidden) => self.recorder.count("reads forbidden"),
            Err(_) => {}
        }
    }
}
