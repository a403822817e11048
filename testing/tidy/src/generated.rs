//! Reference tables in `docs/` with columns that are generated from the code.
//!
//! The first columns of these tables are generated, for example the name, the status and the doc comment of an error code.
//! Further columns, and the order of the rows, are written by hand. A new item is added to the end of the last table.
//!
//! The tests fail if a page is not current. `just fix` updates the pages.

use carnax_core::limits;
use carnax_core::problem::Reason;
use carnax_core::topic::TIMESTAMP_AFTER_MAX;
use carnax_rpc::{ClusterSettings, InvalidConfig, InvalidSetting, TopicConfig};

use crate::page;
use crate::quantity::{in_larger_unit, with_commas};
use crate::tables::{cells, code_spans, is_header, is_rule};
use crate::tree::{TextFile, file};

/// The allowed values of many topic entries, which their page explains once.
const LIMIT_VALUES: &str = "a number of at least 0, or -1 for no limit";
/// The range of most times among the cluster settings, which their page states once.
const USUAL_RANGE: &str = "1 s to 366 days";

/// The generated cells of a row.
struct GeneratedRow {
    name: String,
    /// The cells after the name.
    cells: Vec<String>,
    /// Whether a link can lead to this row, by its name.
    has_anchor: bool,
}

impl GeneratedRow {
    fn new(name: &str, cells: Vec<String>) -> Self {
        Self { name: name.to_owned(), cells, has_anchor: false }
    }

    fn with_anchor(self) -> Self {
        Self { has_anchor: true, ..self }
    }

    /// The row as a line, with its hand-written cells.
    fn line(&self, handwritten: &[String]) -> String {
        let anchor = if self.has_anchor { format!("<a id=\"{}\"></a>", self.name) } else { String::new() };
        let name = format!("{anchor}`{}`", self.name);
        let generated = [&name].into_iter().chain(&self.cells);
        let mut line = String::from("|");
        for cell in generated.chain(handwritten) {
            line.push_str(if cell.is_empty() { "" } else { " " });
            line.push_str(cell);
            line.push_str(" |");
        }
        line
    }
}

/// The rows for all lines that `parse` recognizes. The doc comment above the line is the last cell.
fn rows_of(source: &TextFile, parse: impl Fn(&str) -> Option<GeneratedRow>) -> Vec<GeneratedRow> {
    let mut rows = Vec::new();
    let mut comment = Vec::new();
    for (_, line) in source.lines() {
        if let Some(text) = line.trim_start().strip_prefix("///") {
            comment.push(text.trim());
            continue;
        }
        if let Some(mut row) = parse(line) {
            row.cells.push(comment.join(" ").trim_end_matches('.').to_owned());
            rows.push(row);
        }
        comment.clear();
    }
    rows
}

/// Replaces the generated cells of all tables whose header starts with these cells.
fn update(page: &str, header: &[&str], rows: &[GeneratedRow]) -> String {
    let mut missing: Vec<&GeneratedRow> = rows.iter().collect();
    let mut lines = Vec::new();
    let mut inside = false;
    let mut table_end = 0;
    let mut handwritten_columns = 0;
    for line in page.lines() {
        let row = cells(line);
        let Some(row) = row.filter(|row| inside || is_header(row, header)) else {
            inside = false;
            lines.push(line.to_owned());
            continue;
        };
        if is_header(&row, header) {
            inside = true;
            handwritten_columns = row.len() - header.len();
            lines.push(line.to_owned());
        } else if is_rule(&row) {
            lines.push(line.to_owned());
        } else if let Some(at) = missing.iter().position(|known| code_spans(&row[0]) == [known.name.as_str()])
        {
            lines.push(missing.remove(at).line(row.get(header.len()..).unwrap_or_default()));
        }
        table_end = lines.len();
    }
    let handwritten = vec![String::new(); handwritten_columns];
    lines.splice(table_end..table_end, missing.iter().map(|row| row.line(&handwritten)));
    lines.join("\n") + "\n"
}

/// Parses `Name = "code", 400, false, None;`, if its third value equals `retryable`.
fn parse_error_code(line: &str, retryable: bool) -> Option<GeneratedRow> {
    let (_, definition) = line.strip_suffix(';')?.split_once(" = \"")?;
    let (code, properties) = definition.split_once("\", ")?;
    let mut properties = properties.split(", ");
    let status = properties.next()?.to_owned();
    if (properties.next()? == "true") != retryable {
        return None;
    }
    let side_effects = if properties.next()? == "None" { "" } else { ", **side effects possible**" };
    Some(GeneratedRow::new(code, vec![status + side_effects]).with_anchor())
}

/// The topic configuration, with its defaults for new topics and the allowed values.
fn topic_configuration() -> Vec<GeneratedRow> {
    let mut defaults = TopicConfig::default().to_entries();
    // The cluster sets this entry when it creates a topic.
    defaults.insert(TIMESTAMP_AFTER_MAX.to_owned(), limits::TIMESTAMP_AFTER_MAX.as_millis().to_string());
    let row = |(name, default): (&String, &String)| {
        let parse = |value: &str| TopicConfig::from_entries(&[(name.clone(), value.to_owned())].into());
        let error = parse("").and(parse(&"?".repeat(10_000)));
        let Err(InvalidConfig::InvalidValue { expects, .. }) = error else {
            panic!("an invalid value of {name} is not rejected: {error:?}")
        };
        let values = if expects == LIMIT_VALUES { "a limit" } else { expects };
        GeneratedRow::new(name, vec![format_default(name, default), values.to_owned()])
    };
    defaults.iter().map(row).collect()
}

/// The cluster settings, with their defaults and ranges.
fn cluster_settings() -> Vec<GeneratedRow> {
    let row = |(name, default): (&String, &String)| {
        let empty = [(name.clone(), String::new())].into();
        if let Err(InvalidConfig::InvalidValue { expects, .. }) = ClusterSettings::topic_durability(&empty) {
            return GeneratedRow::new(name, vec![format_default(name, default), expects.to_owned()]);
        }
        let spaced = [(name.clone(), " ".to_owned())].into();
        if let Err(InvalidConfig::InvalidValue { expects, .. }) = ClusterSettings::name(&spaced) {
            return GeneratedRow::new(name, vec!["none".to_owned(), expects.to_owned()]);
        }
        let error = ClusterSettings::from_entries(&empty);
        let Err(InvalidSetting::OutOfRange { min, max, .. }) = error else {
            panic!("the empty value of {name} is not rejected: {error:?}")
        };
        let unit = if name.ends_with("bytes") { " bytes" } else { "" };
        let format_bound = |bound| in_larger_unit(name, bound).unwrap_or(with_commas(bound) + unit);
        let [min, max] = [min, max].map(format_bound);
        let range = Some(format!("{min} to {max}")).filter(|range| range != USUAL_RANGE);
        GeneratedRow::new(name, vec![format_default(name, default), range.unwrap_or_default()])
    };
    ClusterSettings::default_entries().iter().map(row).collect()
}

/// Formats `604800000` as `604,800,000 (7 days)`. Text stays as it is.
fn format_default(name: &str, value: &str) -> String {
    if value.is_empty() {
        return "empty".to_owned();
    }
    let Ok(number) = value.parse() else { return format!("`{value}`") };
    match in_larger_unit(name, number) {
        Some(text) => format!("{} ({text})", with_commas(number)),
        None => with_commas(number),
    }
}

#[test]
fn rows_are_updated_added_and_removed() {
    let source = "    /// One.\n    One = \"one\", 400, false, None;\n    /// Two\n    /// lines.\n    Two = \"two\", 503, false, Possible;\n    Three = \"three\", 503, true, None;\n";
    let page = "| code | status | meaning | what to do |\n|---|---|---|---|\n\
                | `gone` | 404 | x | y |\n| `one` | 401 | x | wait |\n\ntext\n";
    let expected = "| code | status | meaning | what to do |\n|---|---|---|---|\n\
                    | <a id=\"one\"></a>`one` | 400 | One | wait |\n\
                    | <a id=\"two\"></a>`two` | 503, **side effects possible** | Two lines | |\n\ntext\n";
    let rows = rows_of(&TextFile::new("a.rs", source), |line| parse_error_code(line, false));
    assert_eq!(update(page, &["code", "status", "meaning"], &rows), expected);
}

#[test]
fn error_codes_are_current() {
    for (column, retryable, count_min) in [("code", false, 30), ("retryable code", true, 10)] {
        let rows = rows_of(&file("crates/core/src/error_code.rs"), |line| parse_error_code(line, retryable));
        assert!(rows.len() > count_min, "only {} error codes were recognized", rows.len());
        page::check("docs/reference/errors.md", |page| update(page, &[column, "status", "meaning"], &rows));
    }
}

#[test]
fn reasons_are_current() {
    let row = |reason: &Reason| {
        let meaning = reason.meaning().trim_end_matches('.');
        GeneratedRow::new(reason.as_str(), vec![format!("`{}`", reason.code()), meaning.to_owned()])
            .with_anchor()
    };
    let rows: Vec<_> = Reason::ALL.iter().map(row).collect();
    page::check("docs/reference/errors.md", |page| update(page, &["reason", "code", "meaning"], &rows));
}

#[test]
fn the_clients_list_all_reasons() {
    let python = file("sdk/python/src/carnax/_reason.py");
    let typescript = file("sdk/typescript/src/reason.ts");
    for reason in Reason::ALL {
        assert!(python.text.contains(&format!("= \"{reason}\"")), "{} lacks {reason}", python.path);
        assert!(typescript.text.contains(&format!("'{reason}',")), "{} lacks {reason}", typescript.path);
    }
}

#[test]
fn the_topic_configuration_is_current() {
    let header = ["topic configuration", "default", "allowed values"];
    page::check("docs/reference/topic-configuration.md", |page| {
        update(page, &header, &topic_configuration())
    });
}

#[test]
fn cluster_settings_are_current() {
    let header = ["cluster setting", "default", "range"];
    page::check("docs/reference/cluster-settings.md", |page| {
        assert!(page.contains(USUAL_RANGE), "the page must explain an empty range");
        update(page, &header, &cluster_settings())
    });
}
