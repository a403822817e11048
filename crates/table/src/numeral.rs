//! Decimal numbers of any length, as text.

use carnax_schema::Value;

/// The digits that fit into an `i128`.
const DIGITS_MAX: i64 = 38;

/// A finite number. Equal numbers have equal fields.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Numeral {
    is_negative: bool,
    /// From the first to the last digit that is not zero.
    digits: Vec<u8>,
    /// The number of digits before the point. It is negative if zeros follow the point.
    point: i64,
}

impl Numeral {
    /// Parses text such as `-1.50e3`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().ok()?;
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let mut digits = [whole.as_bytes(), fraction.as_bytes()].concat();
        if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
            return None;
        }
        let Some(last) = digits.iter().rposition(|digit| *digit != b'0') else {
            return Some(Self::default());
        };
        digits.truncate(last + 1);
        let zeros = digits.iter().take_while(|digit| **digit == b'0').count();
        digits.drain(..zeros);
        let point = length(whole.len()) - length(zeros) + i64::from(exponent);
        Some(Self { is_negative: mantissa.starts_with('-'), digits, point })
    }

    /// The digits before the point, after rounding to `scale`.
    pub(crate) fn whole_digits(&self, scale: u8) -> u8 {
        let kept = usize::try_from(self.point + i64::from(scale)).unwrap_or(0);
        let carries = self.rounds_up(kept) && self.digits[..kept].iter().all(|digit| *digit == b'9');
        saturate(self.point + i64::from(carries))
    }

    /// The digits after the point.
    pub(crate) fn scale(&self) -> u8 {
        saturate(length(self.digits.len()) - self.point)
    }

    /// The number times ten to the power of `scale`, rounded half away from zero as in SQL.
    pub(crate) fn rounded(&self, scale: u8) -> Option<i128> {
        let kept = self.point + i64::from(scale);
        if kept > DIGITS_MAX {
            return None;
        }
        let Ok(kept) = usize::try_from(kept) else { return Some(0) };
        let digits = self.digits.iter().map(|digit| digit - b'0').chain(std::iter::repeat(0)).take(kept);
        let unscaled =
            digits.fold(0, |sum, digit| sum * 10 + i128::from(digit)) + i128::from(self.rounds_up(kept));
        Some(if self.is_negative { -unscaled } else { unscaled })
    }

    /// Its text without an exponent and without final zeros after the point; `None` beyond 38 digits.
    pub(crate) fn plain(&self) -> Option<String> {
        let scale = Some(self.scale()).filter(|scale| i64::from(*scale) <= DIGITS_MAX)?;
        Some(Value::Decimal { unscaled: self.rounded(scale)?, scale }.to_json().replace('"', ""))
    }

    fn rounds_up(&self, kept: usize) -> bool {
        self.digits.get(kept).is_some_and(|digit| *digit >= b'5')
    }
}

fn length(bytes: usize) -> i64 {
    i64::try_from(bytes).expect("a text is in memory")
}

fn saturate(count: i64) -> u8 {
    count.max(0).try_into().unwrap_or(u8::MAX)
}
