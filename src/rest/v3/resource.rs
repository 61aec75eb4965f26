//! The JSON that all resources share: their kind, URL and name, the ids of their parents, and links. Pure.

use std::fmt::{Display, Write};

use serde_json::Value;

use klamm_base::ids::BrokerId;
use klamm_web::response::{self, escaped};
use klamm_web::{Response, header};

/// Where a resource is in the tree below its cluster.
#[derive(Clone)]
pub struct Place {
    pub url: String,
    /// Empty for resources without a `resource_name`.
    pub crn: String,
    /// The fields with its id and those of its parents.
    ids: Object,
}

/// Fields as text, in their order. A large list would need many times the memory as [`Value`]s.
#[derive(Clone, Default)]
pub struct Object(String);

/// A list is never split into pages.
pub struct List {
    text: String,
    is_empty: bool,
}

impl Place {
    /// `root` ends with `/v3`.
    pub fn cluster(root: &str, id: &str) -> Self {
        let root = Self {
            url: root.into(),
            crn: "crn://".into(),
            ids: Object::default(),
        };
        root.child("clusters", "kafka", "cluster_id", id.into())
    }

    /// The item `id` of the list `path`. `word` stands for it in the resource name.
    pub fn child(&self, path: &str, word: &str, field: &str, id: Value) -> Self {
        let text = id.as_str().map_or_else(|| id.to_string(), str::to_owned);
        Self {
            url: format!("{}/{path}/{}", self.url, escaped(&text)),
            crn: format!("{}/{word}={}", self.crn, text.trim_matches('/')),
            ids: self.ids.clone().with(field, id),
        }
    }

    /// A resource that exists once for this one.
    pub fn single(&self, path: &str, word: &str) -> Self {
        Self {
            url: self.below(path),
            crn: format!("{}/{word}", self.crn),
            ids: self.ids.clone(),
        }
    }

    pub fn broker(&self, id: BrokerId) -> Self {
        self.child("brokers", "broker", "broker_id", id.into())
    }

    pub fn topic(&self, name: &str) -> Self {
        self.child("topics", "topic", "topic_name", name.into())
    }

    pub fn partition(&self, number: i32) -> Self {
        self.child("partitions", "partition", "partition_id", number.into())
    }

    pub fn below(&self, path: &str) -> String {
        format!("{}/{path}", self.url)
    }

    pub fn object(&self, kind: &str) -> Object {
        let mut metadata = Object::default().with("self", self.url.as_str());
        if !self.crn.is_empty() {
            metadata = metadata.with("resource_name", self.crn.as_str());
        }
        let object = Object::default().with("kind", kind);
        Object(object.raw("metadata", &metadata).0 + "," + &self.ids.0)
    }
}

impl Object {
    pub fn with(self, field: &str, value: impl Into<Value>) -> Self {
        self.raw(field, &value.into())
    }

    pub fn link(self, field: &str, url: String) -> Self {
        self.raw(field, &Self::default().with("related", url))
    }

    pub fn optional_link(self, field: &str, place: Option<Place>) -> Self {
        match place {
            Some(place) => self.link(field, place.url),
            None => self.with(field, Value::Null),
        }
    }

    /// `json` must display as JSON.
    pub fn raw(mut self, field: &str, json: &dyn Display) -> Self {
        let comma = if self.0.is_empty() { "" } else { "," };
        write!(self.0, "{comma}\"{field}\":{json}").expect("a String takes everything");
        self
    }

    pub fn response(&self) -> Response {
        response::bytes(self.to_string())
    }
}

impl Display for Object {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{{{}}}", self.0)
    }
}

impl List {
    /// `kind` is that of the items.
    pub fn new(kind: &str, url: String) -> Self {
        let metadata = Object::default()
            .with("self", url)
            .with("next", Value::Null);
        Self::after(&format!(r#""kind":"{kind}List","metadata":{metadata},"#))
    }

    /// An object with these fields before `data`.
    pub fn after(fields: &str) -> Self {
        Self {
            text: format!(r#"{{{fields}"data":["#),
            is_empty: true,
        }
    }

    pub fn push(&mut self, item: Object) {
        let comma = if std::mem::take(&mut self.is_empty) {
            ""
        } else {
            ","
        };
        write!(self.text, "{comma}{item}").expect("a String takes everything");
    }

    /// The text since the last call, for a list that is sent in parts.
    pub fn take(&mut self) -> String {
        std::mem::take(&mut self.text)
    }

    pub fn end(self) -> String {
        self.text + "]}"
    }

    pub fn response(mut self, items: impl IntoIterator<Item = Object>) -> Response {
        for item in items {
            self.push(item);
        }
        response::bytes(self.end())
    }
}

pub fn with_location(url: &str, mut response: Response) -> Response {
    if let Ok(url) = url.parse() {
        response.headers_mut().insert(header::LOCATION, url);
    }
    response
}
