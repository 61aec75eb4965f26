//! `klamm schema register`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::file::FileOptions;
use super::lookup;
use crate::error::Result;
use crate::output::{Format, lines};
use klamm_client::registry::Registry;

#[derive(Args)]
#[command(
    after_help = "A schema that the subject already has changes nothing. The files that a .proto file imports are registered first, each in a subject with the name of its path.

Examples:
  klamm schema register orders-value order.avsc
  klamm schema register orders-value shop/order.proto --proto-path .
  klamm schema register orders-value order.avsc --reference shop.Address=address@2
  echo '\"string\"' | klamm schema register orders-key -"
)]
pub struct Register {
    /// Subject, such as orders-value; it is created if it does not exist
    #[arg(value_name = "SUBJECT", value_parser = lookup::subject)]
    subject: String,
    /// File with the schema; - is the standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    options: FileOptions,
}

impl Register {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let (subject, options) = (&self.subject, &self.options);
        let file = options.load(registry, subject, &self.file, true).await?;
        let entry = file.register(registry, subject, options.normalize).await?;
        let answer = json!({
            "subject": subject,
            "version": entry.version,
            "id": entry.id,
            "created": entry.is_new,
        });
        format.print(&answer, || lines(&[entry.sentence(&file.name, subject)]))
    }
}
