//! Tests of the conversion.

use proptest::prelude::*;

use super::*;

#[test]
fn the_server_properties_of_a_kraft_node_are_converted() {
    let text = "\
process.roles=broker,controller
node.id=7
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL
num.network.threads=3
log.dirs=/var/lib/kafka/a,/var/lib/kafka/b
max.connections=500
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.hour=5
retries=x
";
    let expected = "\
# Converted from a server.properties of Kafka.

# Node
node.id = 7
process.roles = [\"broker\", \"controller\"]

# Network
listeners = \"PLAINTEXT://:9092\"
advertised.listeners = \"PLAINTEXT://localhost:9092\"
listener.security.protocol.map = \"CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\"
\"max.connections\" = 500

# Topic defaults
log.retention.hours = 168
log.segment.bytes = \"1GiB\"

# Changed or left out:
#   advertised.listeners = CONTROLLER://localhost:9093: brokers and controllers share the listeners of a node
#   controller.listener.names = CONTROLLER: every listener of a node serves clients, brokers and controllers alike
#   controller.quorum.bootstrap.servers = localhost:9093: these are Kafka's controllers; list the listeners of the klamm nodes instead, if there will be several
#   inter.broker.listener.name = PLAINTEXT: nodes use the listener PLAINTEXT or the first one; set the config again if they need another
#   listeners = CONTROLLER://:9093: brokers and controllers share the listeners of a node
#   log.dirs = /var/lib/kafka/a,/var/lib/kafka/b: klamm cannot take over data of Kafka; choose new directories with log.dirs
#   log.retention.hour = 5: klamm has no counterpart; the closest match is log.retention.hours
#   num.network.threads = 3: klamm runs one thread per core, and all share the work
#   retries = <left out>: klamm has no counterpart
";
    assert_eq!(import(text).toml, expected);
}

#[test]
fn unsupported_keys_become_notes() {
    let what = |text: &str| {
        import(text)
            .notes
            .into_iter()
            .map(|note| format!("{}: {}", note.key, note.what))
            .collect::<Vec<_>>()
    };
    for (text, note) in [
        (
            "num.partitions=many",
            "num.partitions: klamm rejects this value: Not a number of type INT",
        ),
        (
            "listeners=SASL_SSL://:9093",
            "listeners: listener SASL_SSL uses SASL_SSL, but has no certificate; set ssl.keystore.location to a PEM or PKCS12 file",
        ),
        (
            "sasl.enabled.mechanisms=GSSAPI",
            "sasl.enabled.mechanisms: klamm does not support GSSAPI; it has PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER",
        ),
        (
            "process.roles=broker",
            "process.roles: a node has both roles by default; set the config again for a large cluster",
        ),
        (
            "log.dir=/k",
            "log.dir: klamm cannot take over data of Kafka; choose new directories with log.dirs",
        ),
        (
            "metadata.log.dir=/k",
            "metadata.log.dir: klamm keeps its metadata in log.dirs and deletes old entries itself",
        ),
        (
            "quota.producer.default=1024",
            "quota.producer.default: klamm has no counterpart",
        ),
        (
            "broker.id=1\nnode.id=2",
            "broker.id: replaced by node.id, which is also set",
        ),
        (
            "zookeeper.connect=z:2181",
            "zookeeper.connect: there is no ZooKeeper; metadata lives in klamm itself",
        ),
        (
            "broker.session.timeout.ms=400\nnode.id=3",
            "broker.session.timeout.ms: broker.heartbeat.interval.ms must be less than broker.session.timeout.ms, or the controller fences running brokers",
        ),
    ] {
        let mut told = what(&format!("{text}\n"));
        told.retain(|told| !told.starts_with("listeners: without this config"));
        assert_eq!(told, [note], "{text}");
    }
    assert!(
        what("num.partitions=3")[0].starts_with("listeners: without this config"),
        "what is not said changes too"
    );
    assert_eq!(what("listeners=PLAINTEXT://:9092"), [""; 0]);
    assert!(import("broker.id=4").toml.contains("\nnode.id = 4\n"));
}

#[test]
fn keys_of_confluents_http_services_are_understood() {
    let toml = import("kafka.rest.enable=false\nconfluent.schema.registry.url=http://sr:8081").toml;
    assert!(toml.contains("\nrest.proxy.enable = false\n"), "{toml}");
    assert!(toml.contains("its own schema registry"), "{toml}");
}

#[test]
fn secured_nodes_stay_secured() {
    let text = "\
listeners=INTERNAL://:9092,EXTERNAL://:9093,CONTROLLER://:9094
advertised.listeners=INTERNAL://k1:9092,EXTERNAL://kafka.example.com:9093
listener.security.protocol.map=CONTROLLER:SASL_SSL,INTERNAL:SSL,EXTERNAL:SASL_SSL
controller.listener.names=CONTROLLER
security.inter.broker.protocol=SSL
sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512,PLAIN
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
listener.name.external.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"broker\" password=\"hunter1\";
listener.name.EXTERNAL.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    user_alice=\"hunter2\";
ssl.keystore.location=/etc/kafka/broker.p12
ssl.keystore.password=hunter3
listener.name.internal.ssl.client.auth=required
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:admin;User:CN=k1
";
    let expected = "\
# Converted from a server.properties of Kafka.

# Network
listeners = [\"INTERNAL://:9092\", \"EXTERNAL://:9093\"]
advertised.listeners = [\"INTERNAL://k1:9092\", \"EXTERNAL://kafka.example.com:9093\"]
listener.security.protocol.map = \"CONTROLLER:SASL_SSL,INTERNAL:SSL,EXTERNAL:SASL_SSL\"
security.inter.broker.protocol = \"SSL\"

# TLS
ssl.keystore.location = \"/etc/kafka/broker.p12\"
ssl.keystore.password = \"hunter3\"
listener.name.internal.ssl.client.auth = \"required\"

# SASL
sasl.enabled.mechanisms = [\"SCRAM-SHA-512\", \"PLAIN\"]
listener.name.external.plain.sasl.jaas.config = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"hunter2\";'

# Access control
authorizer.class.name = \"StandardAuthorizer\"
super.users = \"User:admin;User:CN=k1\"

";
    let imported = import(text);
    let (settings, notes) = imported
        .toml
        .split_at(imported.toml.find("# Changed").unwrap());
    assert_eq!(settings, expected);
    assert!(imported.has_secrets);
    assert!(!notes.contains("hunter"), "{notes}");
    assert!(
        notes.contains("GSSAPI") && notes.contains("'klamm acl' adds its ACLs"),
        "{notes}"
    );
}

const SECURED: &str = "\
listeners=OUT://:9093,CONTROLLER://:9094
listener.security.protocol.map=OUT:SASL_SSL,CONTROLLER:SSL,OLD:SSL
controller.listener.names=CONTROLLER
ssl.keystore.location=/k.pem
ssl.truststore.location=/ca.pem
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
";

/// Why klamm refuses the result of an import; empty if it starts. Every placeholder has the value 7.
fn refusal(imported: &Imported) -> String {
    let inputs = Inputs {
        file: Some(("klamm.toml".to_owned(), imported.toml.clone())),
        providers: Some(|_| Ok("7".into())),
        ..Inputs::default()
    };
    load(inputs)
        .err()
        .map(|it| it.to_string())
        .unwrap_or_default()
}

#[test]
fn result_without_a_restriction_does_not_start() {
    for line in [
        "ssl.client.auth=mandatory",
        "ssl.client.auht=required",
        "listener.name.outt.ssl.client.auth=required",
        "listener.name.out.sasl.enabled.mechanisms=GSSAPI",
        "listener.name.out.plain.sasl.server.callback.handler.class=com.example.Ldap",
        "listener.name.out.max.connections=0",
        "Authorizer.Class.Name=x",
        "principal.builder.class=com.example.Builder",
        "create.topic.policy.class.name=com.example.Policy",
        "ssl.enabled.protocols=TLSv1.1",
        "ssl.truststore.password=${vault:kafka:trust}",
        "max.connections.per.ip=none",
        "delete.topic.enable=no",
        "listeners=OUT://nowhere",
        "listeners=${vault:kafka:listeners}",
    ] {
        let imported = import(&format!("{SECURED}{line}\n"));
        let key = line.split('=').next().unwrap();
        let refusal = refusal(&imported);
        assert!(
            refusal.contains(&format!("could not import {key},")),
            "{line}: {refusal}"
        );
    }
}

#[test]
fn other_spellings_and_harmless_keys_start() {
    for (line, kept) in [
        (
            "listener.name.out.ssl.client.auth=REQUIRED ",
            "auth = \"required\"",
        ),
        ("ssl.keystore.type=pkcs12", "type = \"PKCS12\""),
        (
            "ssl.enabled.protocols=TLSv1.2,TLSv1.1",
            "protocols = \"TLSv1.2\"",
        ),
        ("allow.everyone.if.no.acl.found=true", "found = false"),
        ("listener.name.controller.ssl.client.auth=required", ""),
        ("listener.name.old.ssl.client.auth=required", ""),
        ("sasl.kerberos.service.name=kafka", ""),
        (
            "principal.builder.class=org.apache.kafka.DefaultKafkaPrincipalBuilder",
            "",
        ),
        ("num.partitions=${env:N}", "partitions = \"${env:N}\""),
        (
            "config.providers.d.class=a.DirectoryConfigProvider\nssl.keystore.location=${d:/run:store}",
            "location = \"${directory:/run:store}\"",
        ),
        (
            "listeners=OUT://${env:HOST}:9093",
            "listeners = \"OUT://${env:HOST}:9093\"",
        ),
    ] {
        let imported = import(&format!("{SECURED}{line}\n"));
        assert_eq!(refusal(&imported), "", "{line}");
        assert!(imported.toml.contains(kept), "{}", imported.toml);
    }
}

#[test]
fn secrets_are_not_in_notes() {
    for key in [
        "ssl.keystore.key",
        "listener.name.sasl_ssl.plain.sasl.jaas.config",
        "sasl.jaas.config",
        "azure.client.SECRET",
        "ssl.key.pasword",
        "confluent.metadata.basic.auth.user.info",
        "config.providers.vault.param.token",
        "user_admin",
    ] {
        let imported = import(&format!("{key}=hunter2\n"));
        let notes = format!("{:?}", imported.notes);
        assert!(!notes.contains("hunter2"), "{key}");
        if !imported.has_secrets {
            assert!(!imported.toml.contains("hunter2"), "{key}");
        }
    }
}

proptest! {
    #[test]
    fn whatever_is_imported_loads_unless_a_restriction_is_lost(lines in prop::collection::vec("(?s)(listeners|broker.id|log.dirs|log.roll.ms|num.partitions|queued.max.request.bytes|x)?[=: \\\\]?.{0,12}", 0..8)) {
        let imported = import(&lines.join("\n"));
        let file = Some(("klamm.toml".to_owned(), imported.toml.clone()));
        let loaded = load(Inputs { file, ..Inputs::default() });
        let starts = !imported.notes.iter().any(|note| note.blocks_start);
        prop_assume!(!placeholder::is_in(&imported.toml));
        prop_assert_eq!(loaded.is_ok(), starts, "{}\n{:?}", imported.toml, loaded.err());
    }

    #[test]
    fn every_key_of_the_input_is_answered(names in prop::collection::btree_set("[a-z]{1,6}(\\.[a-z]{1,6}){0,2}", 0..6)) {
        let imported = import(&names.iter().map(|name| format!("{name}=1\n")).collect::<String>());
        for name in &names {
            let answered = BROKER.find(name).is_some() || imported.notes.iter().any(|note| note.key == *name);
            prop_assert!(answered, "{name}");
        }
    }
}
