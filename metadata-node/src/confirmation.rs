//! The question before a recovery command gives data up.

use std::fmt::Display;
use std::io::Write;

use anyhow::Context;
use carnax_platform::terminal;
use clap::Args;

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Confirmation {
    /// Do not show the dry run and ask before data is given up. Scripts are never asked.
    #[arg(long, short)]
    yes: bool,
}

impl Confirmation {
    pub(crate) fn is_needed(self) -> bool {
        !self.yes && terminal::is_interactive()
    }

    /// Shows the result of the dry run, and fails unless the answer is yes.
    pub(crate) fn ask(self, dry_run: &impl Display, question: &str) -> anyhow::Result<()> {
        let answer = writeln!(std::io::stderr(), "{dry_run}").and_then(|()| terminal::confirms(question));
        anyhow::ensure!(
            answer.context("cannot ask for confirmation, use --yes")?,
            "not confirmed, nothing was changed"
        );
        Ok(())
    }
}
