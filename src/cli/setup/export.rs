//! `klamm export`.

use clap::{Args, ValueEnum};

use crate::connect::{Connect, RegistryOptions};
use crate::error::{CliError, Result};
use crate::output::{note, print};
use crate::runtime;
use klamm_base::visible::escaped;
use klamm_client::setup::{Section, export};

#[derive(Args)]
#[command(
    after_help = "The output is a file for 'klamm apply'. It has no internal topics, users or secrets. If this user cannot read a part, the file says so in its first lines, and the exit code is 3.

Examples:
  klamm export > cluster.toml
  klamm export --only acls,quotas > access.toml"
)]
pub struct ExportArgs {
    /// Export only these parts [default: all]
    #[arg(long, value_enum, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<PartName>,
    #[command(flatten)]
    registry: RegistryOptions,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum PartName {
    Topics,
    Groups,
    Acls,
    Quotas,
    Schemas,
}

pub fn run(args: ExportArgs) -> Result {
    let chosen = PartName::value_variants()
        .iter()
        .filter(|it| args.only.is_empty() || args.only.contains(it));
    let sections = Vec::from_iter(chosen.map(|part| match part {
        PartName::Topics => Section::Topics,
        PartName::Groups => Section::Groups,
        PartName::Acls => Section::Acls,
        PartName::Quotas => Section::Quotas,
        PartName::Schemas => Section::Schemas,
    }));
    let (client, registry) = (
        args.connect.client(),
        args.connect.registry(&args.registry)?,
    );
    runtime::run(async {
        let exported = export(&client, &registry, &sections).await?;
        print(&exported.text)?;
        exported.notes.iter().for_each(note);
        exported
            .gaps
            .iter()
            .for_each(|gap| note(format!("warning: {}", escaped(gap))));
        if exported.gaps.is_empty() {
            Ok(())
        } else {
            Err(CliError::Incomplete("the export"))
        }
    })
}
