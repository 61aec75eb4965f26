//! Formats log lines for people or as JSON.

use std::fmt::{self, Write};
use std::str::FromStr;
use std::sync::Arc;

use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer, debug_fn};
use tracing_subscriber::fmt::{FmtContext, MakeWriter};
use tracing_subscriber::registry::LookupSpan;

use super::limit::Limiter;
use super::names;
use crate::visible;

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Time, level, module, message and fields.
    #[default]
    Human,
    /// One JSON object a line, with `timestamp`, `level`, `target`, `message` and the fields.
    Json,
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "human" => Ok(LogFormat::Human),
            "json" => Ok(LogFormat::Json),
            _ => Err(format!("unknown log format {name:?}; use human or json")),
        }
    }
}

pub(super) fn layer<S, W>(
    format: LogFormat,
    colours: bool,
    limiter: Arc<Limiter>,
    writer: W,
) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let layer = tracing_subscriber::fmt::layer()
        .with_writer(writer)
        .with_ansi(colours);
    match format {
        LogFormat::Human => {
            let fields = debug_fn(|writer, field, value| match field.name() {
                "message" => write!(Escaping(writer), "{value:?}"),
                name => {
                    write!(writer, "{name}=")?;
                    write!(Escaping(writer), "{value:?}")
                }
            });
            Box::new(
                layer
                    .fmt_fields(fields.delimited(" "))
                    .map_event_format(|inner| Finishing {
                        inner: inner.with_ansi(colours),
                        format,
                        limiter,
                    }),
            )
        }
        LogFormat::Json => {
            let layer = layer
                .json()
                .flatten_event(true)
                .with_target(false)
                .with_current_span(false)
                .with_span_list(false);
            Box::new(layer.map_event_format(|inner| Finishing {
                inner,
                format,
                limiter,
            }))
        }
    }
}

/// Names the logger, adds the number of similar lines that were suppressed before this one, and
/// escapes what the JSON formatter leaves as it is.
struct Finishing<F> {
    inner: F,
    format: LogFormat,
    limiter: Arc<Limiter>,
}

impl<S, N, F> FormatEvent<S, N> for Finishing<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        ctx: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let left_out = self.limiter.take_left_out(event.metadata().callsite());
        let module = event.metadata().target();
        let target = names::target(module);
        let mut line = String::new();
        self.inner
            .format_event(ctx, Writer::new(&mut line), event)?;
        let line = line.trim_end();
        let line = match self.format {
            // Only the time and the level come before the module.
            LogFormat::Human if left_out == 0 => line.replacen(module, &target, 1),
            LogFormat::Human => {
                format!("{} left_out={left_out}", line.replacen(module, &target, 1))
            }
            LogFormat::Json => {
                let mut object = visible::json(line.strip_suffix('}').unwrap_or(line)).to_string();
                write!(object, ",\"target\":{}", serde_json::Value::from(target))?;
                if left_out > 0 {
                    write!(object, ",\"left_out\":{left_out}")?;
                }
                object + "}"
            }
        };
        writeln!(writer, "{line}")
    }
}

/// Writes control characters as escapes such as `\n` and `\u{1b}`.
struct Escaping<'a, 'w>(&'a mut Writer<'w>);

impl Write for Escaping<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write_str(&visible::escaped(text))
    }
}
