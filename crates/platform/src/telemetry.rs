//! Telemetry: log lines on standard error and, with the feature `opentelemetry`, spans for a collector.
//!
//! | variable | meaning |
//! |---|---|
//! | `CARNAX_LOG` | log filter, for example `info,carnax_frontend=debug` |
//! | `CARNAX_LOG_JSON` | whether log lines are JSON |
//! | `OTEL_EXPORTER_OTLP_ENDPOINT` | endpoint of a collector that receives spans over gRPC; without it, no spans are
//! sent |
//!
//! Other OpenTelemetry variables (`OTEL_SERVICE_NAME`, `OTEL_TRACES_SAMPLER`, `OTEL_RESOURCE_ATTRIBUTES` etc.) have
//! their standard meaning.

#[cfg(feature = "opentelemetry")]
mod spans;

use std::io::IsTerminal;

use http::{HeaderMap, StatusCode};
use tracing::Span;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

const FILTER_VARIABLE: &str = "CARNAX_LOG";

/// Telemetry could not be started.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The log filter is invalid.
    #[error(
        "invalid {FILTER_VARIABLE}={value:?}, expected a filter such as info,carnax_frontend=debug: {reason}"
    )]
    Filter {
        /// The given value.
        value: String,
        /// The parse error.
        reason: String,
    },
    /// The span exporter could not be created.
    #[error("failed to create the span exporter for OTEL_EXPORTER_OTLP_ENDPOINT: {0}")]
    Spans(String),
    /// Telemetry was already started.
    #[error("logging already started: {0}")]
    Started(String),
}

/// Log settings.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct LogSettings {
    /// Write log lines as JSON, one object per line.
    #[arg(id = "log-json", long = "log-json", env = "CARNAX_LOG_JSON")]
    pub json: bool,
}

/// Keeps the span exporter running. Dropping it sends the remaining spans.
#[must_use = "dropping it stops the export of spans"]
#[derive(Debug)]
pub struct Telemetry {
    #[cfg(feature = "opentelemetry")]
    _spans: Option<spans::SpanExport>,
}

impl LogSettings {
    /// Starts logging without spans. `filter` is the default of `CARNAX_LOG`. A target that it turns off stays off
    /// unless the variable names it.
    ///
    /// # Errors
    /// See [`TelemetryError`].
    pub fn start(self, filter: &str) -> Result<(), TelemetryError> {
        started(tracing_subscriber::registry().with(self.layer(filter)?).try_init())
    }

    /// Starts logging, and the export of spans if a collector is configured. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// See [`TelemetryError`].
    pub fn start_with_spans(self, service: &'static str, filter: &str) -> Result<Telemetry, TelemetryError> {
        #[cfg(feature = "opentelemetry")]
        {
            let (layer, spans) = spans::start(service)?.unzip();
            started(tracing_subscriber::registry().with(layer).with(self.layer(filter)?).try_init())?;
            Ok(Telemetry { _spans: spans })
        }
        #[cfg(not(feature = "opentelemetry"))]
        {
            self.start(filter)?;
            if std::env::var_os("OTEL_EXPORTER_OTLP_ENDPOINT").is_some() {
                tracing::warn!(%service, "spans are not exported: build without feature opentelemetry");
            }
            Ok(Telemetry {})
        }
    }

    fn layer<S>(self, default: &str) -> Result<Box<dyn Layer<S> + Send + Sync>, TelemetryError>
    where
        S: tracing::Subscriber + for<'span> LookupSpan<'span>,
    {
        let lines = fmt::layer()
            .with_writer(std::io::stderr)
            .with_ansi(std::io::stderr().is_terminal() && !self.json);
        let filter = filter(std::env::var(FILTER_VARIABLE).ok(), default)?;
        Ok(if self.json {
            lines.json().with_filter(filter).boxed()
        } else {
            lines.fmt_fields(EscapedFields).with_filter(filter).boxed()
        })
    }
}

/// Fields contain text from clients, and logs are read in terminals.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&crate::terminal::escaped(text))
    }
}

fn filter(value: Option<String>, default: &str) -> Result<EnvFilter, TelemetryError> {
    let value = value.filter(|value| !value.is_empty()).unwrap_or_else(|| default.to_owned());
    // If two directives have the same target, the later one applies.
    let mut directives: Vec<&str> =
        default.split(',').filter(|directive| directive.ends_with("=off")).collect();
    directives.push(&value);
    EnvFilter::builder()
        .parse(directives.join(","))
        .map_err(|error| TelemetryError::Filter { reason: error.to_string(), value })
}

fn started(result: Result<(), impl std::fmt::Display>) -> Result<(), TelemetryError> {
    result.map_err(|error| TelemetryError::Started(error.to_string()))
}

/// Adds a span to the trace in the headers of a request, if there is one (W3C Trace Context, `traceparent`).
pub fn continue_trace(span: &Span, headers: &HeaderMap) {
    #[cfg(feature = "opentelemetry")]
    spans::continue_trace(span, headers);
    #[cfg(not(feature = "opentelemetry"))]
    let _ = (span, headers);
}

/// Sets the field `status` of the current span, whose request has ended. Only exported spans need it: no log line follows.
pub fn record_status(status: StatusCode) {
    if cfg!(feature = "opentelemetry") {
        Span::current().record("status", status.as_u16());
    }
}

/// Adds the current trace to the headers of a call.
pub(crate) fn inject_trace(headers: &mut HeaderMap) {
    #[cfg(feature = "opentelemetry")]
    spans::inject_trace(headers);
    #[cfg(not(feature = "opentelemetry"))]
    let _ = headers;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_filter_is_rejected_with_its_value() {
        assert_eq!(filter(None, "warn").unwrap().to_string(), "warn");
        assert_eq!(filter(Some(String::new()), "warn").unwrap().to_string(), "warn");
        assert_eq!(filter(Some("debug".to_owned()), "warn").unwrap().to_string(), "debug");
        let error = filter(Some("carnax=loud".to_owned()), "warn").unwrap_err().to_string();
        assert!(error.contains("carnax=loud"), "{error}");
    }

    #[test]
    fn a_target_that_is_off_by_default_stays_off_unless_it_is_named() {
        let filter = |value: &str| filter(Some(value.to_owned()), "info,noisy=off").unwrap().to_string();
        assert_eq!(filter(""), "noisy=off,info");
        assert_eq!(filter("debug"), "noisy=off,debug");
        assert_eq!(filter("info,noisy=warn"), "noisy=warn,info");
    }
}
