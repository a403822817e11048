//! A client of the schema registry. An id must never name two schemas, even if a restore loses one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::history::Recorder;
use crate::hosts::HostResult;
use crate::http::Call;
use crate::scenario::FRONTENDS;
use crate::world::{SplitMix, faults_end, now};

const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_millis(1_500);

/// Registers new versions of one subject through all frontends at once, and reads earlier ids.
pub(crate) async fn run(seed: u64, recorder: Recorder) -> HostResult {
    let mut random = SplitMix(seed);
    let mut known = BTreeMap::new();
    while now() < faults_end() {
        let registrations = FRONTENDS.map(|frontend| register(frontend, random.next()));
        let mut seen: Vec<_> = futures::future::join_all(registrations).await.into_iter().flatten().collect();
        seen.iter().for_each(|_| recorder.count("schemas registered"));
        if let Some(id) = known.keys().nth(random.index(known.len() + 1)) {
            seen.extend(read(FRONTENDS[random.index(FRONTENDS.len())], *id).await);
        }
        for (id, schema) in seen {
            let first = known.entry(id).or_insert_with(|| schema.clone());
            if *first != schema {
                return Err(format!("schema id {id} names both {first} and {schema}").into());
            }
        }
        tokio::time::sleep(random.between(Duration::ZERO, PAUSE_MAX)).await;
    }
    Ok(())
}

async fn register(frontend: &str, number: u64) -> Option<(u64, String)> {
    let field = json!({"name": format!("f{number}"), "type": "int", "default": 0});
    let schema = json!({"type": "record", "name": "R", "fields": [field]}).to_string();
    let call = Call::post("/registry/subjects/s/versions".to_owned(), &json!({"schema": schema})).ok()?;
    Some((call.send::<Json>(frontend, TIMEOUT).await.ok()?["id"].as_u64()?, schema))
}

async fn read(frontend: &str, id: u64) -> Option<(u64, String)> {
    let found: Json = Call::get(format!("/registry/schemas/ids/{id}")).send(frontend, TIMEOUT).await.ok()?;
    Some((id, found["schema"].as_str()?.to_owned()))
}
