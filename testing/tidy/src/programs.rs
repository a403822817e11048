//! Reference pages of the programs, generated from their `clap` commands.

use std::collections::BTreeMap;

use clap::builder::PossibleValue;
use clap::{Arg, ArgAction, Command};

use crate::page::{check, replace_section};
use crate::quantity::in_larger_unit;

/// The program in whose section the [`SHARED_SETTINGS`] are described.
const FIRST_SERVER: &str = "carnax-metadata-node";
/// Options that all servers have.
const SHARED_SETTINGS: [&str; 7] = [
    "tls-cert",
    "tls-key",
    "tls-ca",
    "tls-cluster",
    "plaintext-between-machines",
    "log-json",
    "s3-path-style",
];
/// Further options of servers that commands have too.
const SERVER_OPTIONS: [&str; 7] = [
    "access",
    "allowed-hosts",
    "cors-origins",
    "https-cert",
    "https-key",
    "kafka-advertise",
    "mirror-sources",
];
/// The end of a purpose that the option `--yes` of the command repeats.
const CONFIRMATION: &str = "; asks for confirmation on a terminal";

/// The option of many commands that their page explains once.
const YES: &str = "yes";
/// The forms of an object store's URL, which each page lists once.
const STORE_URLS: &str = " `s3://bucket/prefix`, `gs://…`, `az://…` or `file:///dir`";

/// The name, variable, default and meaning of an argument.
type Row = [String; 4];

/// The first command on a page that has each description. Later commands link to it.
#[derive(Default)]
struct FirstCommands {
    rows: BTreeMap<Row, String>,
    values: BTreeMap<String, String>,
}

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

/// Checks that `docs/reference/settings.md` lists the options of these commands of a server. With `UPDATE_DOCS=1`, updates them.
///
/// # Panics
/// The section is not current.
#[track_caller]
pub fn check_server_commands(commands: Vec<Command>) {
    let mut text = String::new();
    let mut first_commands = FirstCommands::default();
    for mut command in commands {
        command.build();
        let name = command.get_name();
        let options = descriptions(&server_options(&command), name, &mut first_commands);
        text.push_str(&format!("### `{name}`\n\n{options}"));
    }
    check("docs/reference/settings.md", |page| replace_section(page, "commands", &without_unit(&text)));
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
    let options = server_options(program);
    let mut headings = vec![None];
    for heading in options.iter().map(|option| option.get_help_heading()) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    let mut text = String::new();
    for heading in headings {
        let group = options.iter().copied().filter(|option| option.get_help_heading() == heading);
        let group: Vec<Row> = group.map(setting_row).collect();
        if let Some(heading) = heading {
            text.push_str(&format!("### {heading}\n\n"));
        }
        text.push_str(&table(&group));
    }
    without_unit(&text)
}

/// Removes the unit of times, which the page of the settings states once.
fn without_unit(text: &str) -> String {
    text.replace(", in milliseconds", "")
}

fn server_options(program: &Command) -> Vec<&Arg> {
    let mut options = own_arguments(program);
    if program.get_name() != FIRST_SERVER {
        options.retain(|option| !option.get_long().is_some_and(|long| SHARED_SETTINGS.contains(&long)));
    }
    options
}

/// A row that names the variable only if it does not follow from the option.
fn setting_row(option: &Arg) -> Row {
    let [name, variable, default, meaning] = row(option);
    let usual =
        format!("`CARNAX_{}`", option.get_long().unwrap_or_default().to_uppercase().replace('-', "_"));
    let name = match variable.as_str() {
        "" => format!("{name} (no variable)"),
        _ if variable == usual => name,
        _ => format!("{name} ({variable})"),
    };
    [name, String::new(), default, meaning]
}

/// Links to the commands, the global options, and a section for each command.
fn commands(program: &mut Command) -> String {
    let name = program.get_name().to_owned();
    let global: Vec<Row> = program.get_arguments().filter(|option| option.is_global_set()).map(row).collect();
    let global_options = table(&global);
    let after_help = program.get_after_help().map(ToString::to_string).unwrap_or_default();
    let notes: Vec<&str> = after_help.lines().filter(|line| !line.starts_with("Example: ")).collect();
    let notes = sentence(notes.join("\n").trim());
    let mut links = Vec::new();
    let mut sections = String::new();
    let mut first_commands = FirstCommands::default();
    for command in program.get_subcommands_mut().filter(|command| command.get_name() != "help") {
        let command_name = command.get_name();
        links.push(format!("[`{command_name}`](#{name}-{command_name})"));
        sections.push_str(&section(command, "##", &mut first_commands));
    }
    format!("Commands: {}.\n\n{notes}\n\n## Global options\n\n{global_options}{sections}", links.join(", "))
}

/// A command with its purpose and details, then its subcommands. The purpose of a mere group would repeat theirs.
fn section(command: &mut Command, heading: &str, first_commands: &mut FirstCommands) -> String {
    let name = command.get_bin_name().unwrap_or_default().to_owned();
    let purpose = sentence(about(command).trim_end_matches(CONFIRMATION));
    let mut text = format!("{heading} `{name}`\n\n");
    let is_group = command.has_subcommands() && own_arguments(command).is_empty();
    if !is_group {
        text.push_str(&format!("{purpose}\n\n{}", details(command, &name, first_commands)));
    }
    for subcommand in command.get_subcommands_mut().filter(|command| command.get_name() != "help") {
        text.push_str(&section(subcommand, &format!("{heading}#"), first_commands));
    }
    text
}

/// The usage and the arguments of a command, except for those that only repeat its heading.
fn details(command: &mut Command, name: &str, first_commands: &mut FirstCommands) -> String {
    let mut text = String::new();
    let usage = command.render_usage().to_string();
    // A second line is the usage with a subcommand.
    let usage = usage.lines().next().unwrap_or_default().trim_start_matches("Usage: ");
    let arguments = usage.trim_start_matches(name).trim_start_matches(" [OPTIONS]").trim();
    let is_yes = |argument: &Arg| argument.get_long() == Some(YES);
    let yes = if command.get_arguments().any(is_yes) { " [--yes]" } else { "" };
    let usage = format!("{arguments}{yes}");
    if !usage.is_empty() {
        text.push_str(&format!("Arguments: `{}`\n\n", usage.trim()));
    }
    let mut arguments = own_arguments(command);
    arguments.retain(|argument| !is_plain_name(argument) && !is_yes(argument));
    text + &descriptions(&arguments, name, first_commands)
}

/// The arguments of the command `name`. One that a server or an earlier command has too is a link to its description.
fn descriptions(arguments: &[&Arg], name: &str, first_commands: &mut FirstCommands) -> String {
    let mut described = Vec::new();
    let mut linked: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for argument in arguments {
        match link_to_description(argument, name, first_commands) {
            Some(link) => {
                let label =
                    argument.get_long().map_or_else(|| argument.to_string(), |long| format!("--{long}"));
                linked.entry(link).or_default().push(format!("`{label}`"));
            }
            None => described.push(row_with_linked_values(argument, name, first_commands)),
        }
    }
    let mut text = list(described);
    for (link, labels) in &linked {
        text.push_str(&format!("As in {link}: {}.\n\n", labels.join(", ")));
    }
    text
}

/// The place that describes an argument of the command `name`, unless it is that command.
fn link_to_description(argument: &Arg, name: &str, first_commands: &mut FirstCommands) -> Option<String> {
    let long = argument.get_long().unwrap_or_default();
    if SHARED_SETTINGS.contains(&long) || SERVER_OPTIONS.contains(&long) {
        return Some("the [servers](settings.md)".to_owned());
    }
    let first = first_commands.rows.entry(row(argument)).or_insert_with(|| name.to_owned());
    (first.as_str() != name).then(|| link(first))
}

/// A row in which a link replaces the explanations of values, if an earlier command has the same ones.
fn row_with_linked_values(argument: &Arg, name: &str, first_commands: &mut FirstCommands) -> Row {
    let [label, variable, default, mut meaning] = row(argument);
    if let Some((help, values)) = meaning.split_once("<br>") {
        let first = first_commands.values.entry(values.to_owned()).or_insert_with(|| name.to_owned());
        if first.as_str() != name {
            meaning = format!("{help}; values as in {}", link(first));
        }
    }
    [label, variable, default, meaning]
}

/// A link to the section of a command, whose text omits the program.
fn link(command: &str) -> String {
    let text = command.split_once(' ').map_or(command, |(_, rest)| rest);
    format!("[`{text}`](#{})", command.replace(' ', "-"))
}

/// Whether the help only repeats the placeholder or the command, as "Name of the topic" does for `<TOPIC>`.
fn is_plain_name(argument: &Arg) -> bool {
    let [_, _, default, meaning] = row(argument);
    let is_one_noun = meaning.strip_prefix("Name of the ").is_some_and(|noun| !noun.contains(' '));
    argument.is_positional() && default.is_empty() && is_one_noun
}

/// The visible arguments of a command, without the global ones.
fn own_arguments(command: &Command) -> Vec<&Arg> {
    let is_own = |argument: &&Arg| {
        let is_standard = matches!(argument.get_action(), ArgAction::Help | ArgAction::Version);
        !argument.is_global_set() && !argument.is_hide_set() && !is_standard
    };
    command.get_arguments().filter(is_own).collect()
}

/// The arguments of a command. Most have one or two, for which a table would consist mainly of its header.
fn list(rows: Vec<Row>) -> String {
    let mut text = String::new();
    for [name, variable, default, meaning] in rows {
        let default = match default.as_str() {
            "" | "required" => default,
            _ => format!("default: {default}"),
        };
        let notes: Vec<String> = [variable, default].into_iter().filter(|note| !note.is_empty()).collect();
        let notes = if notes.is_empty() { String::new() } else { format!(" ({})", notes.join("; ")) };
        // Only tables need escaped bars.
        text.push_str(&format!("- {name}{notes}: {meaning}\n").replace("\\|", "|"));
    }
    if text.is_empty() { text } else { text + "\n" }
}

/// A table of options, without columns that would be empty.
fn table(rows: &[Row]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let line = |row: &Row| {
        let used = (0..row.len()).filter(|column| rows.iter().any(|row| !row[*column].is_empty()));
        let cells: Vec<String> = used.map(|column| format!(" {} |", row[column])).collect();
        format!("|{}\n", cells.concat().replace("  |", " |"))
    };
    let header = line(&["option", "variable", "default", "meaning"].map(str::to_owned));
    let rule = "|---".repeat(header.matches('|').count() - 1);
    let body: String = rows.iter().map(line).collect();
    format!("{header}{rule}|\n{body}\n")
}

fn row(argument: &Arg) -> Row {
    let variable = argument.get_env().map(|name| format!("`{}`", name.to_string_lossy()));
    let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    // Defaults that depend on other values are part of the help.
    let (help, described_default) = match help.trim_end_matches(']').split_once(" [default: ") {
        Some((help, default)) => (help.to_owned(), Some(formatted(default))),
        None => (help, None),
    };
    let default = described_default.or_else(|| default(argument)).unwrap_or_default();
    let mut meaning = formatted(help.trim_end_matches('.'));
    if let Some((before, after)) = meaning.split_once(STORE_URLS) {
        meaning = format!("{}{after}", before.trim_end_matches([':', ',']));
    }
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
        let is_in_placeholder = argument.to_string().contains(&names.join("|").replace('`', ""));
        return if is_in_placeholder { String::new() } else { format!(": {}", names.join(", ")) };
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
    use super::*;

    #[test]
    fn options_are_listed_in_groups_with_variables_defaults_and_values() {
        let modes = [PossibleValue::new("on").help("Always."), PossibleValue::new("off").help("Never")];
        let mut program = Command::new("server")
            .arg(Arg::new("dir").long("dir").env("DIR").required(true).help("Folder; see /healthz or <b>."))
            .arg(Arg::new("mode").long("mode").value_name("on|off").value_parser(modes).help("Mode"))
            .arg(Arg::new("secret").long("secret").hide(true))
            .next_help_heading("Limits")
            .arg(
                Arg::new("wait")
                    .long("wait-ms")
                    .env("CARNAX_WAIT_MS")
                    .default_value("15000")
                    .help("Wait [default: ignored]"),
            )
            .arg(
                Arg::new("size")
                    .long("bytes")
                    .env("CARNAX_BYTES")
                    .default_value("1048576")
                    .help("Size, unlike --dir"),
            )
            .arg(
                Arg::new("fast")
                    .long("fast")
                    .env("CARNAX_FAST")
                    .action(ArgAction::SetTrue)
                    .help("Do not wait"),
            );
        program.build();
        let expected = "\
            | option | default | meaning |\n|---|---|---|\n\
            | `--dir <dir>` (`DIR`) | required | Folder; see `/healthz` or &lt;b> |\n\
            | `--mode <on\\|off>` (no variable) | | Mode<br>`on`: Always<br>`off`: Never |\n\n\
            ### Limits\n\n\
            | option | default | meaning |\n|---|---|---|\n\
            | `--wait-ms <wait>` | ignored | Wait |\n\
            | `--bytes <size>` | `1048576` (1 MiB) | Size, unlike `--dir` |\n\
            | `--fast` | | Do not wait |\n\n";
        assert_eq!(settings(&program), expected);
    }

    #[test]
    fn each_command_has_its_usage_and_options() {
        let create = Command::new("create")
            .about("Create a topic")
            .arg(Arg::new("topic").required(true).help("Name of the topic"))
            .arg(Arg::new("kind").long("kind").value_parser(["a", "b"]).help("Kind"))
            .arg(Arg::new("size").long("size").env("SIZE").default_value("1").help("Size"))
            .after_help("Example: tool topic create t --kind a");
        let global = Arg::new("url").long("url").global(true).help("Connect to this URL");
        let topic = Command::new("topic").about("Manage topics").subcommand(create);
        let mut program = Command::new("tool").arg(global).subcommand(topic).after_help("Exit codes: 0, 1");
        program.build();
        let expected = "\
            Commands: [`topic`](#tool-topic).\n\nExit codes: 0, 1.\n\n\
            ## Global options\n\n| option | meaning |\n|---|---|\n| `--url <url>` | Connect to this URL |\n\n\
            ## `tool topic`\n\n\
            ### `tool topic create`\n\nCreate a topic.\n\nArguments: `<topic>`\n\n\
            - `--kind <kind>`: Kind: `a`, `b`\n- `--size <size>` (`SIZE`; default: `1`): Size\n\n";
        assert_eq!(commands(&mut program), expected);
    }

    #[test]
    fn a_command_with_subcommands_keeps_its_options_and_a_repeated_option_is_a_link() {
        let yes = Arg::new("yes").long("yes").action(ArgAction::SetTrue).help("Do not ask");
        let store = Arg::new("store").long("store").help(format!("Store:{STORE_URLS}"));
        let mode = Arg::new("mode").long("mode").value_parser([PossibleValue::new("on").help("Always")]);
        let delete = Command::new("delete").about(format!("Delete{CONFIRMATION}")).args([
            yes,
            store.clone(),
            mode.clone().help("When"),
        ]);
        let mirror = Command::new("mirror").about("Copy").args([store, mode.help("Mode")]).subcommand(delete);
        let mut program = Command::new("tool").subcommand(mirror);
        program.build();
        let page = commands(&mut program);
        let expected = "\
            - `--store <store>`: Store\n- `--mode <mode>`: Mode<br>`on`: Always\n\n\
            ### `tool mirror delete`\n\nDelete.\n\nArguments: `[--yes]`\n\n\
            - `--mode <mode>`: When; values as in [`mirror`](#tool-mirror)\n\n\
            As in [`mirror`](#tool-mirror): `--store`.\n\n";
        assert!(page.ends_with(expected), "{page}");
    }

    #[test]
    fn options_of_servers_are_links_and_an_own_option_named_version_is_described() {
        let get = Command::new("get")
            .about("Get")
            .arg(Arg::new("version").long("version").help("Print this version"))
            .arg(Arg::new("ca").long("tls-ca").help("CA"))
            .after_help("Example: tool get");
        let mut program = Command::new("tool").subcommand(get);
        program.build();
        let page = commands(&mut program);
        let expected = "\
            - `--version <version>`: Print this version\n\nAs in the [servers](settings.md): `--tls-ca`.\n\n";
        assert!(page.ends_with(expected), "{page}");
    }

    #[test]
    fn shared_settings_are_listed_only_for_the_first_server() {
        let lists_it = |name: &'static str| {
            let mut program = Command::new(name).arg(Arg::new("ca").long("tls-ca").help("CA"));
            program.build();
            settings(&program).contains("--tls-ca")
        };
        assert!(lists_it(FIRST_SERVER));
        assert!(!lists_it("carnax-frontend"));
    }
}
