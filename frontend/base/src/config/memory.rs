//! Derives the default budgets of a frontend from its memory. `docs/reference/limits.md` lists the parts of the sum.
//!
//! Design: `docs/dev/design/frontend-memory.md`.

use std::thread::available_parallelism;

use carnax_core::limits;
use carnax_platform::memory_limit;
use carnax_rpc::MergePlan;
use clap::Args;

use super::{Role, Settings, parse_bytes};

const MIB: u64 = 1024 * 1024;
/// The range of the defaults for appends, fetches and the cache.
pub(super) const POOL_BYTES_MAX: u64 = 256 * MIB;
const POOL_BYTES_MIN: u64 = 64 * MIB;
/// The program, small requests, free buffers, mirrors, audit events, and the caches of tables and schemas.
const FIXED_BYTES: u64 = 536 * MIB;
const KAFKA_REQUEST_BYTES: u64 = 64 * MIB;
const LARGE_REQUEST_BYTES: u64 = 256 * MIB;
/// A merge worker with the smallest plans. One with larger plans needs this much besides its plan.
const MERGE_BYTES: u64 = 300 * MIB;
const PLAN_BYTES_MIN: u64 = limits::MERGED_BYTES_TARGET;
const PLAN_BYTES_MAX: u64 = MergePlan::BYTES_FACTOR_MAX * PLAN_BYTES_MIN;
/// A worker with large plans replaces about this many with the smallest.
const REPLACED_WORKERS: u64 = 4;
/// Memory for the export of a large table with keys.
const EXPORT_BYTES: u64 = 528 * MIB;
/// Concurrent exports for requests, and as many in the background.
pub const EXPORTS_MAX: u64 = 4;

/// The options for memory. They take effect in [`Settings::fit_server`] or [`Settings::fit_function`].
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Memory")]
pub struct MemorySettings {
    /// Memory from which the other defaults are derived [default: the limit of the container, at most 90 % of the machine]
    #[arg(long, env = "CARNAX_MEMORY_BYTES", value_name = "BYTES", value_parser = parse_bytes)]
    pub memory_bytes: Option<u64>,
    /// Memory for appends in progress; above it, new ones are rejected with status 429 [default: 64 to 256 MiB]
    #[arg(long, env = "CARNAX_APPEND_MEMORY_BYTES", value_name = "BYTES", value_parser = parse_bytes)]
    pub append_memory_bytes: Option<u64>,
    /// Memory for fetches in progress; above it, new ones are rejected with status 429 [default: 64 to 256 MiB]
    #[arg(long, env = "CARNAX_FETCH_MEMORY_BYTES", value_name = "BYTES", value_parser = parse_bytes)]
    pub fetch_memory_bytes: Option<u64>,
    /// Size of the read cache for objects and small appends [default: 64 to 256 MiB]
    #[arg(long, env = "CARNAX_CACHE_BYTES", value_name = "BYTES", value_parser = parse_bytes)]
    pub cache_bytes: Option<u64>,
    /// Exports of tables that run for requests at the same time.
    #[arg(skip = EXPORTS_MAX)]
    pub request_exports: u64,
    /// Exports of tables that run in the background at the same time; by default one per merge worker.
    #[arg(skip)]
    pub background_exports: Option<u64>,
    /// The bytes of the largest plan of a merge worker.
    #[arg(skip = PLAN_BYTES_MIN)]
    pub merge_plan_bytes: u64,
}

/// The values for everything that has no explicit setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Defaults {
    pool_bytes: u64,
    large_requests: u64,
    merge_workers: u64,
    request_exports: u64,
}

impl Settings {
    /// Sets the budgets of a server so that their sum fits into its memory, and logs them. Call it once in a process.
    pub fn fit_server(&mut self) {
        let cores = available_parallelism().map_or(1, |cores| cores.get() as u64);
        let memory_bytes = self.memory.memory_bytes.or_else(memory_limit::of_process);
        let defaults = match memory_bytes {
            Some(bytes) => Defaults::fitting(self, cores, bytes),
            None => Defaults { merge_workers: 1, ..Defaults::largest(cores) },
        };
        self.set_pools(defaults.pool_bytes, defaults.pool_bytes);
        self.memory.request_exports = defaults.request_exports;
        crate::cpu_bound::limit_tasks(defaults.large_requests);

        let budgets_bytes = self.fit_merges(defaults, memory_bytes.unwrap_or(0));
        tracing::info!(
            memory_bytes,
            budgets_bytes,
            append_memory_bytes = self.append.append_memory_bytes,
            fetch_memory_bytes = self.fetch.fetch_memory_bytes,
            cache_bytes = self.fetch.cache_bytes,
            merge_workers = self.merge_workers,
            merge_plan_bytes = self.memory.merge_plan_bytes,
            large_requests = defaults.large_requests,
            request_exports = defaults.request_exports,
            "memory budgets set"
        );
        if memory_bytes.is_some_and(|bytes| bytes < budgets_bytes) {
            tracing::warn!(
                memory_bytes,
                budgets_bytes,
                "budgets exceed the memory: large requests or tables can exhaust it; add memory"
            );
        }
    }

    /// Sets the budgets of a function. It handles one event at a time, so they are not all in use at once.
    pub fn fit_function(&mut self, memory_bytes: Option<u64>) {
        match self.memory.memory_bytes.or(memory_bytes) {
            Some(bytes) => self.set_pools((bytes / 4).max(32 * MIB), (bytes / 8).max(MIB)),
            None => self.set_pools(POOL_BYTES_MAX, POOL_BYTES_MAX),
        }
    }

    /// Sets the number of merge workers and the size of their plans, and returns the sum of all budgets. Large plans write
    /// each byte less often, so they get the spare memory, and are preferred to many workers.
    fn fit_merges(&mut self, defaults: Defaults, memory_bytes: u64) -> u64 {
        let needed_bytes = defaults.needed_bytes(self);
        let small_workers = self.merge_workers.unwrap_or(defaults.merge_workers);
        self.memory.background_exports = Some(small_workers.min(EXPORTS_MAX));
        let other_bytes = needed_bytes.saturating_sub(small_workers * MERGE_BYTES);
        let bytes = memory_bytes.saturating_sub(other_bytes);
        if bytes < REPLACED_WORKERS * MERGE_BYTES || !self.roles.contains(&Role::Maintain) {
            self.merge_workers = Some(small_workers);
            return needed_bytes;
        }
        let fitting =
            (bytes / (PLAN_BYTES_MAX + MERGE_BYTES)).clamp(small_workers / REPLACED_WORKERS, small_workers);
        let workers = (*self.merge_workers.get_or_insert(fitting.max(1))).max(1);
        let plan_bytes = (bytes / workers).saturating_sub(MERGE_BYTES).min(PLAN_BYTES_MAX);
        if plan_bytes <= PLAN_BYTES_MIN {
            return other_bytes + workers * MERGE_BYTES;
        }
        self.memory.merge_plan_bytes = plan_bytes;
        other_bytes + workers * (plan_bytes + MERGE_BYTES)
    }

    fn set_pools(&mut self, request_bytes: u64, cache_bytes: u64) {
        self.append.append_memory_bytes = self.memory.append_memory_bytes.unwrap_or(request_bytes);
        self.fetch.fetch_memory_bytes = self.memory.fetch_memory_bytes.unwrap_or(request_bytes);
        self.fetch.cache_bytes = self.memory.cache_bytes.unwrap_or(cache_bytes);
    }
}

impl Defaults {
    fn largest(cores: u64) -> Self {
        Self {
            pool_bytes: POOL_BYTES_MAX,
            large_requests: cores,
            merge_workers: (cores * 2 / 3).clamp(1, limits::MERGE_WORKERS_MAX as u64),
            request_exports: EXPORTS_MAX,
        }
    }

    /// The largest defaults that fit, or else the smallest. Concurrency is reduced first: it only makes work wait,
    /// whereas a full pool refuses requests.
    fn fitting(settings: &Settings, cores: u64, memory_bytes: u64) -> Self {
        let mut defaults = Self::largest(cores);
        while defaults.needed_bytes(settings) > memory_bytes {
            if defaults.large_requests > 2 * defaults.merge_workers {
                defaults.large_requests -= 1;
            } else if defaults.request_exports > defaults.merge_workers {
                defaults.request_exports -= 1;
            } else if defaults.merge_workers > 1 {
                defaults.merge_workers -= 1;
            } else if defaults.pool_bytes > POOL_BYTES_MIN {
                defaults.pool_bytes -= 16 * MIB;
            } else if defaults.large_requests > 1 {
                defaults.large_requests -= 1;
            } else {
                break;
            }
        }
        defaults
    }

    /// The memory of a frontend that uses all of its budgets at once.
    fn needed_bytes(self, settings: &Settings) -> u64 {
        let mut parts = vec![
            FIXED_BYTES,
            self.large_requests * LARGE_REQUEST_BYTES,
            settings.memory.append_memory_bytes.unwrap_or(self.pool_bytes),
            settings.memory.cache_bytes.unwrap_or(self.pool_bytes),
        ];
        // Fetches, streams and Kafka requests each have this much.
        let fetch_bytes = settings.memory.fetch_memory_bytes.unwrap_or(self.pool_bytes);
        parts.push(fetch_bytes);
        if settings.roles.contains(&Role::Serve) {
            parts.extend([fetch_bytes, self.request_exports * EXPORT_BYTES]);
        }
        if settings.kafka.kafka_listen.is_some() {
            let session_bytes = fetch_bytes / 4;
            parts.extend([fetch_bytes, session_bytes, KAFKA_REQUEST_BYTES]);
        }
        if settings.roles.contains(&Role::Maintain) {
            let workers = settings.merge_workers.unwrap_or(self.merge_workers);
            parts.extend([workers * MERGE_BYTES, workers.min(EXPORTS_MAX) * EXPORT_BYTES]);
        }
        parts.into_iter().fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::config::Options;

    const GIB: u64 = 1024 * MIB;

    fn settings(flags: &str) -> Settings {
        let line = format!("frontend --metadata a:1 --object-store memory://a --kafka-listen a:2 {flags}");
        Options::parse_from(line.split_whitespace()).settings
    }

    /// The templates in `infra/` give a frontend at least 3 GiB, on machines of any size.
    #[test]
    fn the_budgets_fit_from_three_gibibytes_with_any_number_of_cores() {
        let settings = settings("");
        for cores in [1, 2, 3, 8, 64, 192] {
            for bytes in (12..128).map(|quarters| quarters * GIB / 4) {
                assert!(Defaults::fitting(&settings, cores, bytes).needed_bytes(&settings) <= bytes);
            }
            assert_eq!(Defaults::fitting(&settings, cores, 128 * GIB), Defaults::largest(cores));
        }
        assert_eq!(Defaults::fitting(&settings, 64, 4 * GIB), Defaults::fitting(&settings, 2, 4 * GIB));
    }

    /// The number of merge workers, and the MiB of their plans.
    fn merges(mut settings: Settings, cores: u64, bytes: u64) -> (u64, u64) {
        let defaults = Defaults::fitting(&settings, cores, bytes);
        assert!(settings.fit_merges(defaults, bytes) <= bytes);
        (settings.merge_workers.unwrap(), settings.memory.merge_plan_bytes / MIB)
    }

    #[test]
    fn merge_plans_grow_with_the_memory_and_stay_within_it() {
        let all_roles = settings("");
        for cores in [1, 2, 3, 8, 64, 192] {
            for quarters in 12..128 {
                let (_, plan) = merges(all_roles.clone(), cores, quarters * GIB / 4);
                assert!(quarters > 16 || plan == 128, "small frontends keep small plans");
                assert!(quarters < 40 || plan >= 900, "{cores} cores, {quarters}: {plan}");
            }
        }
        assert_eq!(merges(all_roles.clone(), 16, 16 * GIB), (4, 1_024));
        assert_eq!(merges(all_roles, 16, 32 * GIB), (10, 1_024));
        assert_eq!(merges(settings("--roles maintain"), 2, 4 * GIB), (1, 1_024));
        assert_eq!(merges(settings("--merge-workers 16"), 16, 16 * GIB), (16, 128));
        let mut function = settings("");
        function.fit_function(Some(10 * GIB));
        assert_eq!(function.memory.merge_plan_bytes, 128 * MIB);
    }

    #[test]
    fn explicit_budgets_are_kept_and_the_others_make_room() {
        let mut settings = settings("--memory-bytes 4GiB --cache-bytes 2GiB --fetch-memory-bytes 256MiB");
        settings.merge_workers = Some(3);
        settings.fit_server();
        assert_eq!((settings.fetch.cache_bytes, settings.fetch.fetch_memory_bytes), (2 * GIB, 256 * MIB));
        assert_eq!(settings.merge_workers, Some(3));
        assert_eq!(settings.append.append_memory_bytes, POOL_BYTES_MIN);
    }

    #[test]
    fn the_largest_body_fits_into_the_default_for_appends() {
        let mut settings = settings("");
        settings.fit_function(Some(MIB));
        assert_eq!(settings.append.append_memory_bytes, settings.append_memory_bytes_min());
    }
}
