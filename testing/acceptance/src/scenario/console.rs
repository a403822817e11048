//! Uses the web console in headless Chromium, with the keyboard only.
//!
//! Creates a topic, writes a record that contains HTML, watches the lag of a group and resets its offsets, pages through
//! records and searches them, deletes the topic during a refresh of its page, and signs in with a token.

mod queues;
mod tables;
mod values;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::api::{Api, Call};
use crate::browser::{Browser, LogEntry, key};
use crate::cluster::Plan;
use crate::report::Report;
use crate::setup::{Settings, start_with_topic};

/// A value that would run scripts if the console inserted it as HTML.
const HTML: &str = r#"<img src=x onerror="window.attacked=1"><script>window.attacked=2</script>"#;
/// Records of the topic in addition to the one with HTML.
const RECORDS: u64 = 250;
/// Holds the next deletion until the page requests a path that starts with `prefix`. That request is sent after the
/// deletion, and answered before it.
const OVERTAKE_REFRESH: &str = "
    const send = window.fetch;
    window.fetch = (target, options) => {
        if (options.method !== 'DELETE' || target.startsWith('dry-run/')) return send(target, options);
        return new Promise(resolve => window.fetch = async (refresh, refreshOptions) => {
            if (!refresh.startsWith(prefix)) return send(refresh, refreshOptions);
            window.fetch = send;
            const deleted = await send(target, options);
            return send(refresh, refreshOptions).finally(() => setTimeout(resolve, 100, deleted));
        });
    }";

pub(super) async fn run(settings: &Settings) -> Result<Report> {
    let mut report = Report::new("console");
    let cluster = start_with_topic(&Plan::new(&settings.binaries)).await?;
    let browser = Browser::start().await?;
    let api = cluster.api();
    browser.open(&format!("http://{}/console", cluster.frontends[0].address)).await?;
    wait_for_heading(&browser, "Overview").await?;
    open_page(&browser, "t", "Topics").await?;
    // What the open page may still request after a deletion.
    let mut deleted = Vec::new();
    for round in 0..settings.rounds {
        let topic = format!("topic-{round}");
        create_topic(&browser, &topic).await?;
        write_html(&browser).await?;
        check_html_is_text(&browser).await?;
        let group = format!("group-{round}");
        check_lag(&browser, &api, &topic, &group).await?;
        reset_offsets(&browser).await?;
        browse_and_search(&browser, &topic).await?;
        delete_topic(&browser, &topic, &group).await?;
        deleted.push(format!("/v1/topics/{topic}?counts=true"));
        deleted.push(format!("/v1/groups?topic={topic}&limit=200"));
    }
    report.add("a topic was created, a record with HTML is shown as text, and the lag of a group is updated");
    report.add("offsets were reset, old records were found, and the topic was deleted");
    tables::check(&browser, &api).await?;
    deleted.push("/v1/tables/orders".to_owned());
    report.add("subjects and decoded records are shown; a table was enabled, rebuilt and dropped");
    values::check(&browser, &api).await?;
    report.add("JSON is shown as a tree and as columns, filtered and exported; a queue shows its backlog");
    queues::check(&browser, &api).await?;
    report.add(
        "a queue was created and paused; its errors are shown as text, and a dead message was sent back",
    );
    check_other_pages(&browser).await?;
    check_log(&browser, |entry| deleted.iter().any(|path| is_refusal(entry, path, 404))).await?;
    sign_in(&browser).await?;
    check_log(&browser, |entry| is_refusal(entry, "", 401)).await?;
    report.add("the console requires a token after the first one was created");
    check_content_security_policy(&browser).await?;
    report.add("the browser rejects HTML and styles from scripts");
    browser.close().await?;
    cluster.end()?;
    Ok(report)
}

async fn wait_for_heading(browser: &Browser, text: &str) -> Result<()> {
    let script = format!("return document.querySelector('h1')?.textContent === {}", json!(text));
    browser.wait_for(&format!("heading {text:?}"), &script).await.map(drop)
}

/// Opens a page with its keyboard shortcut: `g` and a letter.
async fn open_page(browser: &Browser, letter: &str, heading: &str) -> Result<()> {
    browser.press(&format!("g{letter}")).await?;
    wait_for_heading(browser, heading).await
}

async fn press_button(browser: &Browser, label: &str) -> Result<()> {
    browser.tab_to(label).await?;
    browser.press(key::ENTER).await
}

async fn fill_in(browser: &Browser, label: &str, text: &str) -> Result<()> {
    browser.tab_to(label).await?;
    browser.press(text).await
}

async fn create_topic(browser: &Browser, topic: &str) -> Result<()> {
    browser.wait_for("list of topics", "return document.querySelectorAll('tbody tr').length").await?;
    press_button(browser, "Create a topic").await?;
    fill_in(browser, "Name", topic).await?;
    browser.press(key::ENTER).await?;
    browser.wait_for("topic created", "return document.querySelector('.success')?.textContent").await?;
    press_button(browser, "View records").await?;
    wait_for_heading(browser, &format!("Records of {topic}")).await?;
    let is_live = "return document.querySelector('.state').textContent.startsWith('Live')";
    browser.wait_for("live view of the empty topic", is_live).await.map(drop)
}

async fn write_html(browser: &Browser) -> Result<()> {
    press_button(browser, "Produce a record").await?;
    fill_in(browser, "Key", "k").await?;
    fill_in(browser, "Value", HTML).await?;
    fill_in(browser, "Headers", "from: <b>keyboard</b>").await?;
    press_button(browser, "Produce the record").await?;
    let script = "return document.querySelector('.success p')?.textContent";
    let message = browser.wait_for("record appended", script).await?;
    ensure!(message == "Record written to partition 0 at offset 0.", "wrong message: {message}");
    Ok(())
}

async fn check_html_is_text(browser: &Browser) -> Result<()> {
    let script = "return document.querySelector('.records tbody .value')?.textContent";
    let value = browser.wait_for("record in the live view", script).await?;
    ensure!(value == HTML, "wrong value in the live view: {value}");
    press_button(browser, HTML).await?;
    let script = "return document.querySelector('dialog pre[aria-label=Value]')?.textContent";
    let value = browser.wait_for("dialog with the record", script).await?;
    ensure!(value == HTML, "wrong value in the dialog: {value}");
    let header = browser.evaluate("return document.querySelector('dialog .headers').textContent").await?;
    ensure!(header == "from: <b>keyboard</b>", "wrong header: {header}");
    let elements = "return document.querySelectorAll( \
                    'main img, main script, dialog img, dialog script, dialog b').length";
    let elements = browser.evaluate(elements).await?;
    ensure!(elements == 0, "{elements} elements were created from the record");
    browser.press(key::ESCAPE).await?;
    browser.wait_for("dialog closed", "return !document.querySelector('dialog')").await?;
    let focused = browser.focused().await?;
    ensure!(focused == HTML, "the focus did not return to the record: {focused:?}");
    let attacked = browser.evaluate("return window.attacked ?? null").await?;
    ensure!(attacked == Value::Null, "a script in the record was run: {attacked}");
    Ok(())
}

/// Commits offsets of a group and checks that its page shows each lag without a reload.
async fn check_lag(browser: &Browser, api: &Api, topic: &str, group: &str) -> Result<()> {
    let records: Vec<_> = (0..RECORDS).map(|number| json!({"value": number.to_string()})).collect();
    let append = Call::post(format!("/v1/topics/{topic}/records"), &json!({"records": records}))?;
    let _: Value = api.call(0, &append).await?;
    commit_offset(api, topic, group, 0).await?;
    open_page(browser, "g", "Groups").await?;
    let script = format!("return document.querySelector('main').textContent.includes({})", json!(group));
    browser.wait_for("group in the list", &script).await?;
    press_button(browser, group).await?;
    wait_for_heading(browser, &format!("Group {group}")).await?;
    let end = RECORDS + 1;
    for offset in [0, 4, RECORDS, end] {
        commit_offset(api, topic, group, offset).await?;
        let lag = end - offset;
        let script = format!("return document.getElementById('lag')?.textContent === '{lag}'");
        browser.wait_for(&format!("lag of {lag}"), &script).await?;
    }
    Ok(())
}

/// Resets the offsets of the group on the current page, after a preview.
async fn reset_offsets(browser: &Browser) -> Result<()> {
    press_button(browser, "Reset the offsets").await?;
    press_button(browser, "Preview").await?;
    let script = "return document.activeElement.textContent === 'New offsets'";
    browser.wait_for("new offsets to confirm", script).await?;
    press_button(browser, "Reset 1 offset").await?;
    // A refresh can show the new lag while the dialog still waits for its response, and takes all keys.
    browser.wait_for("dialog closed", "return !document.querySelector('dialog')").await?;
    let script = format!("return document.getElementById('lag')?.textContent === '{}'", RECORDS + 1);
    browser.wait_for("lag from the log start", &script).await.map(drop)
}

async fn browse_and_search(browser: &Browser, topic: &str) -> Result<()> {
    open_page(browser, "t", "Topics").await?;
    browser.wait_for("list of topics", "return document.querySelector('tbody tr')").await?;
    press_button(browser, &format!("View records of {topic}")).await?;
    wait_for_heading(browser, &format!("Records of {topic}")).await?;
    wait_for_state(browser, "Live. 20 records.").await?;
    press_button(browser, "Earlier records").await?;
    wait_for_state(browser, "Records 132 to 231 of at most 251.").await?;
    press_button(browser, "Earlier").await?;
    wait_for_state(browser, "Records 32 to 131 of at most 251.").await?;
    browser.press(&format!("{}{}", key::TAB, key::ENTER)).await?;
    wait_for_state(browser, "Records 132 to 231 of at most 251.").await?;
    fill_in(browser, "From", "log").await?;
    fill_in(browser, "Value contains", "onerror").await?;
    browser.press(key::ENTER).await?;
    let found = "1 match in 251 records, 100 % searched. The list and the export have every match.";
    wait_for_state(browser, &format!("Search finished. {found}")).await
}

/// Waits for the text above the list of records.
async fn wait_for_state(browser: &Browser, text: &str) -> Result<()> {
    let script = format!("return document.querySelector('.state')?.textContent === {}", json!(text));
    browser.wait_for(text, &script).await.map(drop)
}

/// Deletes a topic on its page, which shows the lag of the group.
async fn delete_topic(browser: &Browser, topic: &str, group: &str) -> Result<()> {
    press_button(browser, "Summary").await?;
    wait_for_heading(browser, &format!("Topic {topic}")).await?;
    let row = format!("{group}no members0{}", RECORDS + 1);
    let script = format!("return document.querySelector('main').textContent.includes({})", json!(row));
    browser.wait_for("lag of the group", &script).await?;
    overtake_refresh(browser, "v1/groups?").await?;
    press_button(browser, "Delete the topic").await?;
    browser.press(topic).await?;
    let is_counted = "return document.querySelector('dialog form button.danger:enabled') !== null";
    browser.wait_for("count of what is removed", is_counted).await?;
    browser.press(key::ENTER).await?;
    wait_for_heading(browser, "Topics").await?;
    let script = format!(
        "return !document.querySelector('.waiting, .problem, dialog') && \
         !document.querySelector('tbody').textContent.includes({})",
        json!(topic)
    );
    browser.wait_for("list without the topic", &script).await.map(drop)
}

/// Lets the next deletion overtake a refresh of the page, as it can on a slow machine.
async fn overtake_refresh(browser: &Browser, prefix: &str) -> Result<()> {
    browser.evaluate(&format!("const prefix = {}; {OVERTAKE_REFRESH}", json!(prefix))).await.map(drop)
}

async fn commit_offset(api: &Api, topic: &str, group: &str, offset: u64) -> Result<()> {
    let body = json!({"offsets": [{"topic": topic, "partition": 0, "offset": offset}]});
    let _: Value = api.call(0, &Call::post(format!("/v1/groups/{group}/offsets"), &body)?).await?;
    Ok(())
}

async fn check_other_pages(browser: &Browser) -> Result<()> {
    open_page(browser, "c", "Cluster").await?;
    let script = "return document.querySelector('.health.well')?.textContent";
    browser.wait_for("healthy cluster", script).await?;
    let nodes = "return document.querySelectorAll('[aria-label=\"Metadata nodes\"] tbody tr').length === 3";
    browser.wait_for("3 metadata nodes", nodes).await?;
    open_page(browser, "u", "Usage and cost").await?;
    let script = "return document.querySelector('main').textContent.includes('PUT requests')";
    browser.wait_for("usage", script).await?;
    open_page(browser, "k", "Access tokens").await?;
    let script = "return document.querySelector('.empty:not([hidden])')?.textContent \
                  .startsWith('There are no tokens')";
    browser.wait_for("empty list of tokens", script).await?;
    browser.press("?").await?;
    browser.wait_for("list of shortcuts", "return document.querySelector('dialog[open] table')").await?;
    browser.press(key::ESCAPE).await
}

/// Creates an administrator token, which the console then requires, and signs in with it.
async fn sign_in(browser: &Browser) -> Result<()> {
    press_button(browser, "Create a token").await?;
    fill_in(browser, "Description", "the console").await?;
    // Selects `everything`.
    fill_in(browser, "Resource", "e").await?;
    press_button(browser, "Create the token").await?;
    let script = "return document.querySelector('dialog .secret')?.textContent";
    let secret = browser.wait_for("new token", script).await?;
    let secret = secret.as_str().context("the token is not a string")?.to_owned();
    browser.press(key::ESCAPE).await?;
    browser.wait_for("dialog closed", "return !document.querySelector('dialog')").await?;
    // The frontend rejects requests without a token within seconds, possibly already the next one.
    let script = "return document.querySelector('h1').textContent === 'Sign in' ? 'form' \
                  : document.querySelector('tbody th') && 'list'";
    if browser.wait_for("sign-in form or list with the token", script).await? == "list" {
        browser.press("gc").await?;
        wait_for_heading(browser, "Sign in").await?;
    }
    let page = browser.evaluate("return document.documentElement.textContent").await?;
    ensure!(!page.to_string().contains(&secret), "the token is still in the page");
    browser.press(&secret).await?;
    browser.press(key::ENTER).await?;
    browser.wait_for("signed in", "return document.querySelector('h1').textContent !== 'Sign in'").await?;
    open_page(browser, "k", "Access tokens").await?;
    let id = browser
        .wait_for("token in the list", "return document.querySelector('tbody th')?.textContent")
        .await?;
    let id = id.as_str().unwrap_or_default();
    ensure!(secret.starts_with(&format!("carnax_{id}_")), "wrong token in the list: {id:?}");
    Ok(())
}

/// Checks that the browser has logged only expected errors since the last check.
async fn check_log(browser: &Browser, is_expected: impl Fn(&LogEntry) -> bool) -> Result<()> {
    let mut entries = browser.take_log().await?;
    entries.retain(|entry| !is_expected(entry));
    ensure!(entries.is_empty(), "errors in the browser log: {entries:?}");
    Ok(())
}

/// Whether the entry reports this status for a URL that ends with `path`.
fn is_refusal(entry: &LogEntry, path: &str, status: u16) -> bool {
    let Some((url, text)) = entry.message.split_once(' ') else { return false };
    entry.source == "network" && url.ends_with(path) && text.contains(&format!("status of {status}"))
}

async fn check_content_security_policy(browser: &Browser) -> Result<()> {
    let script = "try { document.querySelector('main').innerHTML = '<b>x</b>'; return 'accepted' } \
                  catch (error) { return error.name }";
    let result = browser.evaluate(script).await?;
    ensure!(result == "TypeError", "expected a TypeError for HTML from a string, actual {result}");
    let script = "const style = document.createElement('style'); style.textContent = 'main { color: red }'; \
                  document.head.append(style)";
    browser.evaluate(script).await?;
    let entries = browser.take_log().await?;
    let has_violation = entries.iter().any(|entry| entry.source != "network");
    ensure!(has_violation, "violations are missing in the browser log: {entries:?}");
    Ok(())
}
