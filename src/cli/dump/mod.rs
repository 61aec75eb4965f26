//! `klamm dump`: prints or verifies the files of a data directory, klamm's or Kafka's, without a
//! broker.

mod consumer_group_records;
mod journal;
mod kind;
mod log;
mod offsets_records;
mod quorum;
mod share_records;
mod sink;
mod small;
mod transaction_records;
mod verify;

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use self::kind::{Kind, Records};
use self::log::Depth;
use self::sink::Sink;
use super::error::{CliError, Result};
use super::output::Format;
use klamm_storage::names::SET_ASIDE;

#[derive(Args)]
#[command(
    after_help = "The name of a file determines its format: *.log, *.index, *.timeindex, *.txnindex, *.snapshot, *.checkpoint, leader-epoch-checkpoint, the offset checkpoints, partition.metadata, meta.properties, journal, events.jsonl, and klamm's metadata (metadata/*.log, *.snapshot, voter, committed). With --output json, each batch or entry is one JSON object on one line.

Examples:
  klamm dump klamm-data/orders-0/00000000000000000000.log
  klamm dump klamm-data/orders-0/*.log --print-data-log
  klamm dump klamm-data/__consumer_offsets-3/*.log --print-data-log --output json
  klamm dump klamm-data/__transaction_state-7/*.log --print-data-log
  klamm dump klamm-data/orders-0/00000000000000000000.index
  klamm dump klamm-data/set-aside/*/orders-0 --print-data-log
  klamm dump klamm-data/metadata/*.log
  klamm dump --verify klamm-data
  klamm dump --verify klamm-data/orders-0 --deep"
)]
pub struct DumpArgs {
    /// Files or quarantined records to print, or directories to verify
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Verify directories: check every checksum, and every index against its log
    #[arg(long)]
    verify: bool,
    /// Print or check records too
    #[arg(long, alias = "deep-iteration")]
    deep: bool,
    /// Print keys and values too
    #[arg(long, conflicts_with = "verify")]
    print_data_log: bool,
    /// Format of the records [default: by the directory's name]
    #[arg(long, value_enum, value_name = "WHAT", conflicts_with = "verify")]
    decoder: Option<Decoder>,
    #[command(flatten)]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Decoder {
    /// Text or bytes
    Plain,
    /// Records of __consumer_offsets
    Offsets,
    /// Records of __transaction_state
    Transactions,
    /// Records of __share_group_state
    ShareGroupState,
    /// Records of Kafka's metadata log, by type
    ClusterMetadata,
}

pub fn run(args: DumpArgs) -> Result {
    if args.verify {
        if let Some(file) = args.paths.iter().find(|path| path.is_file()) {
            let dir = file
                .parent()
                .filter(|dir| !dir.as_os_str().is_empty())
                .unwrap_or(Path::new("."));
            let message = format!(
                "{} is a file; --verify checks whole directories",
                file.display()
            );
            return Err(CliError::failed_with_tip(
                message,
                format!(
                    "specify its directory: klamm dump --verify {}",
                    dir.display()
                ),
            ));
        }
        return verify::verify(&args.paths, args.deep, args.format);
    }
    let mut sink = Sink::new(args.format);
    let mut paths = Vec::new();
    for path in &args.paths {
        paths.extend(files_of(path)?);
    }
    let many = paths.len() > 1;
    for path in &paths {
        if many {
            sink.heading(|| format!("Dumping {}", path.display()))?;
        }
        args.dump(path, &mut sink)?;
    }
    sink.flush()
}

/// The files of a directory with set-aside records, in offset order; otherwise the path itself.
fn files_of(path: &Path) -> Result<Vec<PathBuf>> {
    let is_set_aside = |path: PathBuf| {
        let root = path.ancestors().nth(2);
        path.is_dir() && root.is_some_and(|root| root.ends_with(SET_ASIDE))
    };
    if !path.canonicalize().is_ok_and(is_set_aside) {
        return Ok(vec![path.to_owned()]);
    }
    let entries = std::fs::read_dir(path).map_err(CliError::file("list", path))?;
    let files: std::io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut files = files.map_err(CliError::file("list", path))?;
    files.retain(|file| !file.ends_with(".DS_Store"));
    files.sort();
    Ok(files)
}

impl DumpArgs {
    fn dump(&self, path: &Path, sink: &mut Sink) -> Result {
        // Some parsers accept a missing file as an empty one, because a broker does.
        if std::fs::metadata(path)
            .map_err(CliError::file("open", path))?
            .is_dir()
        {
            let message = format!("{} is a directory", path.display());
            return Err(CliError::failed_with_tip(
                message,
                "specify files in it, or check all of it with --verify",
            ));
        }
        let Some(kind) = kind::of(path) else {
            let message = format!("{} is not a known file of a data directory", path.display());
            return Err(CliError::failed_with_tip(
                message,
                "'klamm dump --help' lists the files that it can print",
            ));
        };
        match kind {
            Kind::Log {
                base_offset,
                records,
            } => {
                let meaning = match self.decoder {
                    None => records,
                    Some(Decoder::Plain) => Records::Plain,
                    Some(Decoder::Offsets) => Records::Offsets,
                    Some(Decoder::Transactions) => Records::Transactions,
                    Some(Decoder::ShareGroupState) => Records::ShareState,
                    Some(Decoder::ClusterMetadata) => Records::KafkaMetadata,
                };
                let depth = Depth {
                    records: self.deep || self.print_data_log,
                    data: self.print_data_log,
                    meaning,
                };
                log::dump(path, base_offset, depth, sink)
            }
            Kind::OffsetIndex { base_offset } => small::offset_index(path, base_offset, sink),
            Kind::TimeIndex { base_offset } => small::time_index(path, base_offset, sink),
            Kind::TransactionIndex { base_offset } => {
                small::transaction_index(path, base_offset, sink)
            }
            Kind::ProducerSnapshot => small::producer_snapshot(path, sink),
            Kind::LeaderEpochs => small::leader_epochs(path, sink),
            Kind::OffsetCheckpoint => small::offset_checkpoint(path, sink),
            Kind::PartitionMetadata => small::partition_metadata(path, sink),
            Kind::Events => small::events(path, sink),
            Kind::Mark => small::mark(path, sink),
            Kind::MetaProperties => small::meta_properties(path, sink),
            Kind::Journal => journal::dump(path, sink),
            Kind::QuorumLog { first_index } => quorum::log(path, first_index, sink),
            Kind::QuorumSnapshot => quorum::snapshot(path, sink),
            Kind::QuorumState => quorum::state(path, sink),
        }
    }
}
