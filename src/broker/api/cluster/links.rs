//! AlterLinks and DescribeLinks: checks the rights, and passes the requests to the links of this node.

use std::sync::Arc;

use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use crate::links::Links;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_protocol::links::{
    AlterLinksRequest, AlterLinksResponse, DescribeLinksRequest, DescribeLinksResponse, Note,
};

pub mod alter {
    use super::*;

    pub fn handle(cx: &Context, request: AlterLinksRequest) -> Reply<AlterLinksResponse> {
        match admit(cx) {
            Ok(links) => Reply::Alone((links.alter)(cx.session.controller(), request)),
            Err(code) => Reply::Now(AlterLinksResponse {
                error_code: code.code(),
                ..AlterLinksResponse::default()
            }),
        }
    }
}

pub mod describe {
    use super::*;

    pub fn handle(cx: &Context, request: DescribeLinksRequest) -> Reply<DescribeLinksResponse> {
        let admitted = admit(cx).and_then(|links| {
            if let Some(group) = &request.group {
                cx.session.check(Describe, Group, group)?;
            }
            Ok(links)
        });
        let described = match admitted {
            Ok(links) => (links.describe)(request),
            Err(code) => {
                return Reply::Now(DescribeLinksResponse {
                    error_code: code.code(),
                    ..DescribeLinksResponse::default()
                });
            }
        };
        let session = cx.session.clone();
        Reply::alone(async move { visible_part(&session, described.await) })
    }
}

fn admit<'a>(cx: &'a Context) -> Result<&'a Links, ErrorCode> {
    // The ACLs and the links are not known before the node has joined.
    let links = cx.broker().front.links.get();
    let links = links.filter(|_| cx.broker().membership.joined.is_set());
    let links = links.ok_or(ErrorCode::NotController)?;
    cx.check_api().map(|()| links)
}

fn visible_part(
    session: &Arc<Session>,
    mut response: DescribeLinksResponse,
) -> DescribeLinksResponse {
    let may_see = |kind, name: &Option<String>| {
        name.as_ref()
            .is_none_or(|it| session.may_quietly(Describe, kind, it))
    };
    let is_visible = |note: &Note| may_see(Topic, &note.topic) && may_see(Group, &note.group);
    for link in &mut response.links {
        link.topics
            .retain(|it| session.may_quietly(Describe, Topic, &it.name));
        link.notes.retain(is_visible);
    }
    let obstacles = response.verdict.iter_mut().flat_map(|it| &mut it.obstacles);
    for hidden in obstacles.filter(|note| !is_visible(note)) {
        *hidden = Note::new(
            &hidden.kind,
            "A topic that you may not describe is not ready.",
        );
    }
    response
}
