//! The options that decode records, and the result of decoding.

use std::io::{self, IsTerminal};

use clap::Args;

use crate::connect::{Connect, RegistryOptions};
use crate::error::{CliError, Result};
use crate::filter::FilterOptions;
use crate::output::note;
use crate::schema::lookup::PartName;
use klamm_client::records::decoder::Decoder;
use klamm_client::records::writer::RecordWriter;
use klamm_client::search::Selection;

#[derive(Args)]
#[command(next_help_heading = "Schemas")]
pub struct Decoding {
    /// Show and search Avro, Protobuf and JSON Schema records as JSON [default: key,value]
    #[arg(long, value_enum, value_name = "PARTS", value_delimiter = ',', num_args = 0..=1, require_equals = true, default_missing_values = ["key", "value"])]
    decode: Vec<PartName>,
    /// Look the schemas up in this context of the registry
    #[arg(long, value_name = "NAME", requires = "decode")]
    schema_context: Option<String>,
    #[command(flatten)]
    registry: RegistryOptions,
}

impl Decoding {
    pub fn selection(
        &self,
        filter: &FilterOptions,
        connect: &Connect,
    ) -> Result<Option<Selection>> {
        let mut selection =
            filter.selection(connect, &self.registry, self.schema_context.as_deref())?;
        // A user who may read a topic, but not its schemas, can still search its bytes.
        selection
            .iter_mut()
            .for_each(|it| it.tolerates_failures = self.decode.is_empty());
        Ok(selection)
    }

    pub fn set_up(&self, writer: &mut RecordWriter, connect: &Connect) -> Result {
        if !self.decode.is_empty() {
            let registry = connect.registry(&self.registry)?;
            let parts = self.decode.iter().map(|it| it.part()).collect();
            let context = self.schema_context.as_deref();
            writer.decoder = Some(Decoder::new(registry, parts, context, note));
        } else if io::stdout().is_terminal() {
            writer.on_schema =
                Some(|| note("These records seem to have a schema; --decode shows them as JSON."));
        }
        Ok(())
    }
}

/// Fails if a record could not be decoded.
pub fn outcome(writer: &RecordWriter) -> Result {
    match &writer.decoder {
        Some(decoder) if decoder.failures > 0 => Err(CliError::Partly {
            failed: decoder.failures,
            all: decoder.attempts,
            what: "attempts to decode a record",
        }),
        _ => Ok(()),
    }
}
