//! Subjects and their versions, decoded records, and the life of a table.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::values::expect;
use crate::api::{Api, Call};
use crate::browser::Browser;

/// `JSON.parse` would round it.
const ID: u64 = (1 << 53) + 1;
const ODD_SUBJECT: &str = "<b>/a?b";

pub(super) async fn check(browser: &Browser, api: &Api) -> Result<()> {
    let mut fields = vec![json!({"name": "id", "type": "long"})];
    for subject in ["%3Cb%3E%2Fa%3Fb", "orders-value", "orders-value"] {
        let schema = json!({"type": "record", "name": "Order", "fields": fields}).to_string();
        let path = format!("/registry/subjects/{subject}/versions");
        let _: Value = api.call(0, &Call::post(path, &json!({"schema": schema}))?).await?;
        fields.push(json!({"name": format!("f{}", fields.len()), "type": "int", "default": 0}));
    }
    let _: Value = api.call(0, &Call::put("/v1/topics/orders", &json!({}))?).await?;
    for (encoding, value) in [("schema", json!({"id": ID, "f1": 1, "f2": 2})), ("json", json!({"<b>": 1}))] {
        let path = format!("/v1/topics/orders/records?encoding={encoding}");
        let _: Value = api.call(0, &Call::post(path, &json!({"records": [{"value": value}]}))?).await?;
    }
    check_subjects(browser).await?;
    check_records(browser).await?;
    check_table(browser).await
}

async fn check_subjects(browser: &Browser) -> Result<()> {
    browser.press("gs").await?;
    expect(browser, "tbody th, tbody td", &format!("{ODD_SUBJECT}|Avro|1|1|orders-value|Avro|2|3")).await?;
    click(browser, "tbody a").await?;
    expect(browser, "h1 .name, dd", &format!("{ODD_SUBJECT}|Avro|1|BACKWARD")).await?;
    browser.evaluate("location.hash = '#/schemas/orders-value'").await?;
    expect(browser, "option, h2", "1|2|Version 2").await?;
    browser.evaluate("document.querySelector('select').value = '1'").await?;
    click(browser, "form button").await?;
    expect(browser, "h2", "Version 1").await?;
    let schema = browser.evaluate("return document.querySelector('pre').textContent").await?.to_string();
    ensure!(schema.contains("f1") && !schema.contains("f2"), "wrong schema: {schema}");
    Ok(())
}

async fn check_records(browser: &Browser) -> Result<()> {
    let decoded = format!(r#"{{"id":{ID},"f1":1,"f2":2}}"#);
    browser.evaluate("location.hash = '#/topics/orders/records?from=earliest'").await?;
    expect(browser, ".records .value", &format!(r#"{decoded}|{{"<b>":1}}"#)).await?;
    browser.evaluate("location.hash = '#/topics/orders/records?where=f2=2'").await?;
    expect(browser, ".records .value", &decoded).await?;
    click(browser, ".records .value").await?;
    expect(browser, "dialog dl > :last-child", "Schema id3").await?;
    let stored = browser.evaluate("return document.querySelector('dialog .hex').textContent").await?;
    ensure!(stored.to_string().contains("00 00 00 00 03"), "wrong stored bytes: {stored}");
    Ok(())
}

async fn check_table(browser: &Browser) -> Result<()> {
    browser.evaluate("location.hash = '#/tables'").await?;
    expect(browser, ".empty:not([hidden])", "No topic has a table.").await?;
    let form = browser.evaluate("return document.querySelector('form').textContent").await?;
    ensure!(form.to_string().contains("outlive deleted"), "no warning about erasure: {form}");
    browser.evaluate("document.querySelector('form input').value = 'orders'").await?;
    click(browser, "form button").await?;
    expect(browser, "h1", "Table orders").await?;
    click(browser, ".buttons button:first-child").await?;
    click(browser, "dialog .danger").await?;
    expect(browser, "dl > :first-child, .success", "Rows2|The table is rebuilt.").await?;
    expect(browser, "tbody tr:nth-last-child(-n+4) th", "id|f1|f2|<b>").await?;
    click(browser, ".buttons button:last-child").await?;
    click(browser, "dialog .danger").await?;
    expect(browser, ".empty:not([hidden])", "No topic has a table.").await
}

async fn click(browser: &Browser, selector: &str) -> Result<()> {
    browser.evaluate(&format!("document.querySelector({}).click()", json!(selector))).await.map(drop)
}
