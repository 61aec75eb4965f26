//! `klamm serve`: runs a node until it is stopped.

mod configuration;
mod copy;
mod first_users;
mod greeting;
mod join;
mod mounts;
mod secure;
mod signals;
mod temporary;

use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use self::configuration::Configuration;
use self::copy::Copy;
use self::greeting::{greet, listening, say};
use self::join::{Join, JoinParser};
use self::secure::{ADMINISTRATOR, Prepared, Security};
use self::signals::Signals;
use self::temporary::TemporaryData;
use super::backup::restore::Choice;
use super::error::CliError;
use super::output::{self, note};
use super::startup::kafka_variables::SWITCH;
use super::{files, private};
use crate::setup::{self, at_start::Applying};
use futures_util::future::OptionFuture;
use klamm_base::config::def::audit::AUDIT_ENABLE;
use klamm_base::config::listeners::Listener;
use klamm_base::config::protection::Protection;
use klamm_base::config::{BrokerConfig, render};
use klamm_base::disk::RealDisk;
use klamm_base::logging::{Levels, LogFormat, Logging};
use klamm_base::metadata::MetadataRecord;
use klamm_base::supervisor;
use klamm_base::tasks::workers;
use klamm_base::visible::escaped;
use klamm_broker::cluster_view::first_topics::FirstTopic;
use klamm_client::setup::Setup;
use klamm_node::{Failure, Launch, Machine, Node, StartError, last_start};

/// Longest time for a starting node to close its logs after a signal. Docker waits 10 s.
const GIVING_UP: Duration = Duration::from_secs(8);

const EXAMPLES: &str = "Examples:
  klamm serve                                     # on localhost:9092, data in ./klamm-data
  klamm serve --listen 0.0.0.0:9092 --data /var/lib/klamm
  klamm serve --topic orders:3 --topic payments   # creates missing topics
  klamm serve --secure                            # with TLS, passwords and access control
  klamm serve --temporary --listen 127.0.0.1:0    # for one test; prints its address
  klamm serve --temporary --from-bucket s3://bucket/klamm --at '2h ago'
  klamm serve --join 127.0.0.1:9092 --listen 127.0.0.1:9093 --data two
  klamm serve --config klamm.toml --set num.partitions=6
  klamm serve --config klamm.toml --check         # show all values and their sources

Set configs in the file, as environment variables (log.retention.hours is
KLAMM_LOG_RETENTION_HOURS) or with --set. Later sources in this list override earlier ones;
--listen, --data, --join and --secret-file override all. 'klamm config keys' lists all configs.";

#[derive(Args)]
#[command(after_help = EXAMPLES)]
pub struct ServeArgs {
    /// Configuration file in TOML. config/klamm.toml in the source shows every config
    #[arg(long, value_name = "FILE", value_parser = files::path(), env = "KLAMM_CONFIG")]
    config: Option<PathBuf>,
    /// Address to listen on; 0.0.0.0 is every interface. Sets `listeners`, and keeps its
    /// protocol if all configured listeners are secured
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    listen: Option<String>,
    /// Data directory. Sets `log.dirs`
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
    /// Create this topic if it is missing, before the node is ready; can be repeated. An existing topic is not
    /// changed. A cleanup policy can follow the replication factor, as in users:3:1:compact
    #[arg(
        long,
        value_name = "NAME[:PARTITIONS[:REPLICAS]]",
        conflicts_with = "from_bucket"
    )]
    topic: Vec<FirstTopic>,
    /// Apply this file or directory like 'klamm apply', before the node is ready; can be repeated. Changes that
    /// would delete records or move keys to other partitions are not applied
    #[arg(long, value_name = "PATH", value_parser = files::path(), env = "KLAMM_APPLY", conflicts_with = "from_bucket")]
    apply: Vec<PathBuf>,
    /// Join the cluster of another node. A data directory with data must belong to that cluster. Sets
    /// `controller.quorum.bootstrap.servers`. Other users of the machine can see a secret here;
    /// prefer --secret-file or the variable KLAMM_CLUSTER_SECRET
    #[arg(long, value_name = "HOST:PORT[/SECRET]", value_parser = JoinParser)]
    join: Option<Join>,
    /// File with the cluster secret, which nodes on other machines and secured nodes need to join.
    /// Sets `cluster.secret`; a second line sets `cluster.previous.secret`
    #[arg(long, value_name = "FILE", value_parser = files::path(), env = "KLAMM_SECRET_FILE")]
    secret_file: Option<PathBuf>,
    /// Create a secured cluster, or join one: all connections use TLS, clients must authenticate, and ACLs apply.
    /// The first start creates certificates, the user admin with a random password, and files for clients in
    /// DATA/security. Later starts need no option
    #[arg(long, env = "KLAMM_SECURE", value_parser = BoolishValueParser::new())]
    secure: bool,
    /// Run a temporary node for a test. The node prints only its address, when it is ready, and deletes all data
    /// when it stops. Groups start without a delay. If you specify a data directory, it must not exist yet
    #[arg(long)]
    temporary: bool,
    /// With --temporary: serve a copy of the cluster whose backup is at this URL. The copy never writes to the
    /// bucket, and takes only `rsm.config.*` from the configuration file and the environment
    #[arg(
        long,
        value_name = "URL",
        requires = "temporary",
        conflicts_with = "add_scram"
    )]
    from_bucket: Option<String>,
    /// User of a new cluster, in the form of `kafka-storage format`; can be repeated. Without a
    /// mechanism, the user gets SCRAM-SHA-256 and SCRAM-SHA-512
    #[arg(
        long,
        value_name = "SCRAM-SHA-256=[name=alice,password=secret]",
        env = "KLAMM_ADD_SCRAM",
        hide_env_values = true
    )]
    add_scram: Vec<String>,
    /// Set a config; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Apply the KAFKA_* variables of Kafka's container images, or ignore them [default: apply them to a node
    /// that was created with them, or that is new and has no configuration file]
    #[arg(long, value_name = "BOOL", env = SWITCH, value_parser = BoolishValueParser::new())]
    kafka_variables: Option<bool>,
    /// Check the configuration, print every value with its source, and exit
    #[arg(long)]
    check: bool,
    /// Level of the log on stderr: error, warn, info, debug, trace, or by module as in
    /// `info,klamm.storage=debug`
    #[arg(long, value_name = "LEVELS", env = "KLAMM_LOG", default_value = "info")]
    log_level: Levels,
    /// Log format: human, or json with one object per line
    #[arg(
        long,
        value_name = "FORMAT",
        env = "KLAMM_LOG_FORMAT",
        default_value = "human"
    )]
    log_format: LogFormat,
    #[command(flatten, next_help_heading = "With --from-bucket")]
    choice: Choice,
}

/// An address to listen on.
fn address(text: &str) -> Result<String, String> {
    match Listener::parse(&format!("PLAINTEXT://{text}")) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err(
            "expected HOST:PORT, such as 127.0.0.1:9092, or 0.0.0.0:9092 for every interface"
                .into(),
        ),
    }
}

pub fn run(mut args: ServeArgs) -> ExitCode {
    let wrong = |problem: String| {
        note(problem);
        ExitCode::from(2)
    };
    let mut configuration = match configuration::read(&args) {
        Ok(configuration) => configuration,
        Err(problem) => return wrong(problem),
    };
    let first_users: Result<Vec<_>, String> = args
        .add_scram
        .iter()
        .map(|user| first_users::records(user))
        .collect();
    let first_users = match first_users {
        Ok(records) => records.concat(),
        Err(problem) => return wrong(format!("error: {problem}")),
    };
    let setup = match (!args.apply.is_empty())
        .then(|| setup::files::read(&args.apply))
        .transpose()
    {
        Ok(setup) => setup,
        Err(error) => {
            output::report(&error);
            return ExitCode::from(2);
        }
    };
    let mut warnings = configuration.warnings.clone();
    warnings.extend(setup.iter().flat_map(|it| it.warnings.clone()));
    if args.check {
        for warning in warnings {
            note(format!("warning: {}", escaped(&warning)));
        }
        for (key, value, why) in configuration.settings.without_effect() {
            note(format!("warning: {key}={value} has no effect: {why}"));
        }
        say(&render::effective_toml(&configuration.settings));
        let more_open = last_start::check(&RealDisk, configuration.settings.clone()).err();
        let more_open = more_open.map(|error| format!("error: {error}"));
        let problem = more_open.or_else(|| configuration::unusable_certificate(&configuration));
        return match problem.or_else(|| configuration::other_cluster(&configuration)) {
            Some(problem) => wrong(problem),
            None => ExitCode::SUCCESS,
        };
    }
    let mut password = args
        .add_scram
        .iter()
        .find_map(|user| first_users::password_of(user, ADMINISTRATOR));
    let logging = match start_logging(&args) {
        Ok(logging) => logging,
        Err(problem) => return wrong(format!("error: {problem}")),
    };
    for warning in warnings {
        warn!("{warning}");
    }
    // It is dropped after the runtime, when nothing writes any more.
    let _temporary;
    let runtime = match workers::runtime_for(workers::processors())
        .thread_name("worker")
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            note(format!("error: cannot start the runtime: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let mut config = BrokerConfig::of(&configuration.settings);
    let copy = args
        .from_bucket
        .as_ref()
        .map(|url| runtime.block_on(Copy::plan(url, &args.choice, &config)));
    let mut copy = match copy.transpose() {
        Ok(copy) => copy,
        Err(error) => return failed(&error),
    };
    if let Some(copy) = &mut copy {
        if let Some(rights) = copy.rights() {
            args.secure |= !Protection::of(&configuration.settings).is_secured();
            // Later values win.
            args.set.splice(..0, rights);
        }
        // Its audit log would be deleted with it, so it need not have that of its original.
        args.set
            .push(format!("{AUDIT_ENABLE}={}", config.audit.is_enabled));
        let mut read = configuration::read(&args);
        if let Ok(secured) = &read
            && secured.security.is_some()
        {
            args.set
                .extend(copy::admit_super_user(&BrokerConfig::of(&secured.settings)));
            password = Some(copy.add_super_user());
            read = configuration::read(&args);
        }
        configuration = match read {
            Ok(configuration) => configuration,
            Err(problem) => return wrong(problem),
        };
        config = BrokerConfig::of(&configuration.settings);
    }
    let temporary = args
        .temporary
        .then(|| TemporaryData::create(config.node.data_dirs()));
    _temporary = match temporary.transpose() {
        Ok(temporary) => temporary,
        Err(problem) => return wrong(format!("error: {problem}")),
    };
    if let Some(Err(error)) = copy.map(|copy| runtime.block_on(copy.write(&config))) {
        return failed(&error);
    }
    runtime.block_on(serve(configuration, logging, password, first_users, setup))
}

fn failed(error: &CliError) -> ExitCode {
    output::report(error);
    error.exit_code()
}

fn start_logging(args: &ServeArgs) -> Result<Arc<Logging>, String> {
    Logging::start(args.log_level.clone(), args.log_format).map_err(|e| e.to_string())
}

async fn serve(
    Configuration {
        settings,
        security,
        variables,
        is_temporary,
        is_copy,
        is_in_image,
        topics,
        unused_mounts,
        ..
    }: Configuration,
    logging: Arc<Logging>,
    password: Option<String>,
    mut first_records: Vec<MetadataRecord>,
    setup: Option<Setup>,
) -> ExitCode {
    let failed = |error: &dyn Display| {
        note(format!("error: {error}"));
        ExitCode::FAILURE
    };
    let signals = match Signals::listen() {
        Ok(signals) => signals,
        Err(error) => return failed(&format!("cannot wait for signals: {error}")),
    };
    let config = BrokerConfig::of(&settings);
    let prepared = security
        .as_ref()
        .map(|security| security.prepare(&config, password));
    let secured = match prepared.transpose() {
        Ok(secured) => secured,
        Err(error) => return failed(&error),
    };
    private::keep_from_others(config.node.data_dirs());
    if let Err(error) = variables.mark_directory() {
        return failed(&error);
    }
    // Users of --add-scram come last, so that they can replace the administrator's password.
    if let Some(secured) = &secured {
        first_records.splice(..0, secured.first_records());
    }
    // Scripts read the files for clients and use the topics as soon as the node is ready.
    let needs_preparing = secured.is_some() || !topics.is_empty() || setup.is_some();
    let launch = Launch {
        first_topics: topics,
        logging: Some(logging),
        first_records,
        is_temporary_copy: is_copy,
        ..Launch::new(Machine::real(), settings)
    };
    let launch = Launch {
        has_chosen_secret: security
            .as_ref()
            .map_or(launch.has_chosen_secret, Security::has_chosen_secret),
        ..launch
    };
    let (give_up, has_chosen_secret) = (launch.give_up.clone(), launch.has_chosen_secret);
    let is_preparing = launch.is_preparing.clone();
    is_preparing.store(needs_preparing, Ordering::Release);
    let mut has_returned = false;
    let mut started = start(Node::launch(launch), signals, &give_up).await;
    loop {
        let (mut node, mut signals) = match started {
            Ok(started) => started,
            Err(StartError::Stopped) => return ExitCode::SUCCESS,
            Err(error) => return failed(&error),
        };
        secured.iter().for_each(Prepared::keep_secrets);
        // The former cluster of an empty node can call it back, if it has the secret.
        if secured.is_some() && has_chosen_secret {
            has_returned |= !node.broker().is_intended_cluster().await;
        }
        let access = secured.as_ref().and_then(|secured| {
            let own = greeting::own_address(&node)?;
            let other = node.broker().peers.own().for_new_nodes();
            let server = other.map_or_else(|| own.to_string(), |address| address.to_string());
            let image = node.broker().metadata.image();
            Some(secured.access(&server, own, has_returned, image.access()))
        });
        let concerns = unused_mounts
            .iter()
            .map(|it| (it.problem.clone(), it.clone()));
        node.broker().concerns().replace(mounts::KIND, concerns);
        let applying = setup.as_ref().map(|it| Applying::new(&node, it));
        let mut unapplied = None;
        let preparing = async {
            let mut problems = node.create_first_topics().await;
            if let Some(applying) = applying
                && let Some(problem) = applying.before_ready().await
            {
                problems.push(problem);
                unapplied = Some(applying);
            }
            problems
        };
        let creating = tokio::select! {
            problems = preparing => Ok(problems),
            signal = signals.next() => Err(signal),
        };
        match creating {
            Err(signal) => return stop(node, signal, signals).await,
            // Nobody looks at the status of a broker for one test.
            Ok(problems) if is_temporary && !problems.is_empty() => {
                let code = failed(&problems.join(" "));
                node.stop().await;
                return code;
            }
            Ok(_) => is_preparing.store(false, Ordering::Release),
        }
        if is_copy
            && let (Some(secured), Some(access)) = (&secured, &access)
            && let Some(own) = greeting::own_address(&node)
        {
            copy::explain_login(&access.options, &secured.options_for("NAME", own));
        }
        if is_temporary {
            greeting::say_address(&node);
        } else {
            greet(&node, node.standing().await, access, is_in_image);
        }
        supervisor::ready(&status(&node));
        let failure = tokio::select! {
            signal = signals.next() => return stop(node, signal, signals).await,
            failure = node.failed() => failure,
            Some(()) = OptionFuture::from(unapplied.map(Applying::keep_trying)) => unreachable!("it never returns"),
        };
        if !matches!(failure, Failure::Recalled) {
            let code = failed(&failure);
            supervisor::stopping();
            node.stop().await;
            return code;
        }
        has_returned = true;
        started = start(node.rejoin(), signals, &give_up).await;
    }
}

async fn stop(node: Node, signal: &str, signals: Signals) -> ExitCode {
    info!(signal, "stopping");
    supervisor::stopping();
    node.stop_or_cut_off(signals.repeated()).await;
    ExitCode::SUCCESS
}

/// Waits for the start of a node, which may wait for other nodes for any time. A signal ends it.
async fn start(
    starting: impl Future<Output = Result<Node, StartError>>,
    signals: Signals,
    give_up: &CancellationToken,
) -> Result<(Node, Signals), StartError> {
    let (started, is_started) = oneshot::channel();
    // Opening the logs blocks this thread, so another task waits for signals.
    let listening = tokio::spawn(end_early(signals, is_started, give_up.clone()));
    let node = starting.await;
    let _ = started.send(());
    let signals = listening.await.expect("this task does not panic");
    let node = node?;
    if give_up.is_cancelled() {
        node.stop().await;
        return Err(StartError::Stopped);
    }
    Ok((node, signals))
}

/// Gives up the start at a signal. Ends the process if the node cannot react soon, because it is
/// still checking its logs.
async fn end_early(
    mut signals: Signals,
    mut started: oneshot::Receiver<()>,
    give_up: CancellationToken,
) -> Signals {
    let signal = tokio::select! {
        biased;
        _ = &mut started => return signals,
        signal = signals.next() => signal,
    };
    note(format!("stopped by {signal} before it served"));
    supervisor::stopping();
    give_up.cancel();
    if tokio::time::timeout(GIVING_UP, started).await.is_err() {
        std::process::exit(0);
    }
    signals
}

/// The status text for the service manager.
fn status(node: &Node) -> String {
    let listening: Vec<String> = listening(node)
        .into_iter()
        .map(|(name, addresses)| format!("{name} {addresses}"))
        .collect();
    format!("serving on {}", listening.join(", "))
}
