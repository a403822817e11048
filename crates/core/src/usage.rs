//! Usage and its cost: counts of records, bytes and object store requests, prices, and calendar months.
//!
//! Amounts are in nanodollars (10⁻⁹ US dollars), so that sums are exact.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// Numbers of requests sent to an object store, including retries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct StoreRequests {
    /// Writes of an object, including conditional ones.
    pub put: u64,
    /// Reads of an object or a byte range.
    pub get: u64,
    /// Requests for the properties of an object.
    pub head: u64,
    /// List requests; one per page.
    pub list: u64,
    /// Delete requests; each for up to 1,000 objects.
    pub delete: u64,
}

impl StoreRequests {
    /// Whether all counts are 0.
    pub fn is_zero(&self) -> bool {
        *self == Self::default()
    }

    /// The sum over all kinds.
    pub fn total(&self) -> u64 {
        [self.put, self.get, self.head, self.list, self.delete].into_iter().fold(0, u64::saturating_add)
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            put: self.put.saturating_add(other.put),
            get: self.get.saturating_add(other.get),
            head: self.head.saturating_add(other.head),
            list: self.list.saturating_add(other.list),
            delete: self.delete.saturating_add(other.delete),
        }
    }

    /// Estimates the share of a topic or token with the traffic `part` of `whole`: writes, lists and deletes in
    /// proportion to the appended bytes, reads in proportion to the fetched bytes. Rounded down.
    #[must_use]
    pub fn share(self, part: &Traffic, whole: &Traffic) -> Self {
        let by_bytes_in = |count| muldiv(count, part.bytes_in, whole.bytes_in);
        let by_bytes_out = |count| muldiv(count, part.bytes_out, whole.bytes_out);
        Self {
            put: by_bytes_in(self.put),
            get: by_bytes_out(self.get),
            head: by_bytes_out(self.head),
            list: by_bytes_in(self.list),
            delete: by_bytes_in(self.delete),
        }
    }
}

/// `count · part / whole` without overflow; 0 if `whole` is 0.
fn muldiv(count: u64, part: u64, whole: u64) -> u64 {
    let share = (u128::from(count) * u128::from(part.min(whole))).checked_div(u128::from(whole));
    share.and_then(|share| u64::try_from(share).ok()).unwrap_or(0)
}

/// Appended and fetched records and the bytes of their batches, compressed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Traffic {
    /// Appended records, without duplicates.
    pub records_in: u64,
    /// Bytes of the appended batches.
    pub bytes_in: u64,
    /// Records in fetched batches.
    pub records_out: u64,
    /// Bytes of the fetched batches.
    pub bytes_out: u64,
}

impl Traffic {
    /// Whether all counts are 0.
    pub fn is_zero(&self) -> bool {
        *self == Self::default()
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            records_in: self.records_in.saturating_add(other.records_in),
            bytes_in: self.bytes_in.saturating_add(other.bytes_in),
            records_out: self.records_out.saturating_add(other.records_out),
            bytes_out: self.bytes_out.saturating_add(other.bytes_out),
        }
    }
}

/// Prices in nanodollars.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Prices {
    /// One write request.
    pub put: u64,
    /// One read request.
    pub get: u64,
    /// One request for the properties of an object.
    pub head: u64,
    /// One list request.
    pub list: u64,
    /// One delete request.
    pub delete: u64,
    /// One GiB stored for a month.
    pub gib_month: u64,
}

impl Default for Prices {
    /// List prices of S3 Standard in us-east-1; their date is in `docs/operate/cost.md`.
    fn default() -> Self {
        Self { put: 5_000, get: 400, head: 400, list: 5_000, delete: 0, gib_month: 23_000_000 }
    }
}

impl Prices {
    /// The cost of requests.
    pub fn of_requests(&self, requests: &StoreRequests) -> Money {
        let of = |count: u64, price: u64| u128::from(count) * u128::from(price);
        Money(
            of(requests.put, self.put)
                + of(requests.get, self.get)
                + of(requests.head, self.head)
                + of(requests.list, self.list)
                + of(requests.delete, self.delete),
        )
    }

    /// The cost of storing the given number of bytes for a month.
    pub fn of_month(&self, bytes: u64) -> Money {
        Money((u128::from(bytes) * u128::from(self.gib_month)) >> 30)
    }
}

/// An amount in nanodollars. Displayed as dollars.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Money(pub u128);

impl Money {
    /// The approximate amount in dollars.
    #[expect(clippy::cast_precision_loss, reason = "an approximate amount is sufficient for display")]
    pub fn dollars(self) -> f64 {
        self.0 as f64 / 1e9
    }
}

impl fmt::Display for Money {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Rounded up to a hundredth of a cent, so that small amounts are not shown as 0.
        let parts = self.0.div_ceil(100_000);
        write!(f, "{}.{:04}", parts / 10_000, parts % 10_000)
    }
}

/// A calendar month in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Month(i32);

impl Month {
    /// The month of a timestamp.
    pub fn of(time: Timestamp) -> Self {
        let (year, utc) = time.calendar();
        let months = year * 12 + i64::from(u8::from(utc.month())) - 1;
        Self(i32::try_from(months).unwrap_or(if months < 0 { i32::MIN } else { i32::MAX }))
    }

    /// The previous month.
    #[must_use]
    pub fn before(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Month {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}", self.0.div_euclid(12), self.0.rem_euclid(12) + 1)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn months_match_the_calendar() {
        for (seconds, month) in [
            (0, "1970-01"),
            (-1, "1969-12"),
            (951_782_399, "2000-02"),
            (951_868_799, "2000-02"),
            (951_868_800, "2000-03"),
            (1_709_251_199, "2024-02"),
            (1_709_251_200, "2024-03"),
            (1_798_761_599, "2026-12"),
            (1_798_761_600, "2027-01"),
            (4_107_542_399, "2100-02"),
            (4_107_542_400, "2100-03"),
        ] {
            assert_eq!(Month::of(Timestamp::from_millis(seconds * 1_000)).to_string(), month, "{seconds}");
        }
        let january = Month::of(Timestamp::from_millis(1_798_761_600_000));
        assert_eq!(january.before().to_string(), "2026-12");
        assert!(Month::of(Timestamp::MIN) < january && january < Month::of(Timestamp::from_millis(i64::MAX)));
    }

    #[test]
    fn the_cost_is_the_sum_over_all_requests() {
        let prices = Prices::default();
        let requests =
            StoreRequests { put: 1_000_000, get: 2_000_000, head: 500_000, list: 1_000, delete: 9 };
        // 5.00 + 0.80 + 0.20 + 0.005
        assert_eq!(prices.of_requests(&requests), Money(6_005_000_000));
        assert_eq!(prices.of_requests(&requests).to_string(), "6.0050");
        assert_eq!(prices.of_month(100 << 30).to_string(), "2.3000");
        assert_eq!(Money(1).to_string(), "0.0001", "rounded up");
        let all = StoreRequests { put: u64::MAX, get: u64::MAX, head: 1, list: 1, delete: 1 };
        assert!(prices.of_requests(&all) > Money(0), "no overflow");
    }

    proptest! {
        #[test]
        fn shares_never_exceed_the_whole(puts in any::<u64>(), gets in any::<u64>(), parts in proptest::collection::vec((0..u64::MAX / 8, 0..u64::MAX / 8), 1..8)) {
            let traffic = |(bytes_in, bytes_out): (u64, u64)| Traffic { bytes_in, bytes_out, ..Traffic::default() };
            let whole = parts.iter().map(|part| traffic(*part)).fold(Traffic::default(), Traffic::plus);
            let requests = StoreRequests { put: puts, get: gets, head: 1, list: puts, delete: 7 };
            let mut put = 0_u128;
            let mut get = 0_u128;
            for part in &parts {
                let share = requests.share(&traffic(*part), &whole);
                put += u128::from(share.put);
                get += u128::from(share.get);
            }
            prop_assert!(put <= u128::from(puts) && get <= u128::from(gets));
            prop_assert_eq!(requests.share(&whole, &whole).put, if whole.bytes_in == 0 { 0 } else { puts });
        }
    }
}
