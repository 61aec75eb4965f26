//! Writes records, for both versions of the API.
//!
//! The path of a request: [`v2`] or [`v3`] parse it, [`encoding`] puts the bytes into [`records`], and
//! [`writer`] sends the batches that [`queues`] forms. All of this happens in the task of the connection.

mod batch;
mod encoding;
mod identities;
mod offload;
mod queues;
mod records;
mod schemas;
mod splitter;
mod stream;
mod v2;
mod v3;
mod writer;

use std::sync::Arc;

use self::writer::Producer;
use klamm_base::metrics::http::Part;
use klamm_registry::Registry;
use klamm_web::Class::Producing;
use klamm_web::{Method, Routes, Section, media};

pub fn add_routes(routes: &mut Routes, registry: Option<Arc<Registry>>) {
    let mut section = Section {
        routes,
        part: Part::Rest,
        media_type: crate::spelling::V2,
        prefixes: &[""],
        state: Arc::new(Producer::new(registry)),
    };
    for path in ["/topics/{topic}", "/topics/{topic}/partitions/{partition}"] {
        section
            .add(Method::POST, path, Producing, v2::produce)
            .records_for = Some("topic");
    }
    section.media_type = media::JSON;
    section.prefixes = crate::v3::PREFIXES;
    let path = "/clusters/{cluster_id}/topics/{topic_name}/records";
    section
        .add(Method::POST, path, Producing, stream::produce)
        .records_for = Some("topic_name");
    let path = "/clusters/{cluster_id}/topics/{topic_name}/records:batch";
    section
        .add(Method::POST, path, Producing, batch::produce)
        .records_for = Some("topic_name");
}
