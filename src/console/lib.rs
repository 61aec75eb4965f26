//! PLACEHOLDER
#![allow(unused)]
use klamm_base::metrics::http::Part;
use klamm_registry::Registry;
use klamm_web::{Error, Method, Request, Response, Section, media, response};
use klamm_web::{Node, Routes};
use std::sync::Arc;
pub fn add_routes(routes: &mut Routes, node: &Arc<Node>, registry: Option<Arc<Registry>>) {
    let mut section = Section {
        routes,
        part: Part::Console,
        media_type: media::JSON,
        prefixes: &["/console/api"],
        state: node.clone(),
    };
    section.add(Method::GET, "/topics", topics);
}
async fn topics(_: Arc<Node>, request: Request) -> Result<Response, Error> {
    let metadata = request
        .caller
        .client()
        .metadata(klamm_client::cluster::Topics::All, false)
        .await?;
    Ok(response::json(&metadata.topics.keys().collect::<Vec<_>>()))
}
