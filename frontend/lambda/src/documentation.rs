//! Checks the section of the function in `docs/reference/settings.md`.

use carnax_frontend::Settings;
use clap::{Args, Command, CommandFactory};

use crate::options::Options;

#[test]
fn documented_settings_are_current() {
    // The section of the frontend lists these.
    let frontend = Settings::augment_args(Command::new("carnax-frontend"));
    let documented: Vec<_> = frontend.get_arguments().map(|argument| argument.get_id().clone()).collect();
    let command = Options::command().mut_args(|argument| {
        let is_documented = documented.contains(argument.get_id());
        argument.hide(is_documented)
    });
    carnax_tidy::check_settings(command);
}
