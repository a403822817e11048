//! Dates and times as ISO 8601 text.
//!
//! Programs use the largest integer as "never", so years are not limited to four digits. The calendar repeats every 400 years, which
//! maps any year into the range of the `time` crate.

use carnax_core::time::Syntax;
use time::Date;

pub(crate) const SECOND_NANOS: i128 = 1_000_000_000;
pub(crate) const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;
const CYCLE_YEARS: i128 = 400;
const CYCLE_DAYS: i128 = 146_097;
const EPOCH_JULIAN_DAY: i32 = 2_440_588;

pub(crate) fn format_date(days: i128) -> String {
    let in_cycle = i32::try_from(days.rem_euclid(CYCLE_DAYS)).expect("less than a cycle");
    let date = Date::from_julian_day(EPOCH_JULIAN_DAY + in_cycle).expect("a day between 1970 and 2370");
    let year = i128::from(date.year()) + days.div_euclid(CYCLE_DAYS) * CYCLE_YEARS;
    let year = if (0..=9999).contains(&year) { format!("{year:04}") } else { format!("{year:+07}") };
    format!("{year}-{:02}-{:02}", u8::from(date.month()), date.day())
}

pub(crate) fn format_time(nanos: i128) -> String {
    let seconds = nanos / SECOND_NANOS;
    let fraction = format!(".{:09}", nanos % SECOND_NANOS);
    let fraction = fraction.trim_end_matches("000").trim_end_matches('.');
    format!("{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

pub(crate) fn format_timestamp(nanos: i128, utc: bool) -> String {
    let zone = if utc { "Z" } else { "" };
    format!("{}T{}{zone}", format_date(nanos.div_euclid(DAY_NANOS)), format_time(nanos.rem_euclid(DAY_NANOS)))
}

/// Returns days since 1970.
pub(crate) fn parse_date(text: &str) -> Option<i128> {
    Some(Syntax::Complete.date(text)? / DAY_NANOS)
}
