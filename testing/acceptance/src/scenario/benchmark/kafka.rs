//! Runs the workloads of Kafka clients. They are written in the languages of those clients: see `benchmark/main.py`.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::binaries::Binaries;
use crate::setup::Settings;

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benchmark/main.py");

/// Returns the table of results. If the future is dropped, the program is killed, and its servers and clients with it.
pub(super) async fn measure(settings: &Settings, duration: Duration) -> Result<String> {
    let mut command = Command::new("python3");
    command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    command.args(["-B", PROGRAM]).arg("--seconds").arg(duration.as_secs_f64().to_string());
    command.arg("--bin-dir").arg(folder_of(&settings.binaries)?);
    if let Some(old) = &settings.old_binaries {
        command.arg("--old-bin-dir").arg(folder_of(old)?);
    }
    if !settings.rows.is_empty() {
        command.arg("--rows").arg(settings.rows.join(","));
    }
    // Progress goes to the standard error, which `Command::output` would capture.
    command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let output = command.spawn().context("failed to start python3")?.wait_with_output().await?;
    let table = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "workloads of Kafka clients failed with {}\n{table}", output.status);
    Ok(table)
}

fn folder_of(binaries: &Binaries) -> Result<&Path> {
    binaries.frontend.parent().context("program without a parent folder")
}
