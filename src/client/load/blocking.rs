//! One blocking connection with one request at a time, for measurements that time single requests or need
//! the broker's versions.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, InitProducerIdRequest, ProducerId as WireProducerId, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};

use super::error::{BenchError, Result};
use super::frame::{self, LENGTH_LEN};
use klamm_base::ids::{ProducerEpoch, ProducerId};

/// Kafka needs time to create thousands of partitions.
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_LEN_MAX: usize = 64 << 20;

/// Pause before asking again for an expected state.
pub(super) const POLL: Duration = Duration::from_millis(5);

const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;

pub struct Blocking {
    socket: TcpStream,
    address: String,
    versions: Vec<(i16, i16, i16)>,
}

impl Blocking {
    /// Connects and reads the versions that the broker supports.
    pub fn connect(address: &str) -> Result<Self> {
        let io = |operation| {
            move |source| BenchError::Io {
                address: address.to_owned(),
                operation,
                source,
            }
        };
        let resolved: Vec<_> = address.to_socket_addrs().map_err(io("resolve"))?.collect();
        // The name may resolve first to an IPv6 address without a listener.
        let mut attempts = resolved
            .iter()
            .map(|one| TcpStream::connect_timeout(one, CONNECT_TIMEOUT));
        let first = attempts
            .next()
            .ok_or_else(|| BenchError::Usage(format!("{address} has no address")))?;
        let socket = first
            .or_else(|error| attempts.find_map(Result::ok).ok_or(error))
            .map_err(io("connect"))?;
        socket.set_nodelay(true).map_err(io("set TCP_NODELAY"))?;
        socket
            .set_read_timeout(Some(TIMEOUT))
            .map_err(io("set a timeout"))?;
        let mut opened = Self {
            socket,
            address: address.to_owned(),
            versions: Vec::new(),
        };
        let answer = opened.call_at(&ApiVersionsRequest::default(), 0)?;
        refused(ApiKey::ApiVersions, answer.error_code, None)?;
        opened.versions = answer
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version, api.max_version))
            .collect();
        Ok(opened)
    }

    /// The highest version between `lowest` and `highest` that the broker supports.
    pub fn version(&self, api: ApiKey, lowest: i16, highest: i16) -> Result<i16> {
        let served = self.versions.iter().find(|(key, ..)| *key == api as i16);
        let version = served.map(|(_, min, max)| ((*max).min(highest), *min));
        match version {
            Some((version, min)) if version >= min.max(lowest) => Ok(version),
            _ => Err(BenchError::Version {
                address: self.address.clone(),
                api,
                served: served.map_or("not at all".to_owned(), |(_, min, max)| {
                    format!("{min}–{max}")
                }),
                needed: format!("{lowest}–{highest}"),
            }),
        }
    }

    /// Sends a request in the highest version between `lowest` and `highest` that the broker
    /// supports.
    pub fn call<R: Request>(
        &mut self,
        request: &R,
        lowest: i16,
        highest: i16,
    ) -> Result<R::Response> {
        let api = ApiKey::try_from(R::KEY).expect("every request type of the crate has a key");
        let version = self.version(api, lowest, highest)?;
        self.call_at(request, version)
    }

    pub fn call_at<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        self.send::<R>(&frame::encode(request, version), version)
    }

    /// Sends a frame with an `R` in `version`, and reads the response.
    pub fn send<R: Request>(&mut self, frame: &[u8], version: i16) -> Result<R::Response> {
        let api = ApiKey::try_from(R::KEY).expect("every request type of the crate has a key");
        let io = |operation, source| BenchError::Io {
            address: self.address.clone(),
            operation,
            source,
        };
        let malformed = |what| BenchError::Malformed { api, what };
        self.socket.write_all(frame).map_err(|e| io("write", e))?;
        let mut length = [0; LENGTH_LEN];
        self.socket
            .read_exact(&mut length)
            .map_err(|e| io("read", e))?;
        let length = i32::from_be_bytes(length) as usize;
        if length > ANSWER_LEN_MAX {
            return Err(malformed(format!("a frame of {length} bytes")));
        }
        let mut body = vec![0; length];
        self.socket
            .read_exact(&mut body)
            .map_err(|e| io("read", e))?;
        let mut body = Bytes::from(body);
        ResponseHeader::decode(&mut body, R::Response::header_version(version))
            .map_err(|e| malformed(e.to_string()))?;
        let answer =
            R::Response::decode(&mut body, version).map_err(|e| malformed(e.to_string()))?;
        match body.remaining() {
            0 => Ok(answer),
            n => Err(malformed(format!("{n} bytes after its end"))),
        }
    }

    /// A producer id for an idempotent producer.
    pub fn init_producer_id(&mut self) -> Result<(ProducerId, ProducerEpoch)> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(60_000)
            .with_producer_id(WireProducerId(-1))
            .with_producer_epoch(-1);
        let start = Instant::now();
        loop {
            let answer = self.call(&request, 0, 4)?;
            // A broker that has just started first gets its block of ids.
            if answer.error_code == COORDINATOR_LOAD_IN_PROGRESS && start.elapsed() < TIMEOUT {
                std::thread::sleep(POLL);
                continue;
            }
            refused(ApiKey::InitProducerId, answer.error_code, None)?;
            return Ok((answer.producer_id.0, answer.producer_epoch));
        }
    }
}

pub fn refused(api: ApiKey, code: i16, detail: Option<String>) -> Result<()> {
    if code == 0 {
        Ok(())
    } else {
        Err(BenchError::Refused { api, code, detail })
    }
}
