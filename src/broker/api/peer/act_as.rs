//! ActAs: another node turns its connection into that of a client which it has authenticated.

use crate::api::reply::Reply;
use crate::api::session::{Context, Origin};
use klamm_network::security::{Groups, Principal};
use klamm_protocol::front::{ActAsRequest, ActAsResponse};

pub fn handle(cx: &Context, request: ActAsRequest) -> Reply<ActAsResponse> {
    let Ok(peer) = request.peer.parse() else {
        return Reply::Close("ActAs without the address of a client");
    };
    cx.session.continue_as(&Origin {
        listener: request.listener.as_str().into(),
        peer,
        local: cx.session.local,
        principal: request.user.map(|user| Principal::user(&user)),
        groups: Groups::of(
            &Vec::from_iter(request.groups.iter().map(|it| it.as_str())),
            request.has_unknown_groups,
        ),
        subject: request.subject.map(|it| it.as_str().into()),
    });
    Reply::Now(ActAsResponse {})
}
