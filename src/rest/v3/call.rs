//! What all handlers begin with: the cluster in the path, and the lookup of its other parts.

use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::resource::Place;
use klamm_base::ids::BrokerId;
use klamm_client::cluster::Topics;
use klamm_client::deletions::Loss;
use klamm_client::metadata::Topic;
use klamm_client::problem::outcome;
use klamm_client::{Client, ClusterMetadata};
use klamm_web::header::{HeaderValue, WARNING};
use klamm_web::{Error, Request, Response, media, response};

pub type CallResult = Result<Response, Error>;

pub struct Call {
    pub request: Request,
    pub client: Arc<Client>,
    /// The URL up to `/v3`, as the client has written it.
    pub root: String,
    pub cluster: Place,
}

impl Call {
    /// Fails if the path names another cluster.
    pub fn new(request: Request) -> Result<Self, Error> {
        let image = request.caller.node.broker().metadata.image();
        let joined = image.cluster().map(|it| it.cluster_id.to_string());
        let id = joined.ok_or(Error::new(503, "this node has not joined its cluster yet"))?;
        if let Some(other) = request.optional_param("cluster_id").filter(|it| *it != id) {
            let message = format!("Cluster {other} cannot be found. This is cluster {id}");
            return Err(Error::new(404, message));
        }
        let (prefix, _) = request
            .head
            .uri
            .path()
            .split_once("/v3")
            .unwrap_or_default();
        let root = format!("{}{prefix}/v3", request.base_url());
        Ok(Self {
            client: request.caller.client().clone(),
            cluster: Place::cluster(&root, &id),
            root,
            request,
        })
    }

    pub async fn body<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        let body = self.bytes().await?;
        let invalid = |why| Error::new(400, format!("the body is not the expected JSON: {why}"));
        serde_json::from_slice(&body).map_err(invalid)
    }

    async fn bytes(&mut self) -> Result<bytes::Bytes, Error> {
        self.request.content_type(&[media::JSON])?;
        let body = self.request.bytes().await?;
        match body.trim_ascii() {
            b"" | b"null" => Err(invalid_payload("Request body is empty. Data is required.")),
            _ => Ok(body),
        }
    }

    /// A part of the path; `None` if the route lacks it.
    pub fn number(&self, name: &str) -> Result<Option<i32>, Error> {
        let parse = |text: &str| text.parse().map_err(|_| not_found(name, text));
        self.request.optional_param(name).map(parse).transpose()
    }

    /// The topic in the path.
    pub async fn topic(&self) -> Result<Topic, Error> {
        let name = self.request.param("topic_name");
        Ok(self.client.topic(name, false).await?)
    }

    /// Those that the caller may describe, in the order of their names.
    pub async fn topics(&self) -> Result<impl Iterator<Item = Topic> + use<>, Error> {
        let all = self.client.metadata(Topics::All, false).await?.topics;
        Ok(all.into_values())
    }

    pub async fn brokers(&self) -> Result<ClusterMetadata, Error> {
        Ok(self.client.metadata(Topics::None, false).await?)
    }

    /// The broker in the path, which must be running; `None` if the route has none.
    pub async fn broker(&self) -> Result<Option<BrokerId>, Error> {
        let Some(id) = self.number("broker_id")? else {
            return Ok(None);
        };
        match self.brokers().await?.brokers.contains_key(&id) {
            true => Ok(Some(id)),
            false => Err(not_found("Broker", &id.to_string())),
        }
    }
}

pub fn not_found(kind: &str, name: &str) -> Error {
    Error::new(404, format!("{kind} {name} cannot be found."))
}

pub fn invalid_payload(why: &str) -> Error {
    Error::new(42206, format!("Payload error. {why}"))
}

/// The error in a row of a Kafka response.
pub fn check(subject: &str, code: i16, message: &Option<StrBytes>) -> Result<(), Error> {
    Ok(outcome(subject, code, message)?)
}

/// The value of a configuration key. Confluent's proxy takes numbers and booleans, too.
pub fn config_value(name: &str, json: Option<&RawValue>) -> Result<String, Error> {
    let wrong = || Error::new(400, format!("{name} needs a value, as a string"));
    match json.ok_or_else(wrong)?.get() {
        json if json.starts_with(['"', '[', '{']) => {
            serde_json::from_str(json).map_err(|_| wrong())
        }
        plain => Ok(plain.into()),
    }
}

/// An empty response. Confluent's API has no body for these changes, so a header says what they delete.
pub fn warned(loss: &Loss) -> Response {
    let mut response = response::no_content();
    if let Some(text) = loss.warning()
        && let Ok(value) = HeaderValue::try_from(format!("299 klamm {text:?}"))
    {
        response.headers_mut().insert(WARNING, value);
    }
    response
}
