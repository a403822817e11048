//! The load that a frontend reports, from which the metadata leader derives how many frontends Kafka clients use.

use std::time::Duration;

use carnax_core::limits::ANNOUNCE_INTERVAL;
use carnax_frontend_services::Services;
use carnax_rpc::BrokerState;

/// A full load of appended and fetched bytes.
const BYTES_PER_SECOND: u128 = 64 * 1024 * 1024;
/// A full load of Kafka connections is their limit divided by this. It is reached before lanes are withheld.
const CONNECTIONS_DIVISOR: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct LoadMeter {
    /// The monotonic time of the last reading, and the bytes until then.
    last: Option<(Duration, u64)>,
}

impl LoadMeter {
    /// The load since the last reading.
    pub(crate) fn read(&mut self, services: &Services) -> u64 {
        let Services { metrics, settings, clock, .. } = services;
        let (now, total) = (clock.monotonic(), metrics.appended_bytes.get() + metrics.fetched_bytes.get());
        let (since, before) = self.last.replace((now, total)).unwrap_or((now, total));
        let connections = metrics.kafka.connections.get().unsigned_abs();
        load(total - before, now.saturating_sub(since), connections, settings.http.connections_max)
    }
}

fn load(bytes: u64, time: Duration, connections: u64, connections_max: usize) -> u64 {
    let full = u128::from(BrokerState::FULL_LOAD);
    // An early announcement must not turn one large response into a high rate.
    let bytes_per_second = u128::from(bytes) * 1_000 / time.max(ANNOUNCE_INTERVAL).as_millis();
    let of_bytes = bytes_per_second * full / BYTES_PER_SECOND;
    let of_connections =
        u128::from(connections) * full / connections_max.div_ceil(CONNECTIONS_DIVISOR).max(1) as u128;
    u64::try_from(of_bytes.max(of_connections)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_load_is_that_of_the_bytes_or_of_the_connections() {
        let seconds = Duration::from_secs;
        assert_eq!(load(0, seconds(2), 0, 10_000), 0);
        assert_eq!(load(256 << 20, seconds(4), 32, 10_000), BrokerState::FULL_LOAD);
        assert_eq!(load(64 << 20, Duration::ZERO, 32, 10_000), BrokerState::FULL_LOAD / 2);
        assert_eq!(load(1 << 20, seconds(2), 5_000, 10_000), 2 * BrokerState::FULL_LOAD);
    }
}
