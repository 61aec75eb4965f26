//! The routes of the registry. A handler is a plain function of the request and a snapshot.

mod call;
mod check;
mod schemas;
mod server;
mod settings;
mod shown;
mod subjects;

use std::sync::Arc;

use self::call::{Call, CallResult};
use crate::decide::scene::Scene;
use crate::service::Need::{self, Any, Current, Nothing, Recent};
use crate::service::Service;
use klamm_base::metrics::http::Part;
use klamm_web::Class::{self, Change, Reading};
use klamm_web::{Error, Method, Request, Response, Routes, Section, media, response};

/// Bodies may have all of them; answers all but the last.
const MEDIA_TYPES: [&str; 4] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    media::JSON,
    "application/octet-stream",
];
const ONE_CONTEXT: &str = "/contexts/{context}";

type Handler = fn(&Scene, &Call) -> CallResult;

#[rustfmt::skip]
const ROUTES: &[(&str, &str, Class, Need, Handler)] = &[
    ("GET", "/schemas", Reading, Recent, schemas::list),
    ("GET", "/schemas/types", Reading, Nothing, server::types),
    ("GET", "/schemas/ids/{id}", Reading, Any, schemas::by_id),
    ("GET", "/schemas/ids/{id}/schema", Reading, Any, schemas::text),
    ("GET", "/schemas/ids/{id}/subjects", Reading, Recent, schemas::subjects),
    ("GET", "/schemas/ids/{id}/versions", Reading, Recent, schemas::versions),
    ("GET", "/schemas/guids/{guid}", Reading, Any, schemas::by_id),
    ("GET", "/schemas/guids/{guid}/ids", Reading, Recent, schemas::ids),
    ("GET", "/subjects", Reading, Recent, subjects::list),
    ("POST", "/subjects/{subject}", Reading, Recent, subjects::look_up),
    ("DELETE", "/subjects/{subject}", Change, Current, subjects::delete_subject),
    ("GET", "/subjects/{subject}/metadata", Reading, Recent, subjects::with_metadata),
    ("GET", "/subjects/{subject}/versions", Reading, Recent, subjects::versions),
    ("POST", "/subjects/{subject}/versions", Change, Recent, subjects::register),
    ("GET", "/subjects/{subject}/versions/{version}", Reading, Recent, subjects::version),
    ("DELETE", "/subjects/{subject}/versions/{version}", Change, Current, subjects::delete_version),
    ("GET", "/subjects/{subject}/versions/{version}/schema", Reading, Recent, subjects::text),
    ("GET", "/subjects/{subject}/versions/{version}/referencedby", Reading, Recent, subjects::referrers),
    ("POST", "/subjects/{subject}/versions/{version}/tags", Change, Current, subjects::change_contract),
    ("POST", "/compatibility/subjects/{subject}/versions", Reading, Current, check::check),
    ("POST", "/compatibility/subjects/{subject}/versions/{version}", Reading, Current, check::check),
    ("GET", "/config", Reading, Recent, settings::config),
    ("PUT", "/config", Change, Current, settings::change_config),
    ("DELETE", "/config", Change, Current, settings::delete_config),
    ("GET", "/config/{subject}", Reading, Recent, settings::config),
    ("PUT", "/config/{subject}", Change, Current, settings::change_config),
    ("DELETE", "/config/{subject}", Change, Current, settings::delete_config),
    ("GET", "/mode", Reading, Recent, settings::mode),
    ("PUT", "/mode", Change, Current, settings::change_mode),
    ("DELETE", "/mode", Change, Current, settings::delete_mode),
    ("GET", "/mode/{subject}", Reading, Recent, settings::mode),
    ("PUT", "/mode/{subject}", Change, Current, settings::change_mode),
    ("DELETE", "/mode/{subject}", Change, Current, settings::delete_mode),
    ("GET", "/contexts", Reading, Recent, settings::contexts),
    ("DELETE", ONE_CONTEXT, Change, Current, settings::delete_context),
    ("GET", "/v1/metadata/id", Reading, Nothing, server::id),
    ("GET", "/v1/metadata/version", Reading, Nothing, server::version),
    ("GET", "/v1/metadata/deployment", Reading, Nothing, server::deployment),
    ("GET", "/associations/resources/{resource}", Reading, Nothing, server::associations),
    ("GET", "/associations/resources/{resource}/{name}", Reading, Nothing, server::associations),
    ("GET", "/associations/subjects/{subject}", Reading, Nothing, server::associations),
];

struct Endpoint {
    service: Arc<Service>,
    need: Need,
    handler: Handler,
}

pub fn add_routes(routes: &mut Routes, service: &Arc<Service>) {
    for &(method, path, class, need, handler) in ROUTES {
        let service = service.clone();
        let mut section = Section {
            routes,
            part: Part::Registry,
            media_type: MEDIA_TYPES[0],
            prefixes: if path == ONE_CONTEXT {
                &[""]
            } else {
                &["", ONE_CONTEXT]
            },
            state: Arc::new(Endpoint {
                service,
                need,
                handler,
            }),
        };
        section.add(method.parse().expect("a method"), path, class, serve);
    }
}

async fn serve(endpoint: Arc<Endpoint>, mut request: Request) -> Result<Response, Error> {
    let media_type = request.accepted(&MEDIA_TYPES[..3])?;
    let mut body = bytes::Bytes::new();
    if matches!(request.head.method, Method::POST | Method::PUT) {
        request.content_type(&MEDIA_TYPES)?;
        body = request.bytes().await?;
    }
    // The highest id changes, unlike the rest of an answer by id.
    let need = match endpoint.need {
        Any if request.flag("fetchMaxId") => Recent,
        need => need,
    };
    let (session, handler) = (request.caller.session.clone(), endpoint.handler);
    let call = Call::new(request, body)?;
    let work = Arc::new(move |scene: &Scene| handler(scene, &call));
    let answer = endpoint.service.run(&session, need, work).await?;
    match answer.status() == 204 {
        true => Ok(answer),
        false => Ok(response::with_type(media_type, answer)),
    }
}
