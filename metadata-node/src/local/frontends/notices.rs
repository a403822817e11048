//! What frontends have recently reported to the operator. Pure: time is passed as an argument.

use std::collections::VecDeque;
use std::time::Duration;

use carnax_core::error_code::ErrorCode;
use carnax_core::problem::Problem;

/// Long enough to look at the status after a slow import has ended.
const EXPIRY: Duration = Duration::from_secs(5 * 60);
/// Beyond it, the notice that was reported longest ago is dropped.
const NOTICES_MAX: usize = 8;
const NOTICE_BYTES_MAX: usize = 2_048;

/// Each notice with the time of its last report, the oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentNotices(VecDeque<(Duration, String)>);

impl RecentNotices {
    /// Adds or renews notices, and returns all current ones, sorted.
    ///
    /// # Errors
    /// `invalid_value` if a notice is too long.
    pub(super) fn exchange(&mut self, notices: Vec<String>, now: Duration) -> Result<Vec<String>, Problem> {
        if let Some(bytes) = notices.iter().map(String::len).find(|bytes| *bytes > NOTICE_BYTES_MAX) {
            let detail = format!("notice too long: {bytes} bytes, limit {NOTICE_BYTES_MAX}");
            return Err(Problem::new(ErrorCode::InvalidValue, detail));
        }
        self.0.retain(|(reported, _)| now.saturating_sub(*reported) < EXPIRY);
        for notice in notices {
            self.0.retain(|(_, known)| *known != notice);
            if self.0.len() == NOTICES_MAX {
                self.0.pop_front();
            }
            self.0.push_back((now, notice));
        }
        let mut current: Vec<_> = self.0.iter().map(|(_, notice)| notice.clone()).collect();
        current.sort();
        Ok(current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_are_listed_once_until_they_expire_or_are_displaced() {
        let mut recent = RecentNotices::default();
        let mut exchange = |seconds, notices: &[&str]| {
            let notices = notices.iter().map(|notice| (*notice).to_owned()).collect();
            recent.exchange(notices, Duration::from_secs(seconds)).map(|all| all.concat())
        };
        assert_eq!(exchange(0, &["b", "a"]).unwrap(), "ab");
        assert_eq!(exchange(299, &["b"]).unwrap(), "ab");
        assert_eq!(exchange(300, &[]).unwrap(), "b");
        assert_eq!(exchange(301, &["1", "2", "3", "4", "5", "6", "7", "8"]).unwrap(), "12345678");
        let refused = exchange(302, &["x".repeat(NOTICE_BYTES_MAX + 1).as_str()]).unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidValue);
    }
}
