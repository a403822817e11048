//! Goal: compatibility levels, modes, tokens and the feature level decide what is accepted.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use carnax_core::access::{Names, Operation};
use serde_json::{Value, json};

use super::{avro, optional};
use crate::frontend::access::{Tokens, grant};
use crate::frontend::support::start;

fn imported(mut body: Value, id: u32, version: u32) -> Value {
    body["id"] = id.into();
    body["version"] = version.into();
    body
}

#[tokio::test(start_paused = true)]
async fn the_level_of_a_subject_overrides_the_default() {
    let frontend = start().await;
    frontend.register("a", &avro(&[])).await.unwrap();
    frontend.register("a", &avro(&[optional("m")])).await.unwrap();
    // It reads version 2, but not version 1.
    let third = avro(&[json!({"name": "m", "type": "long"})]);
    let check = async |path: &str| {
        frontend.registry(&format!("POST /compatibility/subjects/{path}"), &third).await.ok()["is_compatible"]
            == true
    };
    assert!(check("a/versions").await && check("new/versions/latest").await && !check("a/versions/1").await);
    frontend.registry("PUT /config", &json!({"compatibility": "backward_transitive"})).await.ok();
    assert!(check("a/versions/latest").await && !check("a/versions").await);
    assert_eq!(frontend.register("a", &third).await, Err(409));
    frontend.registry("PUT /config/a", &json!({"compatibility": "FULL"})).await.ok();
    assert_eq!(frontend.register("a", &third).await, Ok(3));
    let level = |name| Ok(json!({"compatibilityLevel": name}));
    let steps = [
        ("DELETE /config/a", level("FULL")),
        ("GET /config/a", Err(40408)),
        ("GET /config/a?defaultToGlobal=true", level("BACKWARD_TRANSITIVE")),
        ("DELETE /config", level("BACKWARD_TRANSITIVE")),
        ("GET /config", level("BACKWARD")),
    ];
    frontend.expect(&steps).await;
    assert_eq!(frontend.registry("PUT /config", &json!({"compatibility": "x"})).await.outcome(), Err(42203));
    assert_eq!(frontend.registry("PUT /config/a", &json!({"alias": "b"})).await.outcome(), Err(42205));
}

#[tokio::test(start_paused = true)]
async fn doubled_and_trailing_slashes_are_ignored() {
    let frontend = start().await;
    frontend.registry("POST /subjects/a%2F%2Fb//versions/", &avro(&[])).await.ok();
    let schema = frontend.get("/registry/schemas/ids/1").await.ok();
    for path in ["/registry//schemas/ids/1", "//schemas/ids/1/", "//registry/schemas//ids/1//"] {
        assert_eq!(frontend.get(path).await.ok(), schema, "{path}");
    }
    let steps = [
        ("GET /subjects/", Ok(json!(["a//b"]))),
        ("GET /subjects/?subjectPrefix=b", Ok(json!([]))),
        ("GET //nothing/", Err(404)),
    ];
    frontend.expect(&steps).await;
    frontend.get("/v1//topics").await.problem("route_not_found");
}

#[tokio::test(start_paused = true)]
async fn normalized_spellings_of_a_schema_share_an_id() {
    let frontend = start().await;
    let [first, second] = ["int32 a = 1; int32 b = 2;", "int32 b = 2; int32 a = 1;"].map(|fields| {
        json!({"schemaType": "PROTOBUF", "schema": format!("syntax = \"proto3\"; message R {{ {fields} }}")})
    });
    frontend.registry("POST /subjects/a/versions?normalize=true", &second).await.ok();
    assert_eq!(frontend.register("a", &first).await, Ok(1));
    assert_eq!(frontend.registry("POST /subjects/a", &second).await.outcome(), Err(40403));
    frontend.registry("PUT /config", &json!({"normalize": true})).await.ok();
    assert_eq!(frontend.register("a", &second).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn an_import_keeps_ids_and_versions_and_can_be_repeated() {
    let frontend = start().await;
    let set = async |path: &str, mode| {
        frontend.registry(&format!("PUT {path}"), &json!({"mode": mode})).await.outcome()
    };
    let (old, incompatible) = (imported(avro(&[]), 500, 3), imported(json!({"schema": "\"string\""}), 40, 7));
    assert_eq!(frontend.register("a", &old).await, Err(42205));
    for _ in 0..2 {
        set("/mode", "IMPORT").await.unwrap();
        assert_eq!(frontend.register("a", &old).await, Ok(500));
        assert_eq!(frontend.register("a", &incompatible).await, Ok(40));
    }
    let new = avro(&[optional("m")]);
    for conflict in [imported(new.clone(), 500, 8), imported(new.clone(), 9, 7), new.clone()] {
        assert_eq!(frontend.register("a", &conflict).await, Err(42205), "{conflict}");
    }

    set("/mode", "READONLY").await.unwrap();
    assert_eq!(frontend.register("a", &avro(&[])).await, Ok(500), "running producers continue");
    assert_eq!(frontend.register("b", &new).await, Err(42205));
    let steps = [
        ("GET /subjects/a/versions", Ok(json!([3, 7]))),
        ("DELETE /subjects/a", Err(42205)),
        ("GET /mode/b", Err(40409)),
    ];
    frontend.expect(&steps).await;
    set("/mode/b", "READWRITE").await.unwrap();
    assert_eq!(frontend.register("b", &new).await, Ok(501));
    set("/mode", "READONLY_OVERRIDE").await.unwrap();
    assert_eq!(frontend.register("b", &avro(&[])).await, Err(42205));
    assert_eq!(set("/mode", "x").await, Err(42204));
    assert_eq!(set("/mode", "IMPORT").await, Err(42205));
    set("/mode?force=true", "IMPORT").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_token_is_the_password_and_its_topics_are_its_subjects() {
    let frontend = start().await;
    frontend.register("secret-value", &avro(&[])).await.unwrap();
    frontend.registry("PUT /mode/t", &json!({"mode": "IMPORT"})).await.ok();
    let grant = grant(&[Operation::Write, Operation::Alter], Some(Names::Name("t".to_owned())), None, false);
    let token = Tokens::new(&frontend).await.create(vec![grant]).await;
    let call = async |password: &str, path: &str, body: &Value| {
        let basic = format!("Basic {}", STANDARD.encode(format!("anyone:{password}")));
        let (method, body) = if body.is_null() { ("GET", String::new()) } else { ("POST", body.to_string()) };
        frontend.call(method, path, &[("authorization", &basic)], body).await
    };
    let referring =
        json!({"schema": "[\"R\"]", "references": [{"name": "R", "subject": "secret-value", "version": 1}]});
    for (subject, body, error) in [
        ("t-key", avro(&[]), None),
        ("t-value", avro(&[]), None),
        ("t-other", avro(&[]), Some(40301)),
        ("t-value", referring, Some(40301)),
        ("t", imported(avro(&[]), 9, 1), Some(40301)),
    ] {
        let response = call(&token, &format!("/registry/subjects/{subject}/versions"), &body).await;
        assert_eq!(response.outcome().err(), error, "{response:?}");
    }
    for path in ["/registry/subjects", "/registry/schemas/ids/1/subjects"] {
        assert_eq!(call(&token, path, &Value::Null).await.ok(), json!(["t-key", "t-value"]));
    }
    for wrong in ["password", &format!("{token}0")] {
        assert_eq!(call(wrong, "/registry/subjects", &Value::Null).await.outcome(), Err(40101));
    }
    call(&token, "/v1/topics", &Value::Null).await.ok();
}
