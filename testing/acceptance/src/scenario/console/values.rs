//! The views of JSON and binary values, filters, exports, and the pages of queues and transactions.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::api::{Api, Call};
use crate::browser::Browser;

/// `JSON.parse` would round the id and move the field `2`.
const ORDER: &str = r#"{"id":12345678901234567890,"user":{"age":40},"<b>":"=1+1","2":1.50}"#;

pub(super) async fn check(browser: &Browser, api: &Api) -> Result<()> {
    check_many_partitions(browser, api).await?;
    let records = json!([
        {"value": ORDER, "timestamp": 1_798_020_000_000_u64, "headers": {"source": "web"}},
        {"value": r#"{"id":1,"user":{"age":9}}"#, "headers": {"source": "web"}},
        {"value_base64": "AAAAAAcEVUE="},
    ]);
    let _: Value = api.call(0, &Call::put("/v1/topics/values", &json!({}))?).await?;
    let _: Value =
        api.call(0, &Call::post("/v1/topics/values/records", &json!({"records": records}))?).await?;
    let _: Value = api.call(0, &Call::put("/v1/queues/work", &json!({"topics": ["values"]}))?).await?;

    browser.evaluate("location.hash = '#/topics/values/records'").await?;
    expect(browser, ".records td[data-short=offset]", "2|1|0").await?;
    browser.evaluate("document.querySelector('.records .value').click()").await?;
    expect(browser, "dialog .hex", &format!("0000  {:<48} ······UA", "00 00 00 00 07 04 55 41")).await?;

    browser.evaluate("location.hash += '?where=user.age>18, header:source=web'").await?;
    expect(browser, ".state", "Live. 1 of 3 records match.").await?;
    browser.evaluate("document.querySelector('.list-tools input').click()").await?;
    expect(browser, ".records th", "Partition|Offset|Time|Key|Value|id|user|<b>|2").await?;
    expect(browser, ".records td:nth-child(n+6)", r#"12345678901234567890|{"age":40}|=1+1|1.50"#).await?;
    check_exports(browser).await?;
    browser.evaluate("document.querySelector('.records .value').click()").await?;
    expect(browser, ".tree .text", r#"12345678901234567890|40|"=1+1"|1.50"#).await?;

    browser.evaluate("location.hash = '#/queues'").await?;
    expect(browser, "tbody th, tbody td[data-title=Waiting]", "work|3").await?;
    browser.evaluate("location.hash = '#/queues/work'").await?;
    expect(browser, ".chart:first-child figcaption", "Waiting3").await?;
    browser.evaluate("location.hash = '#/transactions'").await?;
    expect(browser, ".empty:not([hidden])", "No transaction is open.").await
}

/// The first partition has the newest records, and the others have more than the list can show.
async fn check_many_partitions(browser: &Browser, api: &Api) -> Result<()> {
    let record = |number: u64| {
        json!({
            "partition": 63 - number / 20, "timestamp": 1_798_020_000_000 + number,
            "key_base64": "AAAAAAcYY3VzdG9tZXItMTIz", "value": number.to_string(),
        })
    };
    let records: Vec<Value> = (0..64 * 20).map(record).collect();
    let _: Value = api.call(0, &Call::put("/v1/topics/wide", &json!({"partitions": 64}))?).await?;
    let _: Value = api.call(0, &Call::post("/v1/topics/wide/records", &json!({"records": records}))?).await?;
    browser.evaluate("location.hash = '#/topics/wide/records'").await?;
    let newest: Vec<String> = (780..1_280_u32).rev().map(|number| number.to_string()).collect();
    expect(browser, ".records .value", &newest.join("|")).await?;
    let is_one_line = "return document.querySelector('.records .key .octets').offsetHeight < 30";
    browser.wait_for("binary key in one line", is_one_line).await.map(drop)
}

/// Waits until the elements have these texts, with `|` between them.
pub(super) async fn expect(browser: &Browser, selector: &str, texts: &str) -> Result<()> {
    let script = format!(
        "return [...document.querySelectorAll({})].map(it => it.textContent).join('|') === {}",
        json!(selector),
        json!(texts)
    );
    browser.wait_for(texts, &script).await.map(drop)
}

/// Waits until its form has finished the previous action, whose effect a refresh can show earlier.
pub(super) async fn click(browser: &Browser, selector: &str) -> Result<()> {
    let script = format!(
        "const it = document.querySelector({}); \
         if (!it || it.closest('[hidden], [aria-busy], button:disabled')) return false; \
         it.click(); \
         return true",
        json!(selector)
    );
    browser.wait_for(selector, &script).await.map(drop)
}

/// Sets the values of the first matching fields.
pub(super) async fn fill(browser: &Browser, selector: &str, values: &[&str]) -> Result<()> {
    let (selector, values) = (json!(selector), json!(values));
    let script =
        format!("{values}.forEach((it, at) => document.querySelectorAll({selector})[at].value = it)");
    browser.evaluate(&script).await.map(drop)
}

async fn check_exports(browser: &Browser) -> Result<()> {
    // Keeps the files instead of saving them.
    let script = "window.files = []; const create = URL.createObjectURL; \
                  URL.createObjectURL = file => (window.files.push(file), create(file)); \
                  HTMLAnchorElement.prototype.click = () => {}; \
                  for (const button of document.querySelectorAll('.list-tools button')) button.click(); \
                  return Promise.all(window.files.map(file => file.text()))";
    let [ndjson, csv]: [String; 2] = serde_json::from_value(browser.evaluate(script).await?)?;
    ensure!(serde_json::from_str::<Value>(&ndjson)?["value"] == ORDER, "wrong NDJSON: {ndjson}");
    ensure!(csv.contains(r#",12345678901234567890,"{""age"":40}","'=1+1",1.50,"#), "wrong CSV: {csv}");
    Ok(())
}
