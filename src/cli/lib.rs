//! The command line, with one file or folder per noun. Commands use Kafka's protocol where it has
//! the request, so most work with Kafka, too. Schemas come from a registry, over HTTP.

mod acl;
mod arguments;
mod audit;
mod backup;
pub mod bench;
mod choice;
mod cluster;
mod completion;
mod config;
pub mod config_import;
mod connect;
mod consume;
mod doctor;
mod dump;
mod error;
mod files;
mod group;
mod health;
mod help;
mod link;
mod man;
mod moves;
mod outcome;
mod output;
mod partitions;
mod private;
mod produce;
mod quota;
#[cfg(test)]
mod reference;
mod runtime;
mod schema;
pub mod serve;
mod settings;
mod share;
mod startup;
mod tips;
mod topic;
mod transaction;
mod user;
mod version;
mod when;
mod whoami;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

pub use self::version::Source;

const AFTER_HELP: &str = "\
Commands connect to 127.0.0.1:9092, unless --bootstrap-server names another broker. Most of them also work with Kafka. --dry-run shows what a deletion or a move would do, and --output json prints for programs.

Examples:
  klamm serve    # a broker on 127.0.0.1:9092, data in ./klamm-data
  klamm topic create greetings
  echo hello | klamm produce greetings
  klamm consume greetings --from-beginning --exit-at-end";

/// A log broker for Kafka clients.
#[derive(Parser)]
#[command(name = "klamm", version, arg_required_else_help = true, max_term_width = 120, after_help = AFTER_HELP)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Serve(serve::ServeArgs),
    /// Create, show, change and delete topics
    Topic(topic::TopicArgs),
    /// Write records to a topic
    Produce(produce::ProduceArgs),
    /// Read records from topics
    Consume(consume::ConsumeArgs),
    /// List what went wrong for clients, and what helps
    Doctor(doctor::DoctorArgs),
    /// Register, show, check and delete schemas
    Schema(schema::SchemaArgs),
    /// Show groups, their lag and members, and reset their offsets
    Group(group::GroupArgs),
    /// List and skip the jobs of share groups, and send dead letters back
    Share(share::ShareArgs),
    /// Show transactions, and abort hanging ones
    Transaction(transaction::TransactionArgs),
    /// Show and change the configuration of topics, brokers and groups
    Config(config::ConfigArgs),
    /// Show and change who may do what
    Acl(acl::AclArgs),
    /// Show users, create them and set their passwords
    User(user::UserArgs),
    /// Log in with your company account
    Login(connect::sign_on::LoginArgs),
    /// Show the user and the groups of this login
    Whoami(whoami::WhoamiArgs),
    /// Show who logged in, changed something or was refused
    Audit(audit::AuditArgs),
    /// Show and set limits for users, client ids and addresses
    Quota(quota::QuotaArgs),
    /// Show the state of the cluster, and add, drain and remove nodes
    Cluster(cluster::ClusterArgs),
    /// Take, list and verify restore points, and restore a cluster
    Backup(backup::BackupArgs),
    /// Copy topics and groups from another cluster, with the same offsets
    Link(link::LinkArgs),
    /// Check that the node in this container serves clients
    Health(health::HealthArgs),
    /// Show or verify the files of a data directory, without a broker
    Dump(dump::DumpArgs),
    /// Measure one broker, or compare several
    Bench(bench::BenchArgs),
    /// Print a shell's completion script
    Completion(completion::CompletionArgs),
    /// Write the manual pages to a directory
    Man(man::ManArgs),
    /// Print the version of klamm
    Version(version::VersionArgs),
}

fn command() -> clap::Command {
    help::with_groups(Cli::command())
}

fn parse(words: Vec<OsString>) -> Result<Cli, clap::Error> {
    let klamm = command();
    let words = arguments::with_kafkas_options(&klamm, words);
    klamm
        .try_get_matches_from(words)
        .and_then(|matches| {
            tips::remember_command(&matches);
            Cli::from_arg_matches(&matches)
        })
        .map_err(arguments::without_misleading_tips)
}

/// Runs a command line, whose first word is the name of the program. Errors go to stderr, one line each.
pub fn run(words: Vec<OsString>, source: Source) -> ExitCode {
    let cli = parse(words).unwrap_or_else(|error| error.exit());
    let outcome = match cli.command {
        Command::Serve(args) => return serve::run(args),
        Command::Topic(args) => topic::run(args),
        Command::Produce(args) => produce::run(args),
        Command::Consume(args) => consume::run(args),
        Command::Doctor(args) => doctor::run(args),
        Command::Schema(args) => schema::run(args),
        Command::Group(args) => group::run(args),
        Command::Share(args) => share::run(args),
        Command::Transaction(args) => transaction::run(args),
        Command::Config(args) => config::run(args),
        Command::Acl(args) => acl::run(args),
        Command::User(args) => user::run(args),
        Command::Login(args) => connect::sign_on::run(args),
        Command::Whoami(args) => whoami::run(args),
        Command::Audit(args) => audit::run(args),
        Command::Quota(args) => quota::run(args),
        Command::Cluster(args) => cluster::run(args),
        Command::Backup(args) => backup::run(args),
        Command::Link(args) => link::run(args),
        Command::Health(args) => health::run(args),
        Command::Dump(args) => dump::run(args),
        Command::Bench(args) => bench::run(args).map_err(error::CliError::from),
        Command::Completion(args) => completion::run(args, command()),
        Command::Man(args) => man::run(args, command()),
        Command::Version(args) => version::run(args, source),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !error.is_broken_pipe() {
                output::report(&error);
            }
            error.exit_code()
        }
    }
}
