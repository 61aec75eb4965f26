//! Tests of the connections to a cloud store, on loopback.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::*;
use crate::store::progress::Attempt;
use klamm_base::config::{BrokerConfig, Inputs, load};

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(1);

async fn store_on_loopback() -> (Cloud, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let set = vec![
        format!(
            "rsm.config.endpoint=http://{}",
            listener.local_addr().unwrap()
        ),
        "rsm.config.access.key.id=test".into(),
        "rsm.config.secret.access.key=test".into(),
    ];
    let config = BrokerConfig::of(
        &load(Inputs {
            set,
            ..Inputs::default()
        })
        .unwrap(),
    );
    let store = Cloud::open(
        Provider::S3,
        "bucket",
        "",
        &config.bucket,
        Threads::start().unwrap(),
    );
    (store.unwrap(), listener)
}

/// Returns after the head of the request.
async fn accept(listener: &TcpListener) -> TcpStream {
    let (mut peer, _) = listener.accept().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(peer.read_u8().await.unwrap());
    }
    peer
}

#[tokio::test]
async fn an_upload_shows_progress_before_its_response() {
    let (store, listener) = store_on_loopback().await;
    let attempt = Attempt::begin(&Arc::default());
    let began = attempt.last_moved();
    let mut body = vec![0; 1 << 20];
    let _running = store.put("a".into(), body.clone().into(), attempt.progress().clone());
    let mut peer = timeout(TIMEOUT, accept(&listener)).await.unwrap();
    peer.read_exact(&mut body).await.unwrap();
    assert!(attempt.last_moved() > began);
}

#[tokio::test]
async fn each_piece_of_a_download_is_progress() {
    let (store, listener) = store_on_loopback().await;
    let attempt = Attempt::begin(&Arc::default());
    let answer = store.get("a".into(), None, attempt.progress().clone());
    let mut peer = timeout(TIMEOUT, accept(&listener)).await.unwrap();
    for piece in [
        "HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n",
        "a",
        "b",
        "c",
    ] {
        let before = attempt.last_moved();
        peer.write_all(piece.as_bytes()).await.unwrap();
        let moved = async {
            while attempt.last_moved() == before {
                sleep(POLL).await;
            }
        };
        timeout(TIMEOUT, moved).await.unwrap();
    }
    assert_eq!(answer.await.unwrap(), "abc");
}
