//! The four requests of S3, on loopback. A test can count them, hold them back, or replace their answers.
//! It checks no signature, so it also serves as the XML API of Google.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

pub const ACCESS_KEY: &str = "THEACCESSKEYOFTHETEST";
pub const SECRET_KEY: &str = "the-secret-key-of-the-test";
const TIME: &str = "2026-01-01T00:00:00.000Z";

pub struct Mock {
    address: SocketAddr,
    shared: Arc<(Mutex<State>, Condvar)>,
}

pub struct Request {
    /// The method and the path.
    pub line: String,
    headers: Vec<String>,
    pub body: Vec<u8>,
}

impl Request {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

/// What happens in place of the usual answer.
pub enum Fault {
    /// The status, further headers, and the body.
    ResponseFuture(u16, String, String),
    /// The connection ends after half of the body.
    Cut,
}

/// How a request for a range is answered.
#[derive(Clone, Copy, Debug, Default)]
pub enum Ranges {
    #[default]
    Right,
    /// Like `rclone serve s3`.
    WithStatus200,
    /// With the whole object.
    Ignored,
    /// With the right headers, and the first bytes of the object.
    FromStart,
}

pub type Rule = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

#[derive(Default)]
pub struct State {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The method and the path of each request, also of those that wait.
    pub requests: Vec<String>,
    /// The status and the body of all answers.
    pub error: Option<(u16, String)>,
    pub rule: Option<Rule>,
    /// The most objects in a page of a listing.
    pub page: Option<usize>,
    pub latency: Duration,
    pub ranges: Ranges,
    /// While it is set, it collects the new objects, and listings lack them.
    pub unlisted: Option<BTreeSet<String>>,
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
        Self::with_tls(None)
    }

    pub fn with_tls(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self {
            address: listener.local_addr().unwrap(),
            shared: Arc::default(),
        };
        let shared = mock.shared.clone();
        thread::spawn(move || {
            let runs = |_: &io::Result<TcpStream>| !shared.0.lock().is_stopped;
            for stream in listener.incoming().take_while(runs).flatten() {
                let (shared, tls) = (shared.clone(), tls.clone());
                let _ = stream.set_nodelay(true);
                thread::spawn(move || match tls {
                    Some(tls) => serve(
                        StreamOwned::new(ServerConnection::new(tls).unwrap(), stream),
                        &shared,
                    ),
                    None => serve(stream, &shared),
                });
            }
        });
        mock
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn set_rule(&self, rule: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        self.state().rule = Some(Box::new(rule));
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

fn serve(stream: impl Read + Write, (state, released): &(Mutex<State>, Condvar)) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let headers: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let Some((line, _)) = headers.first().and_then(|line| line.rsplit_once(' ')) else {
            return Ok(());
        };
        let mut request = Request {
            line: decoded(line),
            headers,
            body: Vec::new(),
        };
        request.body = vec![
            0;
            request
                .header("content-length")
                .map_or(0, |it| it.parse().unwrap())
        ];
        reader.read_exact(&mut request.body)?;
        let mut state = state.lock();
        state.requests.push(request.line.clone());
        released.wait_while(&mut state, |it| it.is_held);
        let fault = state.rule.as_mut().and_then(|rule| rule(&request));
        let is_cut = matches!(fault, Some(Fault::Cut));
        let (status, more, body) = match fault {
            Some(Fault::ResponseFuture(status, more, body)) => (status, more, body.into_bytes()),
            _ => state.answer(request),
        };
        let latency = state.latency;
        drop(state);
        thread::sleep(latency);
        let head = format!(
            "HTTP/1.1 {status} -\r\netag: \"0\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{more}content-length: {}\r\n\r\n",
            body.len()
        );
        let sent = if is_cut { body.len() / 2 } else { body.len() };
        reader
            .get_mut()
            .write_all(&[head.as_bytes(), &body[..sent]].concat())?;
        if is_cut {
            return Ok(());
        }
    }
}

fn decoded(line: &str) -> String {
    let mut parts = line.split('%');
    let mut plain = parts.next().unwrap().to_owned();
    for part in parts {
        plain.push(u8::from_str_radix(&part[..2], 16).unwrap().into());
        plain += &part[2..];
    }
    plain
}

impl State {
    /// The status, further headers, and the body.
    fn answer(&mut self, request: Request) -> (u16, String, Vec<u8>) {
        let plain = |status: u16, body: String| (status, String::new(), body.into_bytes());
        if let Some((status, body)) = self.error.clone() {
            return plain(status, body);
        }
        let (method, target) = request.line.split_once(" /bucket").unwrap();
        let name = target.trim_start_matches('/');
        if method == "PUT" {
            self.objects.insert(name.to_owned(), request.body);
            if let Some(unlisted) = &mut self.unlisted {
                unlisted.insert(name.to_owned());
            }
            return plain(200, String::new());
        }
        if method == "POST" {
            return plain(200, self.delete(&String::from_utf8(request.body).unwrap()));
        }
        if let Some((_, query)) = target.split_once('?') {
            return plain(200, self.list(query));
        }
        let Some(object) = self.objects.get(name) else {
            return plain(404, "<Error><Code>NoSuchKey</Code></Error>".into());
        };
        if method == "DELETE" {
            self.objects.remove(name);
            return plain(204, String::new());
        }
        let range = request
            .header("range")
            .and_then(|it| it.strip_prefix("bytes="));
        let Some((first, last)) = range.and_then(|it| it.split_once('-')) else {
            return (200, String::new(), object.clone());
        };
        let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
        let header = format!("content-range: bytes {first}-{last}/{}\r\n", object.len());
        match self.ranges {
            Ranges::Right => (206, header, object[first..=last].to_vec()),
            Ranges::WithStatus200 => (200, header, object[first..=last].to_vec()),
            Ranges::Ignored => (200, String::new(), object.clone()),
            Ranges::FromStart => (206, header, object[..=last - first].to_vec()),
        }
    }

    fn list(&self, query: &str) -> String {
        let value = |name: &str| {
            query
                .split('&')
                .find_map(|it| it.strip_prefix(name))
                .unwrap_or_default()
        };
        let found = self
            .objects
            .range(value("continuation-token=").to_owned()..);
        let is_listed = |name: &String| self.unlisted.as_ref().is_none_or(|it| !it.contains(name));
        let mut found =
            found.filter(|(name, _)| name.starts_with(value("prefix=")) && is_listed(name));
        let page = found.by_ref().take(self.page.unwrap_or(usize::MAX));
        let page = page.map(|(name, bytes)| {
            format!(
                "<Contents><Key>{name}</Key><Size>{}</Size><LastModified>{TIME}</LastModified></Contents>",
                bytes.len()
            )
        });
        let mut listing: String = page.collect();
        if let Some((next, _)) = found.next() {
            listing += &format!(
                "<IsTruncated>true</IsTruncated><NextContinuationToken>{next}</NextContinuationToken>"
            );
        }
        format!("<ListBucketResult>{listing}</ListBucketResult>")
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
