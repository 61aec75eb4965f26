//! A network that delays a produce request beyond the death of its sender.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use super::process::BrokerProcess;
use super::waiting::eventually;

/// When the request of a killed run reaches the broker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Arrival {
    Before,
    /// After the next run has looked at the topic, and just before its first produce request.
    During,
    After,
}

pub const ARRIVALS: [Arrival; 3] = [Arrival::Before, Arrival::During, Arrival::After];

/// What happens to the next produce request.
enum Next {
    Pass,
    Hold,
    Held(Vec<u8>),
    /// It passes after this request.
    Follow(Vec<u8>),
}

#[derive(Clone)]
pub struct DelayingProxy {
    broker: SocketAddr,
    next: Arc<Mutex<Next>>,
}

impl DelayingProxy {
    /// Restarts the broker, so that it advertises the proxy.
    pub fn before(broker: &mut BrokerProcess) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let proxy = Self {
            broker: broker.address(),
            next: Arc::new(Mutex::new(Next::Pass)),
        };
        let accepting = proxy.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let proxy = accepting.clone();
                thread::spawn(move || proxy.forward(client));
            }
        });
        broker.stop();
        broker.start_with(&[&format!("advertised.listeners=PLAINTEXT://{address}")]);
        proxy
    }

    /// Kills `klamm LINE` when it has sent its first produce request, calls `meanwhile`, and runs the
    /// command again. It may fail once, if it asks for another run.
    pub fn kill_and_run_again(&self, line: &str, arrival: Arrival, meanwhile: impl FnOnce()) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_klamm"));
        command.args(line.split(' ')).stdin(Stdio::null());
        command.env("KLAMM_BOOTSTRAP_SERVER", self.broker.to_string());
        *self.next.lock().unwrap() = Next::Hold;
        let mut killed = command.spawn().unwrap();
        let request = eventually("a produce request", || match &*self.next.lock().unwrap() {
            Next::Held(request) => Some(request.clone()),
            _ => None,
        });
        killed.kill().unwrap();
        killed.wait().unwrap();
        meanwhile();
        match arrival {
            Arrival::Before => self.deliver(&request),
            Arrival::During => *self.next.lock().unwrap() = Next::Follow(request.clone()),
            Arrival::After => {}
        }
        let mut output = command.output().unwrap();
        if String::from_utf8_lossy(&output.stderr).contains("run the same command again") {
            assert_eq!(arrival, Arrival::During, "{output:?}");
            output = command.output().unwrap();
        }
        assert!(output.status.success(), "{arrival:?}: {output:?}");
        if arrival == Arrival::After {
            self.deliver(&request);
        }
    }

    /// Sends a request, and waits for its response.
    fn deliver(&self, request: &[u8]) {
        let mut broker = TcpStream::connect(self.broker).unwrap();
        broker.write_all(request).unwrap();
        read_frame(&mut broker).unwrap();
    }

    fn forward(&self, mut client: TcpStream) -> io::Result<()> {
        let mut broker = TcpStream::connect(self.broker)?;
        let (mut from, mut to) = (broker.try_clone()?, client.try_clone()?);
        thread::spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            to.shutdown(Shutdown::Both)
        });
        while let Ok(request) = read_frame(&mut client) {
            let is_produce = request[4..].starts_with(&[0, 0]);
            if is_produce {
                let mut next = self.next.lock().unwrap();
                match &*next {
                    Next::Hold => {
                        *next = Next::Held(request);
                        continue;
                    }
                    Next::Follow(earlier) => {
                        self.deliver(earlier);
                        *next = Next::Pass;
                    }
                    Next::Pass | Next::Held(_) => {}
                }
            }
            broker.write_all(&request)?;
        }
        broker.shutdown(Shutdown::Both)
    }
}

/// A frame with its length.
fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}
