//! Lets the broker ask the registry about the records for topics that validate their schemas, and whether it
//! has schemas.

use std::cell::Cell;
use std::sync::{Arc, Weak};

use crate::decide::scene::{Age, Scene};
use crate::decide::validate;
use crate::service::Service;
use klamm_base::ErrorCode;
use klamm_broker::front::Schemas;
use klamm_protocol::record::validate::Refusal;

pub fn attach(service: &Arc<Service>) {
    let [checking, waiting, counting] = [(); 3].map(|()| Arc::downgrade(service));
    let schemas = Schemas {
        check: Box::new(move |topic, config, batch| {
            let service = running(&checking)?;
            let view = service.reader.view().unwrap_or_default();
            let scene = Scene {
                state: &view.state,
                age: Age::Unchecked,
                // A check registers nothing.
                kept_ids: &Default::default(),
                max_bytes: 0,
                session: None,
                cache: &service.cache,
                has_thread: true,
                needs_thread: Cell::new(false),
            };
            validate::check(&scene, topic, config, batch)
        }),
        catch_up: Box::new(move || {
            let service = running(&waiting);
            Box::pin(async move {
                let caught_up = service?.reader.catch_up().await;
                caught_up.map(drop).map_err(|error| for_now(error.message))
            })
        }),
        has_any: Box::new(move || {
            let service = counting.upgrade();
            Box::pin(async move {
                let view = service?.reader.try_catch_up().await.ok()?;
                Some(view.state.with_prefix("").next().is_some())
            })
        }),
    };
    let _ = service.reader.node.broker().front.schemas.set(schemas);
}

fn running(service: &Weak<Service>) -> Result<Arc<Service>, Refusal> {
    service
        .upgrade()
        .ok_or_else(|| for_now("the node is stopping".into()))
}

/// Producers retry this error.
fn for_now(reason: String) -> Refusal {
    let message = format!("cannot validate the schemas now: {reason}");
    Refusal::new(ErrorCode::RequestTimedOut, message)
}
