//! The schema registry, with the API and the storage format of Confluent's.
//!
//! A request goes from `api` to `service`, which runs a function of `decide` on a snapshot of the
//! `model`. The `store` reads that from the registry's topic, and appends the records of a change.

mod api;
mod audit;
mod capacity;
mod decide;
mod errors;
mod events;
mod model;
mod rights;
mod service;
mod store;
mod validation;

use std::sync::Arc;

use futures_util::future::BoxFuture;

use self::decide::draft::Submission;
use self::decide::find::{self, LATEST};
use self::decide::register::register;
use self::decide::scene::{Decision, Scene};
use self::model::content::Version;
use self::model::names::{self, DEFAULT_CONTEXT};
use self::service::{Need, Service};
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metrics::http::Part;
use klamm_base::tasks::spawn_vital;
use klamm_schema::framing::SchemaId;
use klamm_schema::{Format, Schema};
use klamm_web::{Caller, Error, Node, Routes};

pub struct Registry {
    service: Arc<Service>,
}

/// A parsed schema. Cheap to clone; the registry keeps a bounded number of parsed schemas.
#[derive(Clone)]
pub struct Parsed {
    pub id: i32,
    pub schema: Arc<Schema>,
}

/// A version of a subject.
#[derive(Clone)]
pub struct ParsedVersion {
    pub version: i32,
    pub parsed: Parsed,
}

/// The methods with a caller check its rights, and fail with the errors of the registry's HTTP API.
impl Registry {
    /// Does no work, and keeps no task busy, until it is used or this node leads its topic.
    pub fn start(node: &Arc<Node>) -> Arc<Self> {
        let service = Arc::new(Service::new(node));
        validation::attach(&service);
        let waiting = service.clone();
        let stop = node.stop().clone();
        spawn_vital(
            "registry-start",
            node.tasks().track_future(async move {
                stop.run_until_cancelled(waiting.reader.start_when_leading())
                    .await;
            }),
        );
        Arc::new(Self { service })
    }

    /// `subject` selects the context, as the parameter of `GET /schemas/ids/{id}` does.
    pub fn schema<'a>(
        &'a self,
        caller: &'a Caller,
        id: SchemaId,
        subject: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Parsed, Error>> {
        Box::pin(async move {
            let hint = qualified(subject.unwrap_or_default());
            let work = move |scene: &Scene| parsed(scene, find::by_id(scene, id, &hint)?);
            let found = self.service.run(&caller.session, Need::Any, Arc::new(work));
            Ok(found.await?.parsed)
        })
    }

    /// The latest version if `version` is `None`.
    pub fn version<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        version: Option<i32>,
    ) -> BoxFuture<'a, Result<ParsedVersion, Error>> {
        Box::pin(async move {
            let (subject, number) = (qualified(subject), version.unwrap_or(LATEST));
            let work =
                move |scene: &Scene| parsed(scene, find::version(scene, &subject, number, false)?);
            self.service
                .run(&caller.session, Need::Recent, Arc::new(work))
                .await
        })
    }

    /// The version under which a subject has the schema with this id.
    pub fn version_of<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        id: i32,
    ) -> BoxFuture<'a, Result<ParsedVersion, Error>> {
        Box::pin(async move {
            let name = qualified(subject);
            let work = move |scene: &Scene| {
                let (state, subject) = (scene.state, scene.subject(Read, &name)?);
                let found = find::with_id_in(state, &subject, id).filter(|it| !it.is_deleted);
                let missing = || find::missing(state, &subject, false, errors::no_id(&id));
                parsed(scene, found.ok_or_else(missing)?)
            };
            self.service
                .run(&caller.session, Need::Recent, Arc::new(work))
                .await
        })
    }

    /// Registers a schema without references, or finds it. Fast if the subject has this text already.
    pub fn register<'a>(
        &'a self,
        caller: &'a Caller,
        subject: &'a str,
        format: Format,
        text: &'a str,
    ) -> BoxFuture<'a, Result<ParsedVersion, Error>> {
        Box::pin(async move {
            let (subject, mut sent) = (qualified(subject), Submission::default());
            (sent.definition.format, sent.definition.text) = (format, text.into());
            if !sent.has_text() {
                return Err(Error::new(errors::INVALID_SCHEMA, "Empty schema"));
            }
            let work = move |scene: &Scene| {
                scene.take_thread_for(sent.definition.text.len())?;
                let decision = register(scene, &subject, &sent, false)?;
                let answer = parsed(scene, &decision.answer)?.answer;
                Ok(decision.with(answer))
            };
            self.service
                .run(&caller.session, Need::Recent, Arc::new(work))
                .await
        })
    }
}

fn qualified(subject: &str) -> String {
    names::qualified(DEFAULT_CONTEXT, subject)
}

fn parsed(scene: &Scene, version: &Version) -> Result<Decision<ParsedVersion>, Error> {
    let (id, schema) = (version.id, scene.parse(&version.subject, &version.content)?);
    Ok(Decision::only(ParsedVersion {
        version: version.number,
        parsed: Parsed { id, schema },
    }))
}

pub fn add_routes(routes: &mut Routes, registry: &Arc<Registry>) {
    api::add_routes(routes, &registry.service);
    let own = routes.iter_mut().filter(|it| it.part == Part::Registry);
    own.for_each(rights::declare);
}
