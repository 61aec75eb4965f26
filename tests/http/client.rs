//! A small HTTP client. Each call has a connection of its own.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use base64::Engine;
use serde_json::Value;

use crate::support::node::DEADLINE;

#[derive(Clone)]
pub struct Http {
    pub address: SocketAddr,
    headers: Vec<(String, String)>,
}

#[derive(Debug, Default)]
pub struct HttpResponse {
    pub status: u16,
    /// With names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl Http {
    pub fn to(address: SocketAddr) -> Self {
        let headers = Vec::new();
        let plain = Self { address, headers }.with("host", &address.to_string());
        plain.with("content-type", "application/json")
    }

    /// Sets a header, or removes it if the value is empty.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut changed = self.clone();
        changed.headers.retain(|(other, _)| other != name);
        if !value.is_empty() {
            changed.headers.push((name.into(), value.into()));
        }
        changed
    }

    pub fn as_user(&self, user: &str, password: &str) -> Self {
        let encoded =
            base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"));
        self.with("authorization", &format!("Basic {encoded}"))
    }

    pub fn get(&self, path: &str) -> HttpResponse {
        self.call("GET", path, "")
    }

    pub fn post(&self, path: &str, body: impl ToString) -> HttpResponse {
        self.call("POST", path, body)
    }

    pub fn put(&self, path: &str, body: impl ToString) -> HttpResponse {
        self.call("PUT", path, body)
    }

    pub fn delete(&self, path: &str) -> HttpResponse {
        self.call("DELETE", path, "")
    }

    pub fn call(&self, method: &str, path: &str, body: impl ToString) -> HttpResponse {
        let answer = self.try_call(method, path, body);
        answer.unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    pub fn try_call(
        &self,
        method: &str,
        path: &str,
        body: impl ToString,
    ) -> std::io::Result<HttpResponse> {
        // First, because the node closes a connection that stays silent before its login.
        let request = self.request(method, path, body);
        let mut socket = self.connect()?;
        socket.get_mut().write_all(request.as_bytes())?;
        HttpResponse::read(&mut socket)
    }

    /// Announces a body, and does not send it.
    pub fn call_without_body(&self, method: &str, path: &str, length: usize) -> HttpResponse {
        let with_length = self.with("content-length", &length.to_string());
        let (mut socket, head) = (self.connect().unwrap(), with_length.head(method, path));
        socket.get_mut().write_all(head.as_bytes()).unwrap();
        HttpResponse::read(&mut socket).unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    pub fn connect(&self) -> std::io::Result<BufReader<TcpStream>> {
        let socket = TcpStream::connect(self.address)?;
        socket.set_read_timeout(Some(DEADLINE))?;
        Ok(BufReader::new(socket))
    }

    pub fn request(&self, method: &str, path: &str, body: impl ToString) -> String {
        let body = body.to_string();
        let with_length = self.with("content-length", &body.len().to_string());
        with_length.head(method, path) + &body
    }

    pub fn head(&self, method: &str, path: &str) -> String {
        let lines = self
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {value}\r\n"));
        format!(
            "{method} {path} HTTP/1.1\r\n{}\r\n",
            lines.collect::<String>()
        )
    }
}

impl HttpResponse {
    pub fn read(socket: &mut impl BufRead) -> std::io::Result<Self> {
        let mut answer = Self::read_head(socket)?;
        if answer.header("transfer-encoding") == "chunked" {
            while let Some(chunk) = read_chunk(socket)? {
                answer.body += &chunk;
            }
        } else {
            let length = answer.header("content-length").parse().unwrap_or(0);
            socket.take(length).read_to_string(&mut answer.body)?;
        }
        Ok(answer)
    }

    /// For a stream, whose parts [`read_chunk`] returns.
    pub fn read_head(socket: &mut impl BufRead) -> std::io::Result<Self> {
        let mut answer = Self {
            status: line(socket)?[9..12].parse().unwrap(),
            ..Self::default()
        };
        while let Some((name, value)) = line(socket)?.split_once(": ") {
            answer.headers.push((name.to_lowercase(), value.into()));
        }
        Ok(answer)
    }

    /// Empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        let found = self.headers.iter().find(|(other, _)| other == name);
        found.map_or("", |(_, value)| value)
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// The body of a success; null if there is none.
    #[track_caller]
    pub fn ok(&self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        if self.body.is_empty() {
            Value::Null
        } else {
            self.json()
        }
    }

    /// Checks the status and `error_code` of an error. Returns its message.
    #[track_caller]
    pub fn error(&self, code: u32) -> String {
        let status = if code < 1000 { code } else { code / 100 };
        let body = self.json();
        assert!(
            u32::from(self.status) == status && body["error_code"] == code,
            "expected {code}: {self:?}"
        );
        body["message"].as_str().unwrap().into()
    }
}

pub fn read_chunk(socket: &mut impl BufRead) -> std::io::Result<Option<String>> {
    let length = u64::from_str_radix(&line(socket)?, 16).unwrap();
    let mut chunk = String::new();
    socket.take(length).read_to_string(&mut chunk)?;
    line(socket)?;
    Ok((length > 0).then_some(chunk))
}

fn line(socket: &mut impl BufRead) -> std::io::Result<String> {
    let mut line = String::new();
    match socket.read_line(&mut line)? {
        0 => Err(std::io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(line.trim_end().into()),
    }
}
