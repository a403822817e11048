//! Goal: a store finds the rules that delete its objects, with and without the permission to read them, and no others.
//! Method: the test servers, with one rule at a time.

use std::net::Ipv4Addr;

use bytes::Bytes;
use carnax_s3_test_server::{
    ACCESS_KEY, BUCKET, Fault, GOOGLE_TOKEN, GoogleTestServer, Lifecycle, Operation, Quirk, RuleAction,
    S3TestServer, SECRET_KEY,
};

use crate::remote::RequestLimits;
use crate::store::{ObjectStore, RuleSample};
use crate::url::Cloud;
use crate::{S3Settings, S3Store, cloud};

const RECORDS: &str = "1/segments/00/a";

async fn store_with_records() -> (S3TestServer, S3Store) {
    let server = S3TestServer::start().await;
    let settings =
        S3Settings { tries_max: 1, ..S3Settings::fixed(&server.endpoint(), ACCESS_KEY, SECRET_KEY) };
    let store = S3Store::open(BUCKET, "prod", settings).await;
    store.put_if_absent(RECORDS, Bytes::from_static(b"x").into()).await.unwrap();
    (server, store)
}

fn lifecycle(prefix: &'static str, action: RuleAction, is_readable: bool) -> Option<Lifecycle> {
    Some(Lifecycle { rule_id: "tidy up", prefix, action, is_readable })
}

async fn rules_of_folders(store: &dyn ObjectStore) -> Vec<String> {
    let folders = ["cluster/", "1/", "1/segments/"].map(str::to_owned);
    store.find_harmful_rules(RuleSample::Folders(&folders)).await.unwrap()
}

#[tokio::test]
async fn only_rules_that_remove_current_objects_of_the_store_are_found() {
    let (server, store) = store_with_records().await;

    // The numbers of rules in the folders and in the probe without the permission, and in both with it.
    for (prefix, action, expected) in [
        ("", RuleAction::Expire, [1, 1, 1, 1]),
        ("prod/", RuleAction::Expire, [1, 1, 1, 1]),
        ("prod/1/segments/", RuleAction::Expire, [1, 0, 1, 1]),
        ("production/", RuleAction::Expire, [0, 0, 0, 0]),
        ("", RuleAction::Archive, [0, 0, 1, 1]),
        ("", RuleAction::RemoveLeftovers, [0, 0, 0, 0]),
    ] {
        let mut found = Vec::new();
        for is_readable in [false, true] {
            server.set_lifecycle(lifecycle(prefix, action, is_readable));
            found.push(rules_of_folders(&store).await);
            found.push(store.find_harmful_rules(RuleSample::Probe(1)).await.unwrap());
        }

        assert_eq!(Vec::from_iter(found.iter().map(Vec::len)), expected, "{prefix:?} {action:?}");
        assert!(found.iter().flatten().all(|rule| rule.starts_with("rule \"tidy up\" ")), "{found:?}");
        assert_eq!(server.keys(), [format!("prod/{RECORDS}")], "the probe is deleted");
    }

    server.set_lifecycle(None);
    assert_eq!(rules_of_folders(&store).await, [""; 0]);
}

#[tokio::test]
async fn readable_rules_overrule_a_wrong_header() {
    let (server, store) = store_with_records().await;
    server.imitate(Quirk::ExpirationOfNoncurrentVersions);

    for (is_readable, expected) in [(false, 1), (true, 0)] {
        server.set_lifecycle(lifecycle("", RuleAction::RemoveLeftovers, is_readable));
        assert_eq!(rules_of_folders(&store).await.len(), expected);
    }
}

#[tokio::test]
async fn a_failed_request_is_not_taken_for_the_absence_of_rules() {
    let (server, store) = store_with_records().await;
    server.set_lifecycle(lifecycle("", RuleAction::Expire, false));

    server.script(Operation::Head, [Fault::FailBefore]);
    assert!(store.find_harmful_rules(RuleSample::Probe(1)).await.is_err());
}

#[tokio::test]
async fn google_shows_that_a_rule_deletes_objects() {
    let server = GoogleTestServer::start_at((Ipv4Addr::LOCALHOST, 0).into()).await.unwrap();
    let variables =
        [("GOOGLE_BASE_URL", server.endpoint()), ("GOOGLE_BEARER_TOKEN", GOOGLE_TOKEN.to_owned())];
    let variables = variables.map(|(name, value)| (name.to_owned(), value));
    let store = cloud::open(Cloud::Google, BUCKET, "prod", RequestLimits::DEFAULT, &variables).unwrap();

    for (expires, expected) in [(true, 1), (false, 0)] {
        server.set_expiration(expires);
        assert_eq!(store.find_harmful_rules(RuleSample::Probe(1)).await.unwrap().len(), expected);
    }
}
