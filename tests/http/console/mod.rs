//! The API and the files of the console. `tests/console/` drives its pages in a browser.

mod administration;
mod events;
mod files;
mod messages;
mod repairs;
mod rights;

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::client::{Http, HttpResponse};

struct Api(Http);

/// All lines of an answer with messages, joined.
struct Page {
    head: Value,
    messages: Vec<Value>,
    cursor: Value,
}

impl Api {
    fn of(address: SocketAddr) -> Self {
        Self(Http::to(address))
    }

    fn call(&self, method: &str, path: &str, body: Value) -> HttpResponse {
        self.0.call(method, &format!("/console/api/{path}"), body)
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        self.0.get(&format!("/console/api/{path}")).ok()
    }

    #[track_caller]
    fn post(&self, path: &str, body: Value) -> Value {
        self.call("POST", path, body).ok()
    }

    #[track_caller]
    fn create(&self, topic: &str, partitions: i32) {
        self.post("topics", json!({ "name": topic, "partitions": partitions }));
    }

    #[track_caller]
    fn produce(&self, topic: &str, record: Value) -> Value {
        self.post(&format!("topics/{topic}/messages"), record)
    }

    #[track_caller]
    fn read(&self, topic: &str, query: Value) -> Page {
        let answer = self.call("POST", &format!("topics/{topic}/read"), query);
        assert_eq!(answer.status, 200, "{answer:?}");
        let lines: Vec<Value> = answer
            .body
            .lines()
            .map(|it| serde_json::from_str(it).unwrap())
            .collect();
        let last = lines.last().unwrap();
        assert_eq!(last["done"], true, "{last}");
        let messages = lines[1..]
            .iter()
            .flat_map(|it| it["messages"].as_array().unwrap());
        Page {
            head: lines[0].clone(),
            messages: messages.cloned().collect(),
            cursor: last["cursor"].clone(),
        }
    }

    /// The values on all pages.
    #[track_caller]
    fn values(&self, topic: &str, mut query: Value) -> Vec<String> {
        let mut all = Vec::new();
        while query["cursor"] != json!([]) {
            let page = self.read(topic, query.clone());
            all.extend(page.values());
            query["cursor"] = page.cursor;
        }
        all
    }
}

impl Page {
    fn values(&self) -> Vec<String> {
        let texts = self
            .messages
            .iter()
            .map(|it| it["value"]["text"].as_str().unwrap_or("null"));
        texts.map(str::to_owned).collect()
    }
}

/// One field of each row.
fn column(rows: &Value, name: &str) -> Value {
    rows.as_array()
        .unwrap()
        .iter()
        .map(|row| row[name].clone())
        .collect()
}
