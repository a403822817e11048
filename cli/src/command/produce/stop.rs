//! The error of a command that stopped before the end of its input: where, what is stored, and how to continue.

use std::fmt;

use super::confirm::{Confirmation, FailedLine};
use super::send::{SendEnd, Sent};
use crate::interrupt::Interrupted;

/// Describes the first line that is not stored.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StopPoint {
    /// What the numbers count: `line` or `element`.
    unit: &'static str,
    line: u64,
    records: u64,
    outcome: Outcome,
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    /// Exactly the lines before are stored.
    NotStored,
    /// The lines up to this one may be stored.
    Unknown { last_line: u64 },
}

impl StopPoint {
    /// Returns an error if the input was not stored completely.
    pub(super) fn check(sent: Sent, confirmed: Confirmation, unit: &'static str) -> anyhow::Result<()> {
        let records = confirmed.records;
        // A delivery that fails comes first, because its line is before the one where the sending stopped.
        if let Some(FailedLine { number, error, possibly_stored }) = confirmed.failed {
            let outcome =
                possibly_stored.map_or(Outcome::NotStored, |last_line| Outcome::Unknown { last_line });
            let cause = error.map_or_else(|| Interrupted.into(), anyhow::Error::from);
            return Err(cause.context(Self { unit, line: number, records, outcome }));
        }
        let stop = Self { unit, line: sent.next_line, records, outcome: Outcome::NotStored };
        match sent.end {
            SendEnd::InputEnd => Ok(()),
            SendEnd::Interrupted => Err(anyhow::Error::from(Interrupted).context(stop)),
            SendEnd::Failed(error) => Err(error.context(stop)),
        }
    }
}

impl fmt::Display for StopPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { unit, line, records, outcome } = self;
        match outcome {
            Outcome::NotStored if *line == 1 => write!(f, "stopped at {unit} 1, no records stored"),
            Outcome::NotStored => write!(
                f,
                "stopped at {unit} {line}, records stored before it: {records}, continue with --from-line {line}"
            ),
            Outcome::Unknown { last_line } => write!(
                f,
                "stopped at {unit} {line}, records stored before it: {records}, {unit}s {line} to {last_line} may be stored, \
                 too: check the topic before you continue with --from-line {line}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use carnax::producer::ProduceError;

    use super::*;

    #[test]
    fn the_first_line_that_is_not_stored_is_reported() {
        let sent = |end| Sent { next_line: 30, end };
        let confirmed = |failed| Confirmation { records: 9, failed, ..Confirmation::default() };
        let failed = |possibly_stored| {
            let error = ProduceError::Expired { waited: Duration::from_secs(1) };
            Some(FailedLine { number: 10, error: Some(error), possibly_stored })
        };
        let parse_error = || SendEnd::Failed(anyhow::anyhow!("no key"));
        assert!(StopPoint::check(sent(SendEnd::InputEnd), confirmed(None), "line").is_ok());
        for (end, failed, expected) in [
            (
                parse_error(),
                None,
                "stopped at line 30, records stored before it: 9, continue with --from-line 30: no key",
            ),
            (
                parse_error(),
                failed(None),
                "stopped at line 10, records stored before it: 9, continue with --from-line 10: record not stored within 1s",
            ),
            (
                SendEnd::InputEnd,
                failed(Some(20)),
                "stopped at line 10, records stored before it: 9, lines 10 to 20 may be stored, too: check the topic \
                 before you continue with --from-line 10: record not stored within 1s",
            ),
        ] {
            let error = StopPoint::check(sent(end), confirmed(failed), "line").unwrap_err();
            assert_eq!(format!("{error:#}"), expected);
        }
    }
}
