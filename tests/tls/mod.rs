//! Listeners with TLS of the real binary: clients with certificates, new certificates while clients
//! are connected, mistakes that the log explains, and a cluster whose nodes use TLS only.

use crate::http::client::{Http, HttpResponse};
use crate::support;

use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, DescribeClusterRequest, FetchResponse,
    IncrementalAlterConfigsRequest, MetadataRequest,
};
use klamm_base::config::def::tls::TlsConfig;
use klamm_network::connection::{Address, ClientError, ClientOptions, Connection};
use klamm_network::security::tls::TlsClient;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

use support::everyday::{batch, fetch_request, produce_request, topic_name};
use support::process::{BrokerProcess, Launch};
use support::{DEADLINE, TestNode};

/// A directory with a certificate authority and certificates.
struct Certificates {
    dir: TempDir,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Certificates {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap());
        let all = Self {
            dir: TempDir::new().unwrap(),
            authority: authority.unwrap(),
        };
        fs::write(all.path("ca"), all.authority.pem()).unwrap();
        all.issue("broker", "localhost");
        all
    }

    fn path(&self, name: &str) -> String {
        let path = self.dir.path().join(format!("{name}.pem"));
        path.display().to_string()
    }

    fn issue(&self, name: &str, host: &str) {
        let hosts = [host.to_owned(), "127.0.0.1".to_owned()];
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.authority).unwrap();
        let text = key.serialize_pem() + &certificate.pem();
        fs::write(self.path(name), text).unwrap();
    }

    /// The settings of a broker whose only listener uses TLS.
    fn settings(&self) -> [String; 3] {
        [
            "listener.security.protocol.map=PLAINTEXT:SSL".into(),
            format!("ssl.keystore.location={}", self.path("broker")),
            format!("ssl.truststore.location={}", self.path("ca")),
        ]
    }

    fn launch(&self) -> Launch {
        Launch::with(&self.settings().each_ref().map(|s| &**s)).in_memory()
    }

    /// A client, with a certificate if it has a name.
    fn client(&self, name: Option<&str>) -> ClientOptions {
        let (own, ca) = (name.map(|name| self.path(name)), self.path("ca"));
        let config = TlsConfig::of_client(|key| match key {
            "ssl.truststore.location" => Some(&ca),
            "ssl.keystore.location" => own.as_deref(),
            _ => None,
        });
        ClientOptions {
            tls: Some(TlsClient::new(&config.unwrap(), true).unwrap()),
            ..ClientOptions::default()
        }
    }
}

async fn connect(at: SocketAddr, options: &ClientOptions) -> Result<Connection, ClientError> {
    Connection::open(&Address::new(at.ip().to_string(), at.port()), options).await
}

async fn create_topic(connection: &Connection, name: &str, replicas: i16) {
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(1)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    let response = connection.send(&request).await.unwrap();
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

/// Produces a record. Returns its offset, or the error code.
async fn produce(connection: &Connection, topic: &str, value: &[u8]) -> Result<i64, i16> {
    let request = produce_request(topic, 0, -1, batch(&[value]));
    let response = connection.send_version(&request, 9).await.unwrap();
    let partition = &response.responses[0].partition_responses[0];
    match partition.error_code {
        0 => Ok(partition.base_offset),
        code => Err(code),
    }
}

async fn fetch(connection: &Connection, topic: &str, from: i64) -> FetchResponse {
    let request = fetch_request(topic, 0, from, 64 << 20);
    connection.send_version(&request, 11).await.unwrap()
}

fn records(response: &FetchResponse) -> &[u8] {
    response.responses[0].partitions[0]
        .records
        .as_deref()
        .unwrap_or_default()
}

#[test]
fn clients_with_certificates_send_and_receive_large_records() {
    let certificates = Certificates::new();
    certificates.issue("alice", "alice");
    let settings = certificates.settings();
    let mut set: Vec<&str> = settings.iter().map(|one| &**one).collect();
    set.extend([
        "ssl.client.auth=required",
        "http.listener=127.0.0.1:0",
        "message.max.bytes=20000000",
    ]);
    let node = TestNode::start(&set);
    node.block_on(async {
        let alice = connect(node.address(), &certificates.client(Some("alice")))
            .await
            .unwrap();
        create_topic(&alice, "t", 1).await;
        let value: Vec<u8> = (0..10_000_000u32)
            .map(|n| (n >> 3) as u8 ^ n as u8)
            .collect();
        for offset in 0..3 {
            assert_eq!(produce(&alice, "t", &value).await, Ok(offset));
        }
        let fetched = fetch(&alice, "t", 0).await;
        let all = records(&fetched);
        assert!(all.len() > 3 * value.len());
        let sent = batch(&[&value]);
        // The broker writes the first 61 bytes of a batch itself.
        for received in all.chunks(sent.len()) {
            assert!(received[61..] == sent[61..], "the records have changed");
        }
        let error = connect(node.address(), &certificates.client(None))
            .await
            .err()
            .unwrap();
        assert!(
            error.to_string().contains("requires a certificate"),
            "{error}"
        );
    });
    let http = node.node().http().unwrap();
    let get = |path: &str| {
        use std::io::{Read, Write};
        let mut stream = std::net::TcpStream::connect(http).unwrap();
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: k\r\nConnection: close\r\n\r\n"
        )
        .unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text
    };
    let metrics = get("/metrics");
    assert!(metrics.contains("klamm_certificate_expiry_timestamp_seconds{listener=\"PLAINTEXT\"}"));
}

#[tokio::test]
async fn new_certificates_apply_to_new_connections_only() {
    let certificates = Certificates::new();
    let broker = certificates.launch().start();
    let client = certificates.client(None);
    let first = connect(broker.address(), &client).await.unwrap();
    fs::write(certificates.path("broker"), "half a file").unwrap();
    broker.wait_until_it_says("the previous ones still apply");
    connect(broker.address(), &client).await.unwrap();
    let other = Certificates::new();
    fs::copy(other.path("broker"), certificates.path("broker")).unwrap();
    broker.wait_until_it_says("new connections use the changed certificates");
    let error = connect(broker.address(), &client).await.err().unwrap();
    assert!(error.to_string().contains("unknown CA"), "{error}");
    connect(broker.address(), &other.client(None))
        .await
        .unwrap();
    first.send(&ApiVersionsRequest::default()).await.unwrap();
}

#[tokio::test]
async fn log_explains_clients_with_the_wrong_protocol() {
    let certificates = Certificates::new();
    let (encrypted, plain) = (certificates.launch().start(), BrokerProcess::start(&[]));
    let error = connect(encrypted.address(), &ClientOptions::default())
        .await
        .err()
        .unwrap();
    assert!(error.to_string().contains("expects TLS"), "{error}");
    encrypted.wait_until_it_says("the client does not use TLS, but this listener does");
    let error = connect(plain.address(), &certificates.client(None))
        .await
        .err()
        .unwrap();
    assert!(
        error.to_string().contains("does this port use TLS?"),
        "{error}"
    );
    plain.wait_until_it_says("the client uses TLS, but this listener does not");
}

#[test]
fn openssl_connects_with_each_version() {
    let certificates = Certificates::new();
    let broker = certificates.launch().start();
    for (version, name) in [("-tls1_2", "TLSv1.2"), ("-tls1_3", "TLSv1.3")] {
        let output = Command::new("openssl")
            .args(["s_client", "-connect", &broker.bootstrap(), version])
            .args(["-CAfile", &certificates.path("ca"), "-verify_return_error"])
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            text.contains(name) && text.contains("Verify return code: 0"),
            "{text}"
        );
    }
}

#[test]
fn broker_without_usable_certificate_does_not_start() {
    let certificates = Certificates::new();
    fs::write(
        certificates.path("broker"),
        [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2],
    )
    .unwrap();
    let refusal = certificates
        .launch()
        .data(certificates.dir.path().join("data"))
        .refused();
    refusal.says(&[
        "listener PLAINTEXT cannot use TLS",
        "keytool -importkeystore",
    ]);
}

/// Retries until the operation succeeds.
async fn eventually<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + 2 * DEADLINE;
    loop {
        if let Some(done) = attempt().await {
            return done;
        }
        assert!(Instant::now() < deadline, "{what}");
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn cluster_replicates_over_tls() {
    let certificates = Certificates::new();
    let launch = certificates.launch();
    let launch = launch.arguments(&["--set", "ssl.client.auth=required"]);
    let mut nodes = launch.start_cluster(3);
    let client = certificates.client(Some("broker"));
    let addresses: Vec<SocketAddr> = nodes.iter().map(BrokerProcess::address).collect();
    let first = connect(addresses[0], &client).await.unwrap();
    eventually("three nodes are registered", async || {
        let request = DescribeClusterRequest::default();
        let answer = first.send(&request).await.ok()?;
        (answer.brokers.len() == 3).then_some(())
    })
    .await;
    create_topic(&first, "t", 3).await;
    // The connection to the leader of the partition, and its position.
    let leader = async || {
        for at in addresses.iter() {
            let Ok(connection) = connect(*at, &client).await else {
                continue;
            };
            let request = MetadataRequest::default().with_topics(None);
            let answer = connection.send(&request).await.ok()?;
            let topic = answer
                .topics
                .iter()
                .find(|t| t.name == Some(topic_name("t")))?;
            let leader = topic.partitions.first()?.leader_id;
            let port = answer.brokers.iter().find(|b| b.node_id == leader)?.port;
            let place = addresses
                .iter()
                .position(|at| i32::from(at.port()) == port)?;
            return Some((connect(addresses[place], &client).await.ok()?, place));
        }
        None
    };
    let old = eventually("a record is acknowledged by all replicas", async || {
        let (connection, place) = leader().await?;
        produce(&connection, "t", b"one").await.ok().map(|_| place)
    })
    .await;
    nodes[0].wait_until_it_says("any one may fail");
    nodes[old].kill();
    let text = eventually("another node leads and has the record", async || {
        let (connection, place) = leader().await?;
        let offset = produce(&connection, "t", b"two").await.ok()?;
        assert!(place != old && offset >= 1);
        Some(records(&fetch(&connection, "t", 0).await).to_vec())
    })
    .await;
    assert!(text.windows(3).any(|part| part == b"one"));
}

/// Sets a dynamic value for all brokers.
async fn set_for_all(connection: &Connection, key: &'static str, value: String) {
    let config = AlterableConfig::default()
        .with_name(key.into())
        .with_value(Some(value.into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = connection.send(&request).await.unwrap();
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

async fn is_served(connection: &Connection) -> bool {
    connection.send(&MetadataRequest::default()).await.is_ok()
}

#[tokio::test]
async fn starting_node_admits_no_client_with_outdated_settings() {
    let certificates = Certificates::new();
    let mut nodes = certificates.launch().start_cluster(2);
    let (known, stranger) = (
        certificates.client(Some("broker")),
        certificates.client(None),
    );
    // The second node misses the change, and cannot learn it while the first one is stopped.
    nodes[1].stop();
    let first = connect(nodes[0].address(), &known).await.unwrap();
    set_for_all(&first, "ssl.client.auth", "required".into()).await;
    nodes[0].stop();
    nodes[1].begin_again();
    let at = nodes[1].address();
    let early = eventually("a handshake", async || connect(at, &stranger).await.ok()).await;
    nodes[0].start_again();
    nodes[1].wait_until_it_serves();
    assert!(!is_served(&early).await);
    for node in &nodes {
        if let Ok(connection) = connect(node.address(), &stranger).await {
            assert!(!is_served(&connection).await);
        }
    }
}

#[tokio::test]
async fn cluster_starts_again_with_a_dynamic_trust_store() {
    let (old, new) = (Certificates::new(), Certificates::new());
    let launch = old
        .launch()
        .arguments(&["--set", "ssl.client.auth=required"]);
    let mut nodes = launch.start_cluster(2);
    let both = old.authority.pem() + &new.authority.pem();
    fs::write(old.path("both"), both).unwrap();
    let first = connect(nodes[0].address(), &old.client(Some("broker")))
        .await
        .unwrap();
    set_for_all(&first, "ssl.truststore.location", old.path("both")).await;
    nodes[1].wait_until_it_says("new connections use the changed certificates");
    nodes.iter_mut().rev().for_each(|node| _ = node.stop());
    fs::copy(new.path("broker"), old.path("broker")).unwrap();
    nodes.iter_mut().for_each(BrokerProcess::begin_again);
    nodes
        .iter_mut()
        .for_each(BrokerProcess::wait_until_it_serves);
}

#[test]
fn https_has_the_principal_of_the_certificate() {
    let certificates = Certificates::new();
    for name in ["admin", "bob"] {
        certificates.issue(name, "client");
    }
    let own = certificates.settings();
    let more = [
        "ssl.client.auth=required",
        "authorizer.class.name=StandardAuthorizer",
        "super.users=User:CN=admin",
        "schema.registry.listener=127.0.0.1:0",
    ];
    let node = TestNode::start(&[&own.each_ref().map(|it| &**it)[..], &more].concat());
    let register = |address: SocketAddr, name: Option<&str>| {
        let body = r#"{"schema":"\"int\""}"#;
        let http = Http::to(address).with("connection", "close");
        let request = http.request("POST", "/subjects/s/versions", body);
        let tls = certificates.client(name).tls.unwrap();
        node.block_on(async {
            let socket = tokio::net::TcpStream::connect(address).await.unwrap();
            let mut stream = tls.connect("localhost", socket).await.ok()?;
            stream.write_all(request.as_bytes()).await.ok()?;
            let mut response = Vec::new();
            stream.read_to_end(&mut response).await.ok()?;
            Some(HttpResponse::read(&mut &response[..]).ok()?.status)
        })
    };
    for address in [node.address(), node.node().parts()[0].1] {
        assert_eq!(register(address, None), None);
        assert_eq!(register(address, Some("bob")), Some(403));
        assert_eq!(register(address, Some("admin")), Some(200));
        assert_eq!(Http::to(address).get("/").status, 400, "without TLS");
    }
}
