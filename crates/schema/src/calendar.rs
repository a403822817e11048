//! Dates and times as ISO 8601 text.
//!
//! Programs use the largest integer as "never", so years are not limited to four digits. The calendar repeats every 400 years, which
//! maps any year into the range of the `time` crate.

use time::{Date, Month};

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
    let mut parts = text.rsplitn(3, '-');
    let day = two_digits(parts.next()?, 31)?;
    let month = Month::try_from(two_digits(parts.next()?, 12)?).ok()?;
    let year = i128::from(parts.next().filter(|year| year.len() >= 4)?.parse::<i64>().ok()?);
    let date = Date::from_calendar_date(year.rem_euclid(CYCLE_YEARS).try_into().ok()?, month, day).ok()?;
    Some(i128::from(date.to_julian_day() - EPOCH_JULIAN_DAY) + year.div_euclid(CYCLE_YEARS) * CYCLE_DAYS)
}

/// Returns nanoseconds since midnight.
pub(crate) fn parse_time(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (minutes, seconds) = whole.rsplit_once(':')?;
    let fraction: i128 = format!("{fraction:0<9.9}").parse().ok()?;
    Some(hours_and_minutes(minutes)? + i128::from(two_digits(seconds, 59)?) * SECOND_NANOS + fraction)
}

/// Returns nanoseconds since 1970. A time without an offset is in UTC.
pub(crate) fn parse_timestamp(text: &str) -> Option<i128> {
    let (date, rest) = text.split_once(['T', 't', ' '])?;
    let (time, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len()));
    let offset = match zone.split_at_checked(1) {
        None | Some(("Z" | "z", "")) => 0,
        Some(("+", offset)) => hours_and_minutes(offset)?,
        Some(("-", offset)) => -hours_and_minutes(offset)?,
        Some(_) => return None,
    };
    Some(parse_date(date)? * DAY_NANOS + parse_time(time)? - offset)
}

fn hours_and_minutes(text: &str) -> Option<i128> {
    let (hours, minutes) = text.split_once(':')?;
    Some((i128::from(two_digits(hours, 23)?) * 60 + i128::from(two_digits(minutes, 59)?)) * 60 * SECOND_NANOS)
}

fn two_digits(text: &str, max: u8) -> Option<u8> {
    text.parse().ok().filter(|number| text.len() == 2 && !text.starts_with('+') && *number <= max)
}
