//! The configuration of `klamm serve`: the file, the environment, the arguments, and what the
//! security of the data directory adds.

use std::path::Path;

use super::join::Join;
use super::mounts::{Container, Unused};
use super::secure::{self, Options, Security};
use super::{ServeArgs, copy, temporary};
use crate::error::CliError;
use crate::startup::given::Given;
use crate::startup::kafka_variables::KafkaVariables;
use crate::{config_import, files, runtime, startup};
use klamm_base::concerns::Concern;
use klamm_base::config::protection::Protection;
use klamm_base::config::{BrokerConfig, Inputs, Settings, load};
use klamm_base::disk::RealDisk;
use klamm_base::image;
use klamm_base::system::system;
use klamm_base::words::quoted;
use klamm_broker::cluster_view::first_topics::FirstTopic;
use klamm_network::peer::secret::Secrets;
use klamm_network::security::tls::ServerTls;
use klamm_node::other_cluster::check_directory;
use klamm_storage::checkpoint::meta_properties;

const LISTENERS: &str = "listeners";

pub(super) struct Configuration {
    pub settings: Settings,
    pub security: Option<Security>,
    pub variables: KafkaVariables,
    pub is_temporary: bool,
    /// `--from-bucket`
    pub is_copy: bool,
    pub is_in_image: bool,
    /// The topics to create, each one once.
    pub topics: Vec<FirstTopic>,
    pub unused_mounts: Vec<Concern>,
    pub warnings: Vec<String>,
}

pub(super) fn read(args: &ServeArgs) -> Result<Configuration, String> {
    let file = match &args.config {
        None => None,
        Some(path) => {
            let text = files::read_text(path).map_err(|error| format!("error: {error}"))?;
            Some((path, text))
        }
    };
    let tip = file
        .as_ref()
        .and_then(|(path, text)| import_tip(path, text));
    let mut set = args.set.clone();
    set.extend(args.data.as_ref().map(|dir| format!("log.dirs={dir}")));
    set.extend(args.join.iter().map(Join::setting));
    let secrets = secrets(args)?
        .into_iter()
        .flat_map(|it| secure::settings_of(&it));
    set.extend(secrets.map(|(key, value)| format!("{key}={value}")));
    let mut inputs = Inputs {
        file: file.map(|(path, text)| (path.display().to_string(), text)),
        set,
        ..startup::of_environment()
    };
    let environment = inputs.environment.clone();
    let mut warnings = Vec::new();
    if args.temporary {
        warnings = temporary::forget_foreign(&mut inputs.environment);
    }
    if let Some(url) = &args.from_bucket {
        copy::keep_only_store(&mut inputs, url);
    }
    if args.temporary && !Given::of(&inputs).has_data_dirs() {
        inputs
            .set
            .push(format!("log.dirs={}", temporary::new_path()?));
    }
    // In the environment of a test, Kafka's variables are meant for another broker.
    let chosen = args.kafka_variables.filter(|_| args.from_bucket.is_none());
    let applies_variables = chosen.or(args.temporary.then_some(false));
    let variables = KafkaVariables::add_to(&mut inputs, applies_variables)?;
    let given = Given::of(&inputs);
    if args.temporary {
        temporary::check_isolation(&given)?;
    }
    // If this fails, loading all of it reports the reason.
    let data = given.data_dir();
    let security = match data {
        Some(data) => Security::of(
            &data,
            Options {
                is_wanted: args.secure,
                joins: given.joins(),
                has_secret: given.has("cluster.secret"),
                is_member: args.join.is_some(),
                is_temporary: args.temporary,
                is_copy: args.from_bucket.is_some(),
            },
        )
        .map_err(|why| format!("error: {why}"))?,
        None => None,
    };
    let loaded = |inputs| load(inputs).map_err(|it| tip.clone().unwrap_or_else(|| it.to_string()));
    let name = match security {
        Some(_) => "SASL_SSL".into(),
        None if args.listen.is_some() && given.has(LISTENERS) => {
            listener_to_move(&loaded(inputs.clone())?)
        }
        None => "PLAINTEXT".into(),
    };
    let address = match &args.listen {
        Some(address) => Some(address.as_str()),
        // The usual port may be that of the original, whose clients would come here.
        None if args.from_bucket.is_some() && !given.has(LISTENERS) => Some("127.0.0.1:0"),
        None => (security.is_some() && !given.has(LISTENERS)).then_some("localhost:9092"),
    };
    let for_tests = temporary::DEFAULTS.into_iter().filter(|_| args.temporary);
    let mut added: Vec<String> = security
        .iter()
        .flat_map(Security::settings)
        .chain(for_tests.map(|(key, value)| (key, value.to_owned())))
        .filter(|(key, _)| !given.has(key))
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    added.extend(address.map(|address| format!("{LISTENERS}={name}://{address}")));
    inputs.set.extend(added);
    let settings = match address {
        Some(_) => loaded(inputs)?.with_implied_listeners(),
        None => loaded(inputs)?,
    };
    variables.check(&settings)?;
    let config = BrokerConfig::of(&settings);
    temporary::check_data(&config, args.temporary)?;
    if args.secure
        && let Some(open) = open_listener(&config)
    {
        return Err(format!(
            "error: --secure protects every listener, but {open} has no TLS and authentication\n \
             = help: use SASL_SSL in `listeners`, or specify only the address with --listen HOST:PORT"
        ));
    }
    if args.secure && !config.authorizer.is_enabled() {
        return Err("error: --secure turns access control on, but authorizer.class.name is set to nothing\n \
             = help: remove the config, or the variable KLAMM_AUTHORIZER_CLASS_NAME".into());
    }
    if let Some(join) = &args.join
        && config.network.listeners().iter().any(|one| join.is_at(one))
    {
        return Err(format!(
            "error: --join needs the address of another node, but {} is an address of this one\n \
             = help: choose another port for this node with --listen HOST:PORT",
            join.address
        ));
    }
    if let Some(problem) = unexpanded(config.node.data_dirs()) {
        return Err(problem);
    }
    let is_in_image = image::is_in(&environment);
    let mut unused_mounts = Vec::new();
    if is_in_image {
        unused_mounts = check_mounts(&environment, config.node.data_dirs(), args.temporary)?;
    }
    warnings.extend(variables.warnings());
    warnings.extend(
        unused_mounts
            .iter()
            .map(|it| format!("{} {}", it.problem, it.advice)),
    );
    let mut topics: Vec<FirstTopic> = Vec::new();
    for topic in args.topic.iter().chain(variables.topics()) {
        if topics.iter().all(|earlier| earlier.name != topic.name) {
            topics.push(topic.clone());
        }
    }
    Ok(Configuration {
        settings,
        security,
        variables,
        is_temporary: args.temporary,
        is_copy: args.from_bucket.is_some(),
        is_in_image,
        topics,
        unused_mounts,
        warnings,
    })
}

/// Every node refuses a config file that only Kafka would read, and a new node also such a volume. A node that has
/// data, or keeps none, reports the volume.
fn check_mounts(
    environment: &[(String, String)],
    data_dirs: &[String],
    is_temporary: bool,
) -> Result<Vec<Concern>, String> {
    let container = Container {
        mounts: &system().mounts(),
        environment,
        data_dirs,
        exists: &Path::exists,
    };
    let has_data = Path::new(&data_dirs[0])
        .join(meta_properties::FILE_NAME)
        .exists();
    let unused = container.unused_mounts();
    let has_configs = unused.iter().any(|it| matches!(it, Unused::Configs(_)));
    let concerns = Vec::from_iter(unused.iter().map(|it| it.concern(has_data)));
    if concerns.is_empty() || (has_data || is_temporary) && !has_configs {
        return Ok(concerns);
    }
    let errors = concerns
        .iter()
        .map(|it| format!("error: {}\n = help: {}", it.problem, it.advice));
    Err(Vec::from_iter(errors).join("\n"))
}

/// The secrets on the command line. A script may keep an old one in `--join`, so the file wins.
fn secrets(args: &ServeArgs) -> Result<Option<Secrets>, String> {
    let Some(path) = &args.secret_file else {
        let secret = args.join.as_ref().and_then(|join| join.secret.clone());
        return Ok(secret.map(Secrets::from));
    };
    let text = files::read_text(path).map_err(|error| format!("error: {error}"))?;
    let secrets = Secrets::parse(&text);
    let secrets = secrets.map_err(|why| format!("error: {}: {why}", path.display()))?;
    Ok(Some(secrets))
}

/// The name of the listener that gets the address of `--listen`. The option must not open a node whose
/// listeners are all secured.
fn listener_to_move(settings: &Settings) -> String {
    let protection = Protection::of(settings);
    match protection.covers_all_listeners() {
        true => protection.node_listener().to_owned(),
        false => "PLAINTEXT".to_owned(),
    }
}

/// Why a listener cannot use its certificate. A secured data directory creates its own at each start.
pub(super) fn unusable_certificate(
    Configuration {
        settings, security, ..
    }: &Configuration,
) -> Option<String> {
    if security.is_some() {
        return None;
    }
    let config = BrokerConfig::of(settings);
    let listeners = config.network.listeners().into_iter();
    let mut problems = listeners.filter_map(|one| {
        let security = config
            .listener(&one.name)
            .filter(|one| one.protocol.has_tls())?;
        let why = ServerTls::open(&security.tls).err()?;
        Some(format!(
            "error: listener {} cannot use TLS: {why}",
            one.name
        ))
    });
    problems.next()
}

/// Why the node would not start with its `--join`. It asks the nodes at these addresses.
pub(super) fn other_cluster(configuration: &Configuration) -> Option<String> {
    let config = BrokerConfig::of(&configuration.settings);
    let checked = runtime::run(async {
        check_directory(&RealDisk, &config)
            .await
            .map_err(CliError::failed)
    });
    checked.err().map(|error| format!("error: {error}"))
}

/// The name of a listener without TLS or SASL.
fn open_listener(config: &BrokerConfig) -> Option<String> {
    let listeners = config.network.listeners().into_iter();
    let is_open = |name: &str| {
        let security = config.listener(name);
        security.is_none_or(|one| !one.protocol.has_tls() || !one.protocol.has_sasl())
    };
    listeners.map(|one| one.name).find(|name| is_open(name))
}

/// Finds data in a directory called `~`, where an earlier version wrote it because it did not
/// expand the path. Without this data, the node would create a new cluster.
fn unexpanded(dirs: &[String]) -> Option<String> {
    let home = std::env::var("HOME").ok()?;
    let is_data = |dir: &str| Path::new(dir).join(meta_properties::FILE_NAME).exists();
    dirs.iter().find_map(|dir| {
        let rest = dir.strip_prefix(home.trim_end_matches('/'))?;
        let old = ["~", "$HOME", "${HOME}"]
            .map(|name| format!("./{name}{rest}"))
            .into_iter()
            .find(|old| is_data(old) && !is_data(dir))?;
        Some(format!(
            "error: {dir} holds no data, but the directory '{old}' does, because an earlier version of klamm did not expand `~`\n \
             = help: move it with: mv -T {} {}",
            quoted(&old),
            quoted(dir)
        ))
    })
}

/// The error for a file that is Kafka's `server.properties`: its name says so, or it is not TOML
/// and sets keys of Kafka.
fn import_tip(path: &Path, text: &str) -> Option<String> {
    let is_of_kafka = match path.extension().and_then(|extension| extension.to_str()) {
        Some("properties") => true,
        Some("toml") => false,
        _ => text.parse::<toml::Table>().is_err() && config_import::sets_known_keys(text),
    };
    is_of_kafka.then(|| {
        let path = path.display();
        format!(
            "error: {path} is a Kafka configuration, but klamm reads TOML. Convert it and use the result:\n  \
             klamm config import {path} --to klamm.toml\n  \
             klamm serve --config klamm.toml"
        )
    })
}
