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
mod filter;
mod group;
mod health;
mod help;
mod link;
mod man;
mod moves;
mod outcome;
mod output;
mod partitioner;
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
mod setup;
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

use clap::{ArgMatches, Args, Command, FromArgMatches};

use self::error::CliError;
pub use self::version::Source;

const AFTER_HELP: &str = "\
Commands connect to 127.0.0.1:9092, unless --bootstrap-server specifies another broker. Most of them also work with Kafka. --dry-run shows what a deletion or a reassignment would do. --output json prints JSON for scripts.

Examples:
  klamm serve    # a broker on 127.0.0.1:9092, data in ./klamm-data
  klamm topic create greetings
  echo hello | klamm produce greetings
  klamm consume greetings --from-beginning --exit-at-end";

/// A word after `klamm`.
struct Noun {
    name: &'static str,
    about: &'static str,
    add_arguments: fn(Command) -> Command,
}

macro_rules! nouns {
    ($( $name:ident: $about:literal, $arguments:ty => $run:expr; )*) => {
        const NOUNS: &[Noun] = &[$( Noun {
            name: stringify!($name),
            about: $about,
            add_arguments: <$arguments>::augment_args,
        } ),*];

        fn run_noun(name: &str, matches: &ArgMatches, source: Source) -> Result<ExitCode, clap::Error> {
            match name {
                $( stringify!($name) => {
                    let run: fn($arguments, Source) -> ExitCode = $run;
                    Ok(run(<$arguments>::from_arg_matches(matches)?, source))
                } )*
                _ => unreachable!("only nouns are commands"),
            }
        }
    };
}

nouns! {
    serve: "Run a broker",
        serve::ServeArgs => |args, _| serve::run(args);
    topic: "Create, show, change and delete topics",
        topic::TopicArgs => |args, _| ended(topic::run(args));
    produce: "Write records to a topic",
        produce::ProduceArgs => |args, _| ended(produce::run(args));
    consume: "Read records from topics",
        consume::ConsumeArgs => |args, _| ended(consume::run(args));
    doctor: "Diagnose client problems",
        doctor::DoctorArgs => |args, _| ended(doctor::run(args));
    schema: "Register, show, check and delete schemas",
        schema::SchemaArgs => |args, _| ended(schema::run(args));
    group: "Show groups, their lag and members, and reset their offsets",
        group::GroupArgs => |args, _| ended(group::run(args));
    share: "List and skip the jobs of share groups, and redrive dead letters",
        share::ShareArgs => |args, _| ended(share::run(args));
    transaction: "Show transactions, and abort hanging ones",
        transaction::TransactionArgs => |args, _| ended(transaction::run(args));
    config: "Show and change the configuration of topics, brokers and groups",
        config::ConfigArgs => |args, _| ended(config::run(args));
    apply: "Apply the topics, configs, ACLs, quotas and schemas that files declare",
        setup::apply::ApplyArgs => |args, _| ended(setup::apply::run(args));
    export: "Print topics, configs, ACLs, quotas and schemas as a file for apply",
        setup::export::ExportArgs => |args, _| ended(setup::export::run(args));
    acl: "Show and change ACLs",
        acl::AclArgs => |args, _| ended(acl::run(args));
    user: "Show users, create them and set their passwords",
        user::UserArgs => |args, _| ended(user::run(args));
    login: "Log in with single sign-on",
        connect::sign_on::LoginArgs => |args, _| ended(connect::sign_on::run(args));
    logout: "End the login of a profile, also at the identity provider",
        connect::sign_on::LogoutArgs => |args, _| ended(connect::sign_on::log_out(args));
    whoami: "Show the authenticated user and its groups",
        whoami::WhoamiArgs => |args, _| ended(whoami::run(args));
    audit: "Show the audit log: authentications, changes and denied requests",
        audit::AuditArgs => |args, _| ended(audit::run(args));
    quota: "Show and set quotas for users, client ids and IP addresses",
        quota::QuotaArgs => |args, _| ended(quota::run(args));
    cluster: "Show the state of the cluster, and add, drain and remove nodes",
        cluster::ClusterArgs => |args, _| ended(cluster::run(args));
    backup: "Take, list and verify restore points, and restore a cluster",
        backup::BackupArgs => |args, _| ended(backup::run(args));
    link: "Copy topics and groups from another cluster, with the same offsets",
        link::LinkArgs => |args, _| ended(link::run(args));
    health: "Check that the node in this container serves clients",
        health::HealthArgs => |args, _| ended(health::run(args));
    dump: "Show or verify the files of a data directory, without a broker",
        dump::DumpArgs => |args, _| ended(dump::run(args));
    bench: "Measure one broker, or compare several",
        bench::BenchArgs => |args, _| ended(bench::run(args).map_err(CliError::from));
    completion: "Print a shell's completion script",
        completion::CompletionArgs => |args, _| ended(completion::run(args, command()));
    man: "Write the manual pages to a directory",
        man::ManArgs => |args, _| ended(man::run(args, command()));
    version: "Print the version of klamm",
        version::VersionArgs => |args, source| ended(version::run(args, source));
}

/// All commands.
fn command() -> Command {
    help::grouped(with_nouns(NOUNS))
}

fn with_nouns(nouns: &[Noun]) -> Command {
    let subcommands = nouns.iter().map(|noun| {
        let command = (noun.add_arguments)(Command::new(noun.name));
        help::grouped(command.about(noun.about).long_about(None))
    });
    Command::new("klamm")
        .version(env!("CARGO_PKG_VERSION"))
        .about("A log broker for Kafka clients")
        .after_help(AFTER_HELP)
        .max_term_width(120)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands(subcommands)
}

fn parse(words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    // Declaring all commands takes longer than running most of them.
    let klamm = match NOUNS
        .iter()
        .find(|noun| words.get(1).is_some_and(|word| word == noun.name))
    {
        Some(noun) => with_nouns(std::slice::from_ref(noun)),
        None => command(),
    };
    let words = arguments::with_kafkas_options(&klamm, words);
    klamm.try_get_matches_from(words)
}

/// Runs a command line, whose first word is the name of the program. Errors go to stderr, one line each.
pub fn run(words: Vec<OsString>, source: Source) -> ExitCode {
    let ran = parse(words).and_then(|matches| {
        tips::remember_command(&matches);
        let (name, arguments) = matches.subcommand().expect("a command is required");
        run_noun(name, arguments, source)
    });
    ran.unwrap_or_else(|error| arguments::without_misleading_tips(error).exit())
}

fn ended(outcome: Result<(), CliError>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !error.is_broken_pipe() && !matches!(error, CliError::Differs) {
                output::report(&error);
            }
            error.exit_code()
        }
    }
}
