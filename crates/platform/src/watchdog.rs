//! Lets systemd restart a server that is paused or whose runtime is blocked.
//!
//! Such a process keeps its connections open, so its clients would wait for their own timeouts.
//!
//! Each message also sets the timeout. The unit therefore needs no `WatchdogSec`, with which systemd would keep killing
//! a program of an earlier release after a rollback.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::{log_repeated, quantity};

/// Time between two messages.
const PERIOD: Duration = Duration::from_secs(1);
/// Allows for a few late messages.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// Watchdog settings.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct WatchdogSettings {
    /// Milliseconds after which systemd ends this process if it hangs: at least 5000, or 0 for never. The unit needs
    /// `NotifyAccess=main`.
    #[arg(long = "watchdog-ms", env = "CARNAX_WATCHDOG_MS", value_name = "MS", default_value = "0", value_parser = parse_timeout)]
    watchdog: Duration,
}

impl WatchdogSettings {
    /// Notifies systemd from a task of the current runtime. The task has no owner, because it must run until the process
    /// ends: a long start or shutdown is not a failure.
    pub fn start(self) {
        if self.watchdog.is_zero() {
            return;
        }
        let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else {
            tracing::warn!("--watchdog-ms ignored: it needs a systemd unit with NotifyAccess=main");
            return;
        };
        tokio::spawn(keep_notifying(socket.into(), self.watchdog));
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = quantity::millis(text)?;
    if !timeout.is_zero() && timeout < TIMEOUT_MIN {
        return Err(format!("timeout too short: expected 0 or at least {} ms", TIMEOUT_MIN.as_millis()));
    }
    Ok(timeout)
}

async fn keep_notifying(path: PathBuf, timeout: Duration) {
    // Opened once, so that a process at its limit of open files is not killed.
    let socket = match open() {
        Ok(socket) => socket,
        Err(error) => {
            tracing::warn!(%error, "failed to open a socket, running without a watchdog");
            return;
        }
    };
    loop {
        if let Err(error) = notify(&socket, &path, timeout) {
            log_repeated!(warn, %error, "failed to notify the watchdog of systemd, retrying");
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn open() -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn notify(socket: &UnixDatagram, path: &Path, timeout: Duration) -> io::Result<usize> {
    socket.send_to(format!("WATCHDOG_USEC={}\nWATCHDOG=1", timeout.as_micros()).as_bytes(), path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(socket: &UnixDatagram) -> Vec<String> {
        let mut messages = Vec::new();
        let mut buffer = [0; 100];
        while let Ok(length) = socket.recv(&mut buffer) {
            messages.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
        }
        messages
    }

    #[tokio::test(start_paused = true)]
    async fn messages_continue_after_the_socket_was_missing_or_full() {
        let folder = tempfile::tempdir_in("/tmp").unwrap();
        let path = folder.path().join("notify");
        tokio::spawn(keep_notifying(path.clone(), Duration::from_secs(15)));
        tokio::time::sleep(PERIOD / 2).await;

        let systemd = UnixDatagram::bind(&path).unwrap();
        systemd.set_nonblocking(true).unwrap();
        tokio::time::sleep(PERIOD * 1_000).await;
        assert!(!received(&systemd).is_empty());

        tokio::time::sleep(PERIOD * 3).await;
        assert_eq!(received(&systemd), ["WATCHDOG_USEC=15000000\nWATCHDOG=1"; 3]);
    }

    #[test]
    fn a_timeout_that_would_end_a_healthy_process_is_refused() {
        assert!(parse_timeout("15").is_err());
        assert_eq!(parse_timeout("0"), Ok(Duration::ZERO));
        assert_eq!(parse_timeout("5s"), Ok(TIMEOUT_MIN));
    }
}
