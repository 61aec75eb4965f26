//! A minimal server that shows the lower bound of a broker's cost. It only reads frames, checks the
//! CRC, writes (`pwritev`), responds, and serves fetches from a memory map. It has no metadata
//! store, retention or recovery. Before it responds, it can wait for the disk ([`journal`]) or for
//! two other nodes ([`followers`]).
//!
//! `cargo run --release -p klamm-floor -- DIRECTORY 9092`

mod followers;
mod journal;
mod partition;
mod wire;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, RwLock};
use std::time::Duration;
use std::{fs, io};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use clap::Parser;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, BrokerId, CreateTopicsRequest,
    CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, FetchRequest, MetadataRequest,
    MetadataResponse, ProduceRequest, ProduceResponse, RequestHeader,
    api_versions_response::ApiVersion, create_topics_response::CreatableTopicResult,
    delete_topics_response::DeletableTopicResult, metadata_response::*, produce_response::*,
};
use kafka_protocol::protocol::{StrBytes, decode_request_header_from_buffer};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

use followers::Followers;
use journal::Journal;
use partition::Partition;
use wire::{Fallible, decode, frame, put_uvarint, take_frame, write_all};

/// The allocator of klamm, so that the difference is the work.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const HOST: &str = "127.0.0.1";
/// The supported APIs, with their lowest and highest version.
const APIS: [(ApiKey, i16, i16); 6] = [
    (ApiKey::Produce, 9, 12),
    (ApiKey::Fetch, 12, 12),
    (ApiKey::Metadata, 12, 12),
    (ApiKey::ApiVersions, 0, 3),
    (ApiKey::CreateTopics, 7, 7),
    (ApiKey::DeleteTopics, 6, 6),
];
/// Address space that the maps of one topic may take together, in bytes.
const MAPPED_MAX: usize = 16 << 40;

#[derive(Parser)]
struct Options {
    directory: PathBuf,
    /// The port for clients. The other nodes use the next one
    port: u16,
    /// The ports of the other nodes, which get a copy of every record
    others: Vec<u16>,
    /// Respond when the records are on the disk
    #[arg(long)]
    durable: bool,
}

struct Floor {
    directory: PathBuf,
    /// The ports of all nodes, in the order of their ids.
    ports: Vec<u16>,
    journal: Option<Arc<Journal>>,
    topics: RwLock<HashMap<String, Arc<Vec<Partition>>>>,
}

#[tokio::main]
async fn main() -> Fallible<()> {
    let options = Options::parse();
    fs::create_dir_all(&options.directory)?;
    let journal = || Journal::start(&options.directory.join("journal"));
    let mut ports = [&[options.port], &options.others[..]].concat();
    ports.sort_unstable();
    let floor = Arc::new(Floor {
        journal: options.durable.then(journal).transpose()?,
        directory: options.directory,
        ports,
        topics: RwLock::default(),
    });
    let leaders = TcpListener::bind((HOST, options.port + 1)).await?;
    let clients = TcpListener::bind((HOST, options.port)).await?;
    loop {
        let (accepted, others) = tokio::select! {
            accepted = clients.accept() => (accepted?, &options.others[..]),
            accepted = leaders.accept() => (accepted?, &[][..]),
        };
        let addresses = others.iter().map(|port| (HOST, port + 1));
        let followers = Followers::connect(addresses).await?;
        let floor = floor.clone();
        tokio::spawn(async move {
            if let Err(error) = floor.serve(accepted.0, followers).await {
                eprintln!("connection: {error}");
            }
        });
    }
}

impl Floor {
    async fn serve(&self, mut stream: TcpStream, mut followers: Followers) -> Fallible<()> {
        stream.set_nodelay(true)?;
        let mut input = BytesMut::with_capacity(64 << 10);
        let (mut frames, mut out) = (Vec::new(), Vec::new());
        while stream.read_buf(&mut input).await? > 0 {
            frames.extend(std::iter::from_fn(|| take_frame(&mut input)));
            followers.send(&frames).await?;
            let round = self.journal.as_ref().map(|journal| journal.add(&frames));
            let count = frames.len();
            for mut frame in frames.drain(..) {
                frame.advance(4);
                let header = decode_request_header_from_buffer(&mut frame)?;
                if header.request_api_key == ApiKey::Fetch as i16 {
                    self.fetch(&mut stream, &header, frame, &mut out).await?;
                } else if let Some(answer) = self.answer(&header, frame)? {
                    out.push(answer);
                }
            }
            if let Some((journal, round)) = self.journal.as_ref().zip(round) {
                journal.written(round).await;
            }
            followers.responded(count).await?;
            write_all(&mut stream, &mut out).await?;
            input.reserve(64 << 10);
        }
        Ok(())
    }

    fn answer(&self, header: &RequestHeader, body: Bytes) -> Fallible<Option<Bytes>> {
        Ok(
            match ApiKey::try_from(header.request_api_key).map_err(|()| "an unknown API")? {
                ApiKey::Produce => return self.produce(header, body),
                ApiKey::ApiVersions => {
                    let row = |(api, min, max): (ApiKey, i16, i16)| {
                        ApiVersion::default()
                            .with_api_key(api as i16)
                            .with_min_version(min)
                            .with_max_version(max)
                    };
                    let keys = APIS.map(row).to_vec();
                    Some(frame::<ApiVersionsRequest>(
                        header,
                        &ApiVersionsResponse::default().with_api_keys(keys),
                    )?)
                }
                ApiKey::Metadata => Some(frame::<MetadataRequest>(header, &self.metadata())?),
                ApiKey::CreateTopics => {
                    let mut results = Vec::new();
                    for topic in decode::<CreateTopicsRequest>(header, body)?.topics {
                        self.create(&topic.name, topic.num_partitions as usize)?;
                        results.push(CreatableTopicResult::default().with_name(topic.name));
                    }
                    Some(frame::<CreateTopicsRequest>(
                        header,
                        &CreateTopicsResponse::default().with_topics(results),
                    )?)
                }
                ApiKey::DeleteTopics => {
                    let names: Vec<_> = decode::<DeleteTopicsRequest>(header, body)?
                        .topics
                        .into_iter()
                        .filter_map(|t| t.name)
                        .collect();
                    for name in &names {
                        self.topics
                            .write()
                            .expect("no panics")
                            .remove(name.as_str());
                        fs::remove_dir_all(self.directory.join(name.as_str()))?;
                    }
                    let results = names
                        .into_iter()
                        .map(|name| DeletableTopicResult::default().with_name(Some(name)))
                        .collect();
                    Some(frame::<DeleteTopicsRequest>(
                        header,
                        &DeleteTopicsResponse::default().with_responses(results),
                    )?)
                }
                _ => return Err("an API that is not served".into()),
            },
        )
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = |(id, port): (i32, &u16)| {
            MetadataResponseBroker::default()
                .with_node_id(BrokerId(id))
                .with_host(StrBytes::from_static_str(HOST))
                .with_port((*port).into())
        };
        let partition = |index| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(BrokerId(1 + index % self.ports.len() as i32))
        };
        let topic = |(name, partitions): (&String, &Arc<Vec<Partition>>)| {
            MetadataResponseTopic::default()
                .with_name(Some(StrBytes::from_string(name.clone()).into()))
                .with_partitions((0..partitions.len() as i32).map(partition).collect())
        };
        let topics = self
            .topics
            .read()
            .expect("no panics")
            .iter()
            .map(topic)
            .collect();
        MetadataResponse::default()
            .with_brokers((1..).zip(&self.ports).map(broker).collect())
            .with_topics(topics)
    }

    fn create(&self, name: &str, count: usize) -> Fallible<()> {
        let directory = self.directory.join(name);
        fs::create_dir_all(&directory)?;
        let size = MAPPED_MAX / count.max(64);
        let open = |index: usize| Partition::create(&directory.join(index.to_string()), size);
        let partitions = (0..count).map(open).collect::<io::Result<Vec<_>>>()?;
        self.topics
            .write()
            .expect("no panics")
            .insert(name.to_owned(), Arc::new(partitions));
        Ok(())
    }

    fn topic(&self, name: &str) -> Fallible<Arc<Vec<Partition>>> {
        Ok(self
            .topics
            .read()
            .expect("no panics")
            .get(name)
            .ok_or("an unknown topic")?
            .clone())
    }

    fn produce(&self, header: &RequestHeader, body: Bytes) -> Fallible<Option<Bytes>> {
        let request = decode::<ProduceRequest>(header, body)?;
        let mut response = ProduceResponse::default();
        for data in request.topic_data {
            let topic = self.topic(&data.name)?;
            let mut results = Vec::new();
            for one in data.partition_data {
                let partition = topic
                    .get(one.index as usize)
                    .ok_or("an unknown partition")?;
                let base_offset = partition.append(&one.records.ok_or("no records")?)?;
                results.push(
                    PartitionProduceResponse::default()
                        .with_index(one.index)
                        .with_base_offset(base_offset),
                );
            }
            response.responses.push(
                TopicProduceResponse::default()
                    .with_name(data.name)
                    .with_partition_responses(results),
            );
        }
        Ok(if request.acks == 0 {
            None
        } else {
            Some(frame::<ProduceRequest>(header, &response)?)
        })
    }

    async fn fetch(
        &self,
        stream: &mut TcpStream,
        header: &RequestHeader,
        body: Bytes,
        out: &mut Vec<Bytes>,
    ) -> Fallible<()> {
        let request = decode::<FetchRequest>(header, body)?;
        let [topic] = &request.topics[..] else {
            return Err("one topic a fetch".into());
        };
        let [wanted] = &topic.partitions[..] else {
            return Err("one partition a fetch".into());
        };
        let topics = self.topic(&topic.topic)?;
        let partition = topics
            .get(wanted.partition as usize)
            .ok_or("an unknown partition")?;
        let arrived = partition.arrived.notified();
        let (mut records, mut end) = partition.read(wanted);
        if records.is_empty() && request.max_wait_ms > 0 {
            write_all(stream, out).await?;
            let _ =
                tokio::time::timeout(Duration::from_millis(request.max_wait_ms as u64), arrived)
                    .await;
            (records, end) = partition.read(wanted);
        }
        let mut head = BytesMut::with_capacity(128 + topic.topic.len());
        head.put_u32(0);
        head.put_i32(header.correlation_id);
        head.put_u8(0); // tagged fields of the header
        head.put_bytes(0, 4 + 2 + 4); // throttle time, error code, session
        head.put_u8(2); // one topic
        put_uvarint(&mut head, topic.topic.len() + 1);
        head.put_slice(topic.topic.as_bytes());
        head.put_u8(2); // one partition
        head.put_i32(wanted.partition);
        head.put_i16(0);
        head.put_i64(end);
        head.put_i64(end);
        head.put_i64(0); // log start
        head.put_u8(0); // aborted transactions: null
        head.put_i32(-1); // preferred read replica
        put_uvarint(&mut head, records.len() + 1);
        let tail = Bytes::from_static(&[0, 0, 0]); // tagged fields of partition, topic and answer
        let length = head.len() - 4 + records.len() + tail.len();
        head[..4].copy_from_slice(&(length as u32).to_be_bytes());
        out.extend([head.freeze(), records, tail]);
        Ok(())
    }
}
