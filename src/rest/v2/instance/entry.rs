//! Creates consumer instances, and brings each call to its instance on this or another node.
//!
//! A node does not notice when the client of a forwarded call disconnects. So forwarded records have a
//! receipt, and count as returned only when the client's node has sent it back.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::calls::{Body, Call};
use super::others::{CREATING, Home, Others, PROBE, path_of};
use super::progress::Step;
use super::reading::{self, emptied};
use super::settings::Settings;
use super::state::{Instance, Key};
use super::table::{Table, exists};
use crate::spelling::V2;
use crate::v2::common::{no_instance, try_again};
use crate::v2::records::format::Format;
use crate::v2::records::reader::Resources;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::access::{AclOperation, AclResourceType};
use klamm_client::offsets::OffsetSpec;
use klamm_web::header::HeaderValue;
use klamm_web::{Error, Node, Request, Response, StatusCode, media, response};

/// The header with the steps of forwarded records, as JSON.
const RECEIPT: &str = "x-klamm-receipt";
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause while another node decides whether it creates an instance with the same name.
const CREATION_PAUSE: Duration = Duration::from_millis(20);
/// Longest name of a group, in bytes. Kafka's records have no room for more.
const GROUP_BYTES: usize = i16::MAX as usize;
/// Largest body of a call. It has room for 10,000 partitions.
const BODY_BYTES: usize = 1 << 20;

pub struct Instances {
    table: Arc<Table>,
    others: Others,
    resources: Arc<Resources>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Delete,
    Subscribe,
    Subscription,
    Unsubscribe,
    Assign,
    Assignment,
    Read,
    Commit,
    Committed,
    Seek,
    SeekTo(OffsetSpec),
}

pub async fn create(instances: Arc<Instances>, mut request: Request) -> Result<Response, Error> {
    let group = checked_group(&request)?;
    take_body(&mut request).await?;
    let settings = Settings::read(&request.json().await?)?;
    if settings.format.needs_schemas() && instances.resources.registry.is_none() {
        let reason = "this format needs the schema registry, but schema.registry.enable is false";
        let message = format!("Invalid consumer configuration: {reason}");
        return Err(Error::new(42204, message));
    }
    let broker = request.caller.node.broker();
    if !broker.metadata.image().is_active(broker.id) {
        return Err(try_again("this node is fenced or stopping"));
    }
    let chosen = settings.name.clone();
    let key = Key {
        owner: request.caller.session.principal().clone(),
        group,
        name: chosen.unwrap_or_else(|| format!("rest-consumer-{}", Uuid::new_v4())),
    };
    let instance = Arc::new(Instance::new(key, settings, request.caller.clone()));
    instances.table.start(&instance)?;
    let (_busy, end_unless_created) = (instance.busy(), instance.ending.clone().drop_guard());
    if instance.settings.name.is_some() {
        instances.check_unique(&request, &instance.key).await?;
    }
    instance.is_unique.store(true, Relaxed);
    end_unless_created.disarm();
    let base_uri = request.base_url() + &path_of(&instance.key);
    let body = json!({"instance_id": instance.key.name, "base_uri": base_uri});
    Ok(response::json(&body))
}

pub async fn handle(
    instances: Arc<Instances>,
    mut request: Request,
    action: Action,
) -> Result<Response, Error> {
    let key = Key {
        owner: request.caller.session.principal().clone(),
        group: checked_group(&request)?,
        name: request.param("instance").into(),
    };
    let instance = instances.table.get(&key);
    let is_unique = (instance.as_ref()).is_some_and(|it| it.is_unique.load(Relaxed));
    let is_probe = action == Action::Subscription && request.query(PROBE).is_some();
    match instance {
        Some(_) if request.is_forwarded && is_probe => Ok(match is_unique {
            true => response::no_content(),
            false => response::with_status(CREATING, response::no_content()),
        }),
        // Its task and its reader have the groups of its creator.
        Some(instance)
            if *instance.creator.session.groups() != *request.caller.session.groups() =>
        {
            instance.ending.cancel();
            Err(no_instance())
        }
        Some(instance) if is_unique => instances.call(&instance, &mut request, action).await,
        _ if request.is_forwarded => Err(no_instance()),
        _ => instances.forward(&key, &mut request, action).await,
    }
}

impl Instances {
    pub fn new(node: &Node, resources: Arc<Resources>) -> Arc<Self> {
        Arc::new(Self {
            table: Table::new(node),
            others: Others::default(),
            resources,
        })
    }

    /// The key is in this node's table already. So of two nodes that create it at the same time, at least
    /// one sees the other. The node with the higher id then gives up.
    async fn check_unique(&self, request: &Request, key: &Key) -> Result<(), Error> {
        let own = request.caller.node.broker().id;
        loop {
            match self.others.find(request, key).await? {
                None => return Ok(()),
                Some(Home { node, is_creating }) if is_creating && node > own => {}
                Some(_) => return Err(exists()),
            }
            sleep(CREATION_PAUSE).await;
        }
    }

    async fn call(
        &self,
        instance: &Instance,
        request: &mut Request,
        action: Action,
    ) -> Result<Response, Error> {
        let _busy = instance.busy();
        let body = match action {
            Action::Read => Body::default(),
            _ => {
                take_body(request).await?;
                request.json::<Option<_>>().await?.unwrap_or_default()
            }
        };
        instance.forget_replaced_topics();
        let caller = &request.caller.clone();
        let call = Call {
            instance,
            caller,
            body,
        };
        if action == Action::Delete {
            return call.delete().await;
        }
        let answering = async {
            match action {
                Action::Delete => unreachable!("it is handled above"),
                Action::Subscribe => call.subscribe().await,
                Action::Subscription => call.subscription(),
                Action::Unsubscribe => call.unsubscribe().await,
                Action::Assign => call.assign().await,
                Action::Assignment => call.assignment().await,
                Action::Read => self.read(instance, request).await,
                Action::Commit => call.commit().await,
                Action::Committed => call.committed().await,
                Action::Seek => call.seek().await,
                Action::SeekTo(spec) => call.seek_to(spec).await,
            }
        };
        let answer = instance.ending.run_until_cancelled(answering).await;
        answer.unwrap_or_else(|| Err(no_instance()))
    }

    async fn read(&self, instance: &Instance, request: &mut Request) -> Result<Response, Error> {
        // The body of a forwarded read is a receipt, or empty.
        if request.is_forwarded
            && let Ok(steps) = request.json::<Vec<Step>>().await
        {
            return match instance.change(|it| it.advance(&steps)) {
                true => Ok(response::no_content()),
                false => Err(Error::new(409, "the positions have changed")),
            };
        }
        let (mut response, steps) = reading::read(instance, &self.resources, request).await?;
        if steps.is_empty() {
            return Ok(response);
        }
        if request.is_forwarded {
            let receipt = serde_json::to_vec(&steps).expect("steps are plain data");
            let receipt = HeaderValue::from_bytes(&receipt).expect("topic names are ASCII");
            response.headers_mut().insert(RECEIPT, receipt);
        } else if !instance.change(|it| it.advance(&steps)) {
            return Ok(emptied(response));
        }
        Ok(response)
    }

    async fn forward(
        &self,
        key: &Key,
        request: &mut Request,
        action: Action,
    ) -> Result<Response, Error> {
        let body = match action {
            Action::Read => Bytes::new(),
            _ => take_body(request).await?,
        };
        let (request, others) = (&*request, &self.others);
        let target = request.head.uri.path_and_query();
        let target = target.map_or("", |it| it.as_str());
        let mut hint = others.remembered(key);
        let mut tried = None;
        loop {
            let node = match hint.take() {
                Some(node) => node,
                None => {
                    others
                        .find(request, key)
                        .await?
                        .ok_or_else(no_instance)?
                        .node
                }
            };
            let is_last = match tried.take() {
                // The node has the instance, so its answer was about something else.
                Some((before, answer)) if before == node => return answer,
                other => other.is_some(),
            };
            let sent = others.send(request, node, &request.head.method, target, body.clone());
            let answer = match sent.await {
                Ok(Some(response)) if response.status() != StatusCode::NOT_FOUND => {
                    return Ok(self.confirmed(request, node, response).await);
                }
                answer => answer.and_then(|it| it.ok_or_else(no_instance)),
            };
            if is_last {
                return answer;
            }
            tried = Some((node, answer));
        }
    }

    /// Sends the receipt of a response back, if it has one.
    async fn confirmed(
        &self,
        request: &Request,
        node: BrokerId,
        mut response: Response,
    ) -> Response {
        let Some(receipt) = response.headers_mut().remove(RECEIPT) else {
            return response;
        };
        let (head, body) = (&request.head, Bytes::copy_from_slice(receipt.as_bytes()));
        let sent = (self.others).send(request, node, &head.method, head.uri.path(), body);
        match timeout(RECEIPT_TIMEOUT, sent).await {
            Ok(Ok(Some(answer))) if !answer.status().is_success() => emptied(response),
            // If it is unknown whether the receipt has arrived, a duplicate is better than a gap.
            _ => response,
        }
    }
}

fn checked_group(request: &Request) -> Result<String, Error> {
    let group = request.param("group");
    if !(1..=GROUP_BYTES).contains(&group.len()) {
        let message = format!("the name of a group must have 1 to {GROUP_BYTES} bytes");
        return Err(Error::new(422, message));
    }
    (request.caller).check(AclOperation::Read, AclResourceType::Group, group)?;
    Ok(group.into())
}

/// Checks the size and the type of the body, which can be read again afterwards.
async fn take_body(request: &mut Request) -> Result<Bytes, Error> {
    let body = request.bytes().await?;
    if body.len() > BODY_BYTES {
        let message = format!("the body of this call may have at most {BODY_BYTES} bytes");
        return Err(Error::new(413, message));
    }
    if !body.is_empty() {
        let embedded = Format::EMBEDDED.map(Format::media_type);
        request.content_type(&[&[V2, media::JSON][..], &embedded].concat())?;
    }
    request.body.put_back(body.clone());
    Ok(body)
}
