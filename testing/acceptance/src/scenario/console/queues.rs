//! A queue is created and paused; its messages are listed by state with hostile errors, sorted, and sent back.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::values::{click, expect, fill};
use crate::api::{Api, Call};
use crate::browser::Browser;

const ERROR: &str = "<img src=x onerror=alert(1)></td>\u{202e}";
const SHOWN_ERROR: &str = "<img src=x onerror=alert(1)></td>U+202E";
const VALUES: &str = "td[data-title=Value]";

pub(super) async fn check(browser: &Browser, api: &Api) -> Result<()> {
    let tomorrow = (SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() + 86_400) * 1000;
    let mut records = ["a", "b", "c", "d"].map(|value| json!({"value": value})).to_vec();
    records.push(json!({"value": "e", "deliver_at": tomorrow}));
    let _: Value = api.call(0, &Call::put("/v1/topics/jobs", &json!({}))?).await?;
    post(api, "/v1/topics/jobs/records", &json!({"records": records})).await?;
    for (selector, text) in [("h1", "Queue mail"), (".problem", "Error: the queue mail already exists")] {
        browser.evaluate("location.hash = '#/queues'").await?;
        expect(browser, "summary", "Create a queue").await?;
        fill(browser, "form input", &["mail", "jobs"]).await?;
        click(browser, "form button").await?;
        expect(browser, selector, text).await?;
    }

    let received = post(api, "/v1/queues/mail/receive", &json!({"max": 3, "lease_ms": 600_000})).await?;
    let rejections =
        [0, 1].map(|index| json!({"receipt": received["messages"][index]["receipt"], "error": ERROR}));
    post(api, "/v1/queues/mail/settle", &json!({"reject": rejections})).await?;
    for (state, values) in [("waiting", "d"), ("scheduled", "e"), ("leased", "c"), ("dead", "a|b")] {
        browser.evaluate(&format!("location.hash = '#/queues/mail/messages?state={state}'")).await?;
        expect(browser, VALUES, values).await?;
    }
    click(browser, "tbody th button").await?;
    let errors = "td[data-title=Error], pre[aria-label=Error], main img, dialog img";
    expect(browser, errors, &[SHOWN_ERROR; 3].join("|")).await?;
    click(browser, "dialog .close").await?;
    for values in ["a|b", "b|a"] {
        click(browser, "[aria-label='Sort by Job']").await?;
        expect(browser, VALUES, values).await?;
    }
    click(browser, "tbody input").await?;
    click(browser, ".list-tools button:not([hidden])").await?;
    expect(browser, &format!("{VALUES}, .success"), "1 job was sent back.|a").await?;

    browser.evaluate("location.hash = '#/queues/mail'").await?;
    for (button, state, expected) in
        [("Pause", "paused", json!([])), ("Resume", "running", json!(["b", "d"]))]
    {
        expect(browser, "form.row button:first-child", &format!("{button} the queue")).await?;
        click(browser, "form.row button").await?;
        expect(browser, "[data-status]", state).await?;
        let received = post(api, "/v1/queues/mail/receive", &json!({"max": 9})).await?;
        let values: Value =
            received["messages"].as_array().into_iter().flatten().map(|it| it["value"].clone()).collect();
        ensure!(values == expected, "received from the {state} queue: {values}");
    }
    Ok(())
}

async fn post(api: &Api, path: &str, body: &Value) -> Result<Value> {
    Ok(api.call(0, &Call::post(path, body)?).await?)
}
