//! The four requests of S3, on loopback. A test can count them, hold them back, or replace their answers.
//! It checks no signature.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

pub const ACCESS_KEY: &str = "THEACCESSKEYOFTHETEST";
pub const SECRET_KEY: &str = "the-secret-key-of-the-test";
const TIME: &str = "2026-01-01T00:00:00.000Z";

pub struct Mock {
    address: SocketAddr,
    shared: Arc<(Mutex<State>, Condvar)>,
}

#[derive(Default)]
pub struct State {
    objects: BTreeMap<String, Vec<u8>>,
    /// The method and the path of each request, also of those that wait.
    pub requests: Vec<String>,
    /// The status and the body of all answers.
    pub error: Option<(u16, String)>,
    pub latency: Duration,
    is_held: bool,
    is_stopped: bool,
}

/// The keys for a server on loopback. With them, the library asks no other host for credentials.
pub fn settings(address: SocketAddr, secret: &str) -> Vec<String> {
    vec![
        "remote.log.storage.url=s3://bucket/klamm".into(),
        format!("rsm.config.endpoint=http://{address}"),
        format!("rsm.config.access.key.id={ACCESS_KEY}"),
        format!("rsm.config.secret.access.key={secret}"),
    ]
}

impl Mock {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self {
            address: listener.local_addr().unwrap(),
            shared: Arc::default(),
        };
        let shared = mock.shared.clone();
        thread::spawn(move || {
            let runs = |_: &io::Result<TcpStream>| !shared.0.lock().is_stopped;
            for stream in listener.incoming().take_while(runs).flatten() {
                let shared = shared.clone();
                thread::spawn(move || serve(stream, &shared));
            }
        });
        mock
    }

    pub fn settings(&self) -> Vec<String> {
        settings(self.address, SECRET_KEY)
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.shared.0.lock()
    }

    /// While it holds them, requests get no answer.
    pub fn hold(&self, is_held: bool) {
        self.state().is_held = is_held;
        self.shared.1.notify_all();
    }

    /// The GET requests for objects with this ending.
    pub fn gets(&self, ending: &str) -> usize {
        let is_it = |it: &&String| it.starts_with("GET") && it.ends_with(ending);
        self.state().requests.iter().filter(is_it).count()
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        self.hold(false);
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(stream: TcpStream, (state, released): &(Mutex<State>, Condvar)) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(&stream);
    loop {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let Some((request, _)) = head.first().and_then(|line| line.rsplit_once(' ')) else {
            return Ok(());
        };
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body = vec![0; header("content-length: ").map_or(0, |it| it.parse().unwrap())];
        reader.read_exact(&mut body)?;
        let mut state = state.lock();
        state.requests.push(request.to_owned());
        released.wait_while(&mut state, |it| it.is_held);
        let (status, more, body) = state.answer(request, header("range: bytes="), body);
        let latency = state.latency;
        drop(state);
        thread::sleep(latency);
        let head = format!(
            "HTTP/1.1 {status} -\r\netag: \"0\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{more}content-length: {}\r\n\r\n",
            body.len()
        );
        (&stream).write_all(&[head.as_bytes(), &body].concat())?;
    }
}

impl State {
    /// The status, further headers, and the body.
    fn answer(
        &mut self,
        request: &str,
        range: Option<&str>,
        body: Vec<u8>,
    ) -> (u16, String, Vec<u8>) {
        let plain = |status: u16, body: String| (status, String::new(), body.into_bytes());
        if let Some((status, body)) = self.error.clone() {
            return plain(status, body);
        }
        let (method, target) = request.split_once(" /bucket").unwrap();
        let name = target.trim_start_matches('/');
        if method == "PUT" {
            self.objects.insert(name.to_owned(), body);
            return plain(200, String::new());
        }
        if method == "POST" {
            return plain(200, self.delete(&String::from_utf8(body).unwrap()));
        }
        if let Some((_, prefix)) = target.split_once("prefix=") {
            return plain(200, self.list(&prefix.replace("%2F", "/")));
        }
        let Some(object) = self.objects.get(name) else {
            return plain(404, "<Error><Code>NoSuchKey</Code></Error>".into());
        };
        let Some((first, last)) = range.and_then(|it| it.split_once('-')) else {
            return (200, String::new(), object.clone());
        };
        let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
        let header = format!("content-range: bytes {first}-{last}/{}\r\n", object.len());
        (206, header, object[first..=last].to_vec())
    }

    fn list(&self, prefix: &str) -> String {
        let found = self
            .objects
            .iter()
            .filter(|(name, _)| name.starts_with(prefix));
        let found = found.map(|(name, bytes)| {
            format!(
                "<Contents><Key>{name}</Key><Size>{}</Size><LastModified>{TIME}</LastModified></Contents>",
                bytes.len()
            )
        });
        format!(
            "<ListBucketResult>{}</ListBucketResult>",
            found.collect::<String>()
        )
    }

    fn delete(&mut self, request: &str) -> String {
        let mut deleted = String::new();
        for rest in request.split("<Key>").skip(1) {
            let (name, _) = rest.split_once('<').unwrap();
            self.objects.remove(name);
            deleted += &format!("<Deleted><Key>{name}</Key></Deleted>");
        }
        format!("<DeleteResult>{deleted}</DeleteResult>")
    }
}
