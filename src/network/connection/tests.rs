//! A connection against a broker that stops answering.

use std::time::Duration;

use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::Encodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::{sleep, timeout};

use super::{Address, ClientError, ClientOptions, Connection};

const VERSION: i16 = 4;
const LIMIT: Duration = Duration::from_millis(200);

async fn respond(broker: &mut DuplexStream) {
    let mut request = vec![0; broker.read_u32().await.unwrap() as usize];
    broker.read_exact(&mut request).await.unwrap();
    let mut response = request[4..8].to_vec();
    ApiVersionsResponse::default()
        .encode(&mut response, VERSION)
        .unwrap();
    broker.write_u32(response.len() as u32).await.unwrap();
    broker.write_all(&response).await.unwrap();
}

async fn connect() -> (Connection, DuplexStream) {
    let (ours, mut broker) = duplex(4096);
    let (address, options) = (Address::new("broker", 1), ClientOptions::default());
    let (connection, ()) = tokio::join!(
        Connection::over_pipe(ours, &address, &options),
        respond(&mut broker)
    );
    (connection.unwrap(), broker)
}

async fn ask(connection: &Connection) -> Result<ApiVersionsResponse, ClientError> {
    connection
        .send_version(&ApiVersionsRequest::default(), VERSION)
        .await
}

#[tokio::test]
async fn timeout_ends_the_use_but_other_requests_get_their_responses() {
    let (connection, mut broker) = connect().await;
    let request = ApiVersionsRequest::default();
    let (patient, ()) = tokio::join!(ask(&connection), async {
        let error = connection.send_within(&request, VERSION, LIMIT).await;
        assert!(matches!(error, Err(ClientError::Timeout { .. })));
        respond(&mut broker).await;
        respond(&mut broker).await;
    });
    assert!(patient.is_ok() && !connection.is_usable());
}

#[tokio::test]
async fn own_timeout_of_a_caller_ends_the_use() {
    let (connection, _broker) = connect().await;
    assert!(timeout(LIMIT, ask(&connection)).await.is_err());
    sleep(Duration::from_secs(1)).await;
    assert!(!connection.is_usable());
}

#[tokio::test]
async fn silence_fails_all_requests_and_closes_the_socket() {
    let (connection, mut broker) = connect().await;
    connection.watch(LIMIT);
    sleep(2 * LIMIT).await;
    assert!(connection.is_usable(), "no request waits");
    let (first, second) = tokio::join!(ask(&connection), ask(&connection));
    for error in [first.unwrap_err(), second.unwrap_err()] {
        assert!(
            matches!(error, ClientError::Silent { .. }) && error.is_retriable(),
            "{error}"
        );
    }
    assert!(!connection.is_usable());
    let closed = timeout(Duration::from_secs(30), broker.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok());
}
