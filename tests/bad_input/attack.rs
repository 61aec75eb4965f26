//! The broker under test, and a raw client connection.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use bytes::BufMut;

use crate::support::process::{BrokerProcess, Launch};
use crate::support::waiting::wait_until;
use crate::support::{Client, DEADLINE};

/// Memory that the allocator may keep after a burst, or return late on a busy machine.
const SLACK: u64 = 24 << 20;

/// A broker with a topic that ordinary clients use before, during and after the bad input.
pub struct Victim {
    pub broker: BrokerProcess,
    before: u64,
    before_with_files: u64,
    written: i64,
}

impl Victim {
    pub fn start(settings: &[&str]) -> Self {
        Self::launch(Launch::with(settings))
    }

    pub fn launch(launch: Launch) -> Self {
        let broker = launch.in_memory().start();
        let mut victim = Self {
            broker,
            before: 0,
            before_with_files: 0,
            written: 0,
        };
        Client::connect(victim.address()).make_topic("ordinary");
        for _ in 0..3 {
            victim.serves();
        }
        victim.before = victim.broker.memory();
        victim.before_with_files = victim.broker.reset_peak_memory();
        victim
    }

    pub fn address(&self) -> SocketAddr {
        self.broker.address()
    }

    pub fn attacker(&self) -> Attacker {
        Attacker::connect(self.address())
    }

    /// An ordinary client connects, writes, and reads its record.
    pub fn serves(&mut self) {
        let mut client = Client::connect(self.address());
        let value = format!("value {}", self.written);
        let offset = client.produce("ordinary", &[value.as_bytes()]);
        assert_eq!(offset, self.written, "the log has unexpected records");
        let read = client.read_from("ordinary", 0, offset);
        assert_eq!(read, [(offset, value.into_bytes())]);
        self.written += 1;
    }

    /// The records written so far by [`serves`](Self::serves).
    pub fn written(&self) -> i64 {
        self.written
    }

    /// Memory taken since the start, in bytes.
    pub fn growth(&self) -> u64 {
        self.broker.memory().saturating_sub(self.before)
    }

    /// Asserts that the peak since the start was at most `bytes` above the memory held then.
    pub fn used_at_most(&self, bytes: u64) {
        let peak = self
            .broker
            .peak_memory()
            .saturating_sub(self.before_with_files);
        assert!(
            peak <= bytes + SLACK,
            "the memory of the broker grew by {} MiB for a time",
            peak >> 20
        );
    }

    /// As [`still_works`](Self::still_works), where the test itself was allowed to write up to `end`.
    pub fn still_works_after(mut self, end: i64) {
        self.written = end;
        self.still_works();
    }

    /// As [`still_works`](Self::still_works), where the broker is expected to keep some of the
    /// input.
    pub fn serves_and_stops(mut self) {
        self.written = Client::connect(self.address())
            .try_fetch("ordinary", 0, 0, 1000)
            .expect("the topic exists")
            .high_watermark;
        self.serves();
        self.broker.stop();
    }

    /// The end of every test: the broker serves clients and has released the memory.
    pub fn still_works(mut self) {
        self.serves();
        wait_until("the memory of the attack is given back", || {
            self.growth() <= SLACK
        });
        assert!(self.broker.is_running());
        self.broker.stop();
    }
}

/// A raw connection to the broker.
pub struct Attacker {
    stream: TcpStream,
}

impl Attacker {
    pub fn connect(address: SocketAddr) -> Self {
        Self::try_connect(address).unwrap_or_else(|e| panic!("cannot connect: {e}"))
    }

    pub fn try_connect(address: SocketAddr) -> std::io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, DEADLINE)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.set_write_timeout(Some(DEADLINE))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream })
    }

    /// Sends bytes as they are. Ignores errors, because the broker may close the connection before
    /// it has read everything.
    pub fn send(&mut self, bytes: &[u8]) -> &mut Self {
        match self.stream.write_all(bytes) {
            Err(e) if !is_hang_up(e.kind()) => panic!("the attack cannot be sent: {e}"),
            _ => self,
        }
    }

    pub fn send_frame(&mut self, frame: &[u8]) -> &mut Self {
        let mut bytes = Vec::with_capacity(4 + frame.len());
        bytes.put_u32(frame.len() as u32);
        bytes.put_slice(frame);
        self.send(&bytes)
    }

    /// Closes the sending side.
    pub fn finish_sending(&mut self) -> &mut Self {
        let _ = self.stream.shutdown(Shutdown::Write);
        self
    }

    /// Asserts that the broker closes the connection without a response.
    pub fn is_closed(&mut self) {
        let mut answer = [0; 64];
        match self.stream.read(&mut answer) {
            Ok(0) => {}
            Ok(n) => panic!(
                "expected the broker to close the connection, got a response: {:02x?}",
                &answer[..n]
            ),
            Err(e) if is_hang_up(e.kind()) => {}
            Err(e) => panic!("expected the broker to close the connection: {e}"),
        }
    }

    /// The next response, without its length.
    pub fn receive_frame(&mut self) -> Vec<u8> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).expect("a response");
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream
            .read_exact(&mut frame)
            .expect("a complete response");
        frame
    }
}

fn is_hang_up(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionAborted
    )
}

/// The beginning of a request: API key, version, correlation id 7 and client id "x" (header version
/// 1).
pub fn header(key: i16, version: i16) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_i16(key);
    bytes.put_i16(version);
    bytes.put_i32(7);
    bytes.put_i16(1);
    bytes.put_u8(b'x');
    bytes
}
