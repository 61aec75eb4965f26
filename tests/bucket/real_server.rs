//! The whole life of a backup on SeaweedFS, which speaks S3, and on Azurite, which emulates Azure.
//! `SEAWEEDFS` is the path of the program `weed`, and `AZURITE` that of `azurite-blob`.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use super::mock::{ACCESS_KEY, SECRET_KEY, settings};
use super::*;
use crate::support::cluster::Cluster;
use crate::support::process::own_port;

const ACCOUNT: &str = "klammtest";

struct Server {
    process: Child,
    address: SocketAddr,
    _dir: TempDir,
}

impl Server {
    fn seaweedfs() -> Self {
        let program = std::env::var("SEAWEEDFS").expect("SEAWEEDFS names the program");
        let (dir, address) = (
            TempDir::new().unwrap(),
            SocketAddr::from(([127, 0, 0, 1], own_port())),
        );
        let user = json!({
            "name": "test",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
            "actions": ["Admin", "Read", "Write", "List"],
        });
        fs::write(
            dir.path().join("s3.json"),
            json!({"identities": [user]}).to_string(),
        )
        .unwrap();
        let mut command = Command::new(program);
        let options = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none \
                       -s3 -s3.config=s3.json -s3.port.iceberg=0 -filer.localSocket=f.sock -s3.localSocket=s.sock \
                       -master.volumeSizeLimitMB=256 -volume.max=64 -volume.preStopSeconds=0";
        command
            .args(options.split(' '))
            .arg(format!("-s3.port={}", address.port()));
        for port in "master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc".split(' ') {
            command.arg(format!("-{port}={}", own_port()));
        }
        let process = command
            .current_dir(&dir)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let server = Self {
            process,
            address,
            _dir: dir,
        };
        eventually("SeaweedFS", || TcpStream::connect(address).ok());
        let mut shell = Command::new("curl");
        shell.args([
            "-fsS",
            "--noproxy",
            "*",
            "--retry",
            "10",
            "--retry-all-errors",
            "-X",
            "PUT",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
        ]);
        shell.args([
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "--user",
            &format!("{ACCESS_KEY}:{SECRET_KEY}"),
        ]);
        assert!(
            shell
                .arg(format!("http://{address}/bucket"))
                .status()
                .unwrap()
                .success()
        );
        server
    }

    fn azurite() -> Self {
        let program = std::env::var("AZURITE").expect("AZURITE names the program");
        let dir = TempDir::new().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], own_port()));
        let process = Command::new(program)
            .args([
                "--disableTelemetry",
                "--inMemoryPersistence",
                "--silent",
                "--blobHost=127.0.0.1",
            ])
            .arg(format!("--blobPort={}", address.port()))
            .env(
                "AZURITE_ACCOUNTS",
                format!("{ACCOUNT}:{}", BASE64_STANDARD.encode(SECRET_KEY)),
            )
            .current_dir(&dir)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let server = Self {
            process,
            address,
            _dir: dir,
        };
        eventually("Azurite", || TcpStream::connect(address).ok());
        let headers = [
            "x-ms-date:Thu, 01 Jan 2026 00:00:00 GMT",
            "x-ms-version:2023-11-03",
        ];
        let signed = format!(
            "PUT{}{}\n/{ACCOUNT}/{ACCOUNT}/bucket\nrestype:container",
            "\n".repeat(12),
            headers.join("\n")
        );
        let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET_KEY.as_bytes());
        let signature = BASE64_STANDARD.encode(hmac::sign(&key, signed.as_bytes()));
        let created = Command::new("curl")
            .args([
                "-fsS",
                "--noproxy",
                "*",
                "-X",
                "PUT",
                "-H",
                headers[0],
                "-H",
                headers[1],
                "-H",
            ])
            .arg(format!("authorization: SharedKey {ACCOUNT}:{signature}"))
            .arg(format!(
                "http://{address}/{ACCOUNT}/bucket?restype=container"
            ))
            .status();
        assert!(created.unwrap().success());
        server
    }
}

fn azure_settings(address: SocketAddr, key: &str) -> Vec<String> {
    vec![
        "remote.log.storage.url=az://bucket/klamm".into(),
        format!("rsm.config.endpoint=http://{address}/{ACCOUNT}"),
        format!("rsm.config.azure.account.name={ACCOUNT}"),
        format!(
            "rsm.config.azure.account.key={}",
            BASE64_STANDARD.encode(key)
        ),
    ]
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
#[ignore = "needs SeaweedFS, so only .ci/run runs it"]
fn backup_and_restore_on_seaweedfs() {
    let server = Server::seaweedfs();
    let wrong = Site::launch(&settings(server.address, "wrong"), &[]).start();
    wrong.wait_until_it_says("the secret of the access key is wrong");
    drop(wrong);
    upload_read_and_restore("s3://bucket/klamm", &settings(server.address, SECRET_KEY));
}

#[test]
#[ignore = "needs Azurite, so only .ci/run runs it"]
fn backup_and_restore_on_azurite() {
    let server = Server::azurite();
    let wrong = Site::launch(&azure_settings(server.address, "wrong"), &[]).start();
    wrong.wait_until_it_says("check rsm.config.azure.account.key");
    drop(wrong);
    upload_read_and_restore(
        "az://bucket/klamm",
        &azure_settings(server.address, SECRET_KEY),
    );
}

/// All nodes are lost before the restore.
fn upload_read_and_restore(url: &str, keys: &[String]) {
    let all: Vec<&str> = QUICK
        .into_iter()
        .chain(keys.iter().map(String::as_str))
        .collect();
    let mut cluster = Cluster::start(3, &all);
    let at = Terminal::of(cluster.bootstrap());
    at.ok(&format!(
        "topic create t --replication-factor 3 {TIERED} --config segment.bytes=30000000"
    ));
    at.ok("topic create table --replication-factor 3 --config cleanup.policy=compact");
    at.ok_with("a:1\n", "produce table --key-separator :");
    let first = cluster.leader("t", 0);
    write(&mut cluster.connect(first), "t", 0..1200);
    assert_eq!(cluster.coordinator(0, "g").commit("g", "t", 7), None);
    cluster.nodes[first].kill();
    let mut client = cluster.connect(cluster.leader_besides("t", 0, Some(first)));
    await_offset(&mut client, "t", EARLIEST_LOCAL, 1200);
    assert_reads(&mut client, "t", 0..1200);
    assert_eq!(client.delete_records("t", 600), Ok(600));

    let options: Vec<String> = keys.iter().map(|it| format!("--set {it}")).collect();
    let recover = format!("backup restore --from-bucket {url} {}", options.join(" "));
    eventually("a complete backup", || {
        let report = at.run(&format!("{recover} --dry-run --output json"));
        let report: Value = serde_json::from_str(&report.stdout).ok()?;
        let topics = report["topics"].as_array()?;
        let is_complete = topics.len() == 3 && topics.iter().all(|it| it["bytes"] != 0);
        (is_complete && topics[1]["partitions"][0]["start_offset"] == 600).then_some(())
    });
    drop(cluster);

    at.ok(&format!("{recover} --data restored"));
    let mut site = Site::of(
        Site::launch(keys, &[])
            .data(at.dir().join("restored"))
            .start(),
    );
    assert_reads(&mut site.client, "t", 600..1200);
    assert_eq!(site.at.ok("consume table --from-beginning -e"), "1\n");
    assert_eq!(
        eventually("the offset", || site.client.committed("g", "t").ok()),
        7
    );
    site.at.ok("backup take-over --yes");
    write(&mut site.client, "t", 1200..1210);
    site.await_offset("t", EARLIEST_LOCAL, 1210);
    assert_reads(&mut site.client, "t", 1190..1210);
    let said = site.node.said();
    assert!(!said.contains("cannot"), "{said}");
}
