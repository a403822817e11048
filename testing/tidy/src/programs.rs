//! Reference pages of the programs, generated from their `clap` commands.

use clap::builder::PossibleValue;
use clap::{Arg, Command};

use crate::page::{check, replace_section};
use crate::quantity::in_larger_unit;

/// Checks that `docs/reference/settings.md` lists the options of a server, in the section with its name. With `UPDATE_DOCS=1`,
/// updates the section.
///
/// # Panics
/// The section is not current.
#[track_caller]
pub fn check_settings(mut program: Command) {
    program.build();
    let name = program.get_name().to_owned();
    check("docs/reference/settings.md", |page| replace_section(page, &name, &settings(&program)));
}

/// Checks that `docs/reference/cli.md` describes all commands of the program. With `UPDATE_DOCS=1`, updates the page.
///
/// # Panics
/// The page is not current.
#[track_caller]
pub fn check_commands(mut program: Command) {
    program.build();
    let name = program.get_name().to_owned();
    check("docs/reference/cli.md", |page| replace_section(page, &name, &commands(&mut program)));
}

/// The options of a server, with a heading and a table for each group.
fn settings(program: &Command) -> String {
    let options = own_arguments(program);
    let mut headings = vec![None];
    for heading in options.iter().map(|option| option.get_help_heading()) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    let mut text = String::new();
    for heading in headings {
        let group: Vec<&Arg> =
            options.iter().copied().filter(|option| option.get_help_heading() == heading).collect();
        if let Some(heading) = heading {
            text.push_str(&format!("### {heading}\n\n"));
        }
        text.push_str(&table(&group));
    }
    text
}

/// A list of the commands, the global options, and a section for each command.
fn commands(program: &mut Command) -> String {
    let name = program.get_name().to_owned();
    let global: Vec<&Arg> = program.get_arguments().filter(|option| option.is_global_set()).collect();
    let global_options = table(&global);
    let after_help = program.get_after_help().map(ToString::to_string).unwrap_or_default();
    let notes: Vec<&str> = after_help.lines().filter(|line| !line.starts_with("Example: ")).collect();
    let notes = sentence(notes.join("\n").trim());
    let mut list = String::from("| command | purpose |\n|---|---|\n");
    let mut sections = String::new();
    for command in program.get_subcommands_mut().filter(|command| command.get_name() != "help") {
        let command_name = command.get_name();
        list.push_str(&format!("| [`{command_name}`](#{name}-{command_name}) | {} |\n", about(command)));
        sections.push_str(&section(command, "##"));
    }
    format!("{list}\n{notes}\n\n## Global options\n\n{global_options}{sections}")
}

/// A command with its description, usage, options and example, then its subcommands.
fn section(command: &mut Command, heading: &str) -> String {
    let name = command.get_bin_name().unwrap_or_default().to_owned();
    let mut text = format!("{heading} `{name}`\n\n{}\n\n", sentence(&about(command)));
    if command.has_subcommands() {
        let subcommands = command.get_subcommands_mut().filter(|command| command.get_name() != "help");
        subcommands.for_each(|subcommand| text.push_str(&section(subcommand, &format!("{heading}#"))));
        return text;
    }
    let usage = command.render_usage().to_string();
    text.push_str(&format!("Usage: `{}`\n\n", usage.trim_start_matches("Usage: ")));
    text.push_str(&table(&own_arguments(command)));
    let example = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    if let Some(example) = example.strip_prefix("Example: ") {
        text.push_str(&format!("Example:\n\n```sh\n{example}\n```\n\n"));
    }
    text
}

/// The visible arguments of a command, without the global ones.
fn own_arguments(command: &Command) -> Vec<&Arg> {
    let is_own = |argument: &&Arg| {
        let is_standard = argument.get_id() == "help" || argument.get_id() == "version";
        !argument.is_global_set() && !argument.is_hide_set() && !is_standard
    };
    command.get_arguments().filter(is_own).collect()
}

/// A table of arguments, without columns that would be empty.
fn table(arguments: &[&Arg]) -> String {
    if arguments.is_empty() {
        return String::new();
    }
    let rows: Vec<[String; 4]> = arguments.iter().map(|argument| row(argument)).collect();
    let line = |row: &[String; 4]| {
        let used = (0..row.len()).filter(|column| rows.iter().any(|row| !row[*column].is_empty()));
        let cells: Vec<String> = used.map(|column| format!(" {} |", row[column])).collect();
        format!("|{}\n", cells.concat().replace("  |", " |"))
    };
    let has_positional = arguments.iter().any(|argument| argument.is_positional());
    let first = if has_positional { "argument" } else { "option" };
    let header = line(&[first, "variable", "default", "meaning"].map(str::to_owned));
    let rule = "|---".repeat(header.matches('|').count() - 1);
    let body: String = rows.iter().map(line).collect();
    format!("{header}{rule}|\n{body}\n")
}

fn row(argument: &Arg) -> [String; 4] {
    let variable = argument.get_env().map(|name| format!("`{}`", name.to_string_lossy()));
    let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    // Defaults that depend on other values are part of the help.
    let (help, described_default) = match help.trim_end_matches(']').split_once(" [default: ") {
        Some((help, default)) => (help.to_owned(), Some(formatted(default))),
        None => (help, None),
    };
    let default = described_default.or_else(|| default(argument)).unwrap_or_default();
    let mut meaning = formatted(help.trim_end_matches('.'));
    meaning.push_str(&values(argument));
    [code(&argument.to_string()), variable.unwrap_or_default(), default, meaning]
}

fn default(argument: &Arg) -> Option<String> {
    // Positional arguments show it by their brackets.
    if argument.is_required_set() && !argument.is_positional() {
        return Some("required".to_owned());
    }
    let values = argument.get_default_values();
    if values.is_empty() || !argument.get_action().takes_values() {
        return None;
    }
    let values: Vec<_> = values.iter().map(|value| value.to_string_lossy()).collect();
    let value = values.join(",");
    let larger_unit =
        value.parse().ok().and_then(|number| in_larger_unit(argument.get_long().unwrap_or_default(), number));
    Some(match larger_unit {
        Some(text) => format!("{} ({text})", code(&value)),
        None if value.is_empty() => String::new(),
        None => code(&value),
    })
}

/// The allowed values as a list, or one per line with their meaning.
fn values(argument: &Arg) -> String {
    let values = argument.get_possible_values();
    if values.is_empty() || !argument.get_action().takes_values() {
        return String::new();
    }
    if values.iter().all(|value| value.get_help().is_none()) {
        let names: Vec<String> = values.iter().map(|value| code(value.get_name())).collect();
        return format!(": {}", names.join(", "));
    }
    let describe = |value: &PossibleValue| {
        let help = value.get_help().map(ToString::to_string).unwrap_or_default();
        format!("<br>{}: {}", code(value.get_name()), formatted(help.trim_end_matches('.')))
    };
    values.iter().map(describe).collect()
}

fn about(command: &Command) -> String {
    command.get_about().map(|about| formatted(&about.to_string())).unwrap_or_default()
}

fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}

fn code(text: &str) -> String {
    format!("`{}`", text.replace('|', "\\|"))
}

/// Help as Markdown: options, variables, URLs and paths become code.
fn formatted(help: &str) -> String {
    let mut parts = Vec::new();
    for (index, part) in help.split('`').enumerate() {
        let is_code = index % 2 == 1;
        let words = part.split(' ').map(formatted_word);
        parts.push(if is_code { code(part) } else { words.collect::<Vec<_>>().join(" ") });
    }
    parts.concat()
}

fn formatted_word(word: &str) -> String {
    let start = word.len() - word.trim_start_matches('(').len();
    let end = word.trim_end_matches(['.', ',', ';', ':', ')']).len().max(start);
    let inner = &word[start..end];
    let is_code = ["--", "/", "CARNAX_"].iter().any(|prefix| inner.starts_with(prefix))
        || ["://", "*", "="].iter().any(|part| inner.contains(part));
    let inner = if is_code { code(inner) } else { inner.replace('|', "\\|").replace('<', "&lt;") };
    format!("{}{inner}{}", &word[..start], &word[end..])
}

#[cfg(test)]
mod tests {
    use clap::ArgAction;

    use super::*;

    #[test]
    fn options_are_listed_in_groups_with_variables_defaults_and_values() {
        let modes = [PossibleValue::new("on").help("Always."), PossibleValue::new("off").help("Never")];
        let mut program = Command::new("server")
            .arg(Arg::new("dir").long("dir").env("DIR").required(true).help("Folder; see /healthz or <b>."))
            .arg(Arg::new("mode").long("mode").value_name("on|off").value_parser(modes).help("Mode"))
            .arg(Arg::new("secret").long("secret").hide(true))
            .next_help_heading("Limits")
            .arg(Arg::new("wait").long("wait-ms").default_value("15000").help("Wait [default: ignored]"))
            .arg(Arg::new("size").long("bytes").default_value("1048576").help("Size, unlike --dir"))
            .arg(Arg::new("fast").long("fast").action(ArgAction::SetTrue).help("Do not wait"));
        program.build();
        let expected = "\
            | option | variable | default | meaning |\n|---|---|---|---|\n\
            | `--dir <dir>` | `DIR` | required | Folder; see `/healthz` or &lt;b> |\n\
            | `--mode <on\\|off>` | | | Mode<br>`on`: Always<br>`off`: Never |\n\n\
            ### Limits\n\n\
            | option | default | meaning |\n|---|---|---|\n\
            | `--wait-ms <wait>` | ignored | Wait |\n\
            | `--bytes <size>` | `1048576` (1 MiB) | Size, unlike `--dir` |\n\
            | `--fast` | | Do not wait |\n\n";
        assert_eq!(settings(&program), expected);
    }

    #[test]
    fn each_command_has_its_usage_options_and_example() {
        let create = Command::new("create")
            .about("Create a topic")
            .arg(Arg::new("topic").required(true).help("Name of the topic"))
            .arg(Arg::new("kind").long("kind").value_parser(["a", "b"]).help("Kind"))
            .after_help("Example: tool topic create a");
        let global = Arg::new("url").long("url").global(true).help("Connect to this URL");
        let topic = Command::new("topic").about("Manage topics").subcommand(create);
        let mut program = Command::new("tool").arg(global).subcommand(topic).after_help("Exit codes: 0, 1");
        program.build();
        let expected = "\
            | command | purpose |\n|---|---|\n| [`topic`](#tool-topic) | Manage topics |\n\nExit codes: 0, 1.\n\n\
            ## Global options\n\n| option | meaning |\n|---|---|\n| `--url <url>` | Connect to this URL |\n\n\
            ## `tool topic`\n\nManage topics.\n\n\
            ### `tool topic create`\n\nCreate a topic.\n\nUsage: `tool topic create [OPTIONS] <topic>`\n\n\
            | argument | meaning |\n|---|---|\n| `<topic>` | Name of the topic |\n\
            | `--kind <kind>` | Kind: `a`, `b` |\n\n\
            Example:\n\n```sh\ntool topic create a\n```\n\n";
        assert_eq!(commands(&mut program), expected);
    }
}
