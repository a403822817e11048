//! Declares the metrics of a server: see [`metrics!`](crate::metrics!).

pub use prometheus::Registry;
use prometheus::core::Collector;
use prometheus::{Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};

/// Declares structures of metrics. A field is `name: Type(arguments);`, where the type implements [`Register`] for the
/// arguments, and its documentation is the help text. Each structure implements [`Register`] without arguments.
#[macro_export]
macro_rules! metrics {
    ($($(#[$meta:meta])* $visibility:vis struct $name:ident {
        $($(#[doc = $help:literal])* $field:ident: $type:ident($($argument:expr),*);)*
    })*) => {$(
        $(#[$meta])*
        #[derive(Debug, Clone)]
        $visibility struct $name {
            $($visibility $field: $type,)*
        }

        impl $crate::metrics::Register<()> for $name {
            fn register(registry: &$crate::metrics::Registry, _: &str, (): ()) -> Self {
                Self {
                    $($field: $crate::metrics::Register::register(registry, concat!($($help),*).trim(), ($($argument,)*)),)*
                }
            }
        }
    )*};
}

/// A metric, or a group of them, that is created from a tuple of arguments: the name, then labels or buckets.
pub trait Register<Arguments> {
    /// Creates and registers it.
    ///
    /// # Panics
    /// If a name is invalid or already registered.
    fn register(registry: &Registry, help: &str, arguments: Arguments) -> Self;
}

/// Lets a group keep its registry.
impl Register<()> for Registry {
    fn register(registry: &Registry, _: &str, (): ()) -> Self {
        registry.clone()
    }
}

impl Register<(&str,)> for IntCounter {
    fn register(registry: &Registry, help: &str, (name,): (&str,)) -> Self {
        add(registry, Self::new(name, help))
    }
}

impl Register<(&str,)> for IntGauge {
    fn register(registry: &Registry, help: &str, (name,): (&str,)) -> Self {
        add(registry, Self::new(name, help))
    }
}

impl<const N: usize> Register<(&str, [&str; N])> for IntCounterVec {
    fn register(registry: &Registry, help: &str, (name, labels): (&str, [&str; N])) -> Self {
        add(registry, Self::new(Opts::new(name, help), &labels))
    }
}

impl<const N: usize> Register<(&str, [&str; N])> for IntGaugeVec {
    fn register(registry: &Registry, help: &str, (name, labels): (&str, [&str; N])) -> Self {
        add(registry, Self::new(Opts::new(name, help), &labels))
    }
}

impl Register<(&str, Vec<f64>)> for Histogram {
    fn register(registry: &Registry, help: &str, (name, buckets): (&str, Vec<f64>)) -> Self {
        add(registry, Self::with_opts(HistogramOpts::new(name, help).buckets(buckets)))
    }
}

fn add<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    let metric = metric.expect("names and buckets are valid constants");
    registry.register(Box::new(metric.clone())).expect("each metric is registered once");
    metric
}

#[cfg(test)]
mod tests {
    use prometheus::TextEncoder;

    use super::*;

    metrics! {
        struct Outer {
            inner: Inner();
        }

        struct Inner {
            /// Requests,
            /// by code
            requests: IntCounterVec("requests_total", ["code"]);
        }
    }

    #[test]
    fn nested_metrics_are_registered_with_their_documentation() {
        let registry = Registry::new();
        Outer::register(&registry, "", ()).inner.requests.with_label_values(&["ok"]).inc();
        let expected = "# HELP requests_total Requests, by code\n# TYPE requests_total counter\nrequests_total{code=\"ok\"} 1\n";
        assert_eq!(TextEncoder::new().encode_to_string(&registry.gather()).unwrap(), expected);
    }
}
