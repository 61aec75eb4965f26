//! Answers one request: checks where it comes from, finds its route and its caller, and completes the
//! response.

use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use tokio::time::timeout;

use super::guard::{self, Page, text};
use super::login::{Passwords, Visitor};
use klamm_base::metrics::http::Part;
use klamm_base::tasks::catching;
use klamm_broker::api::session::Session;
use klamm_protocol::front::{ForwardHttpRequest, ForwardHttpResponse};
use klamm_web::response::{self, Body};
use klamm_web::{
    Caller, Class, Error, Found, Login, Node, Request, RequestBody, Response, Route, Routes,
    forward, media, quota,
};

/// How long a request waits until this node has joined its cluster, and knows users and rights.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The console sends this header, also to the registry. It has a form for the login, so the browser must
/// not ask.
const FROM_CONSOLE: &str = "x-klamm-console";
/// Only `http.listener` serves these paths, but users look for them on the Kafka port.
const MONITORING_PATHS: [&str; 5] = [
    "/metrics",
    "/healthz",
    "/readyz",
    "/in-sync",
    "/connections",
];

const DEFAULT_HEADERS: [(HeaderName, &str); 3] = [
    (header::CACHE_CONTROL, "no-store"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; frame-ancestors 'none'",
    ),
];

pub(super) struct Entrance {
    pub node: Arc<Node>,
    routes: Routes,
    passwords: Passwords,
    /// The name of this machine.
    hostname: String,
}

impl Entrance {
    pub(super) fn new(node: Arc<Node>, routes: Routes) -> Self {
        let hostname = rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned();
        Self {
            node,
            routes,
            passwords: Passwords::default(),
            hostname,
        }
    }

    pub(super) async fn answer(
        &self,
        visitor: &Visitor,
        request: hyper::Request<Incoming>,
    ) -> Response {
        visitor.session.traffic().add_request();
        let (head, body) = request.into_parts();
        let is_console = head.headers.contains_key(FROM_CONSOLE);
        let (mut route, mut headers) = (None, HeaderMap::new());
        let answering = self.run(visitor, head, body.into(), &mut route, &mut headers);
        let mut response = finish(answering.await, route);
        if response.status() == 401 {
            let challenges = visitor.challenges().into_iter().filter(|_| !is_console);
            headers.extend(
                challenges.map(|it| (header::WWW_AUTHENTICATE, HeaderValue::from_static(it))),
            );
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response.headers_mut().extend(headers);
        let metrics = &self.node.broker().metrics.http;
        metrics.answered(route.map(|it| it.part), response.status().as_u16());
        response
    }

    /// Sets `route` and adds to `headers` as soon as they are known, because errors need them, too.
    async fn run<'a>(
        &'a self,
        visitor: &Visitor,
        head: Parts,
        body: RequestBody,
        route: &mut Option<&'a Route>,
        headers: &mut HeaderMap,
    ) -> Result<Response, Error> {
        if let Some(why) = visitor.session.refuse_public_address() {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
            return Err(Error::new(403, why));
        }
        self.wait_for_cluster(&visitor.session, headers).await?;
        let page = self.check_page(&visitor.session, &head)?;
        if page != Page::Own {
            allow_page(page, &head, headers);
            if head.method == Method::OPTIONS {
                return Ok(response::no_content());
            }
        }
        let is_root = head.uri.path() == "/" && matches!(head.method, Method::GET | Method::HEAD);
        let is_page = is_root && text(&head, "accept").contains("text/html");
        let found = match self.find(&head, visitor.only, headers) {
            // The registry and the proxy answer health checks in this way.
            found if is_root && !(is_page && found.is_ok()) => return Ok(response::bytes("{}")),
            found => found?,
        };
        *route = Some(found.route);
        if found.route.method == Method::GET && found.route.has_effect() {
            guard::check_effect(&head)?;
        }
        let caller = match found.route.is_public {
            true if found.route.class == Class::Login => {
                // The time for a login on this connection may end while the provider answers.
                headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
                visitor.begin_sign_on();
                visitor.as_connected(&self.node)
            }
            true => visitor.as_connected(&self.node),
            false => {
                let authorization = text(&head, "authorization");
                visitor
                    .log_in(&self.node, &self.passwords, authorization)
                    .await?
            }
        };
        self.check_read_only(found.route, &head)?;
        check_encoding(&head)?;
        let is_change = found.route.has_effect();
        if is_change {
            caller.check_responses()?;
        }
        let mut response = handle(found, head, body, caller.clone(), false).await?;
        if response.extensions().get::<response::Counted>().is_none()
            && let Body::Complete(all) = response.body_mut()
        {
            *all = match is_change {
                true => caller.charge_response(std::mem::take(all)),
                false => caller.admit_response(std::mem::take(all))?,
            };
        }
        Ok(response)
    }

    async fn wait_for_cluster(
        &self,
        session: &Session,
        headers: &mut HeaderMap,
    ) -> Result<(), Error> {
        let joined = &session.broker.membership.joined;
        if !joined.is_set() && timeout(JOIN_TIMEOUT, joined.wait()).await.is_err() {
            return Err(Error::new(503, "this node has not joined its cluster yet"));
        }
        if session.has_outdated_tls() {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
            return Err(Error::new(
                503,
                "the TLS configs have changed; connect again",
            ));
        }
        Ok(())
    }

    fn check_page(&self, session: &Session, head: &Parts) -> Result<Page, Error> {
        let config = session.broker.config();
        let listener = config.listener(&session.listener);
        // A page with a foreign name has neither a fitting certificate nor the user's login.
        if !listener.is_some_and(|it| it.protocol.has_tls() || it.protocol.has_sasl()) {
            let is_own = |name: &str| {
                let image = session.broker.metadata.image();
                let mut endpoints = image.brokers().values().flat_map(|it| &it.endpoints);
                self.hostname.eq_ignore_ascii_case(name)
                    || endpoints.any(|it| it.host.eq_ignore_ascii_case(name))
            };
            guard::check_host(text(head, "host"), session.local.ip(), &config.http, is_own)?;
        }
        guard::page(head, &config.http)
    }

    fn check_read_only(&self, route: &Route, head: &Parts) -> Result<(), Error> {
        let is_console = route.part == Part::Console || head.headers.contains_key(FROM_CONSOLE);
        if route.has_effect() && is_console && self.node.broker().config().http.is_console_read_only
        {
            let message = "the console is read-only (console.read.only); make this change with a klamm command";
            return Err(Error::new(403, message));
        }
        Ok(())
    }

    fn find(
        &self,
        head: &Parts,
        only: Option<Part>,
        headers: &mut HeaderMap,
    ) -> Result<Found<'_>, Error> {
        let (method, path) = (&head.method, head.uri.path());
        let is_served = |route: &Route| only.is_none_or(|only| only == route.part);
        match self.routes.find(method, path) {
            Ok(found) if is_served(found.route) => Ok(found),
            Err(others) if others.iter().any(|it| is_served(it)) => {
                let methods: Vec<_> = others.iter().map(|it| it.method.as_str()).collect();
                let methods = methods.join(", ");
                let allow = HeaderValue::from_str(&methods).expect("methods are ASCII");
                headers.insert(header::ALLOW, allow);
                Err(Error::new(
                    405,
                    format!("HTTP 405 Method Not Allowed: {path} has {methods}"),
                ))
            }
            _ if MONITORING_PATHS.contains(&path) => Err(Error::new(
                404,
                format!(
                    "HTTP 404 Not Found: {path} is served only at the address in the config http.listener. Use that address, or start the node with --set http.listener=HOST:PORT"
                ),
            )),
            _ => Err(Error::new(404, "HTTP 404 Not Found")),
        }
    }
}

/// Answers a request whose page and login another node has checked.
pub(super) async fn forwarded(
    entrance: Option<Arc<Entrance>>,
    session: Arc<Session>,
    request: ForwardHttpRequest,
) -> ForwardHttpResponse {
    let mut route = None;
    let answering = async {
        let entrance = entrance
            .as_ref()
            .ok_or(Error::new(503, "the node is stopping"))?;
        let head = hyper::Request::builder()
            .method(&*request.method)
            .uri(&*request.target);
        let head = head
            .body(())
            .map_err(|it| Error::new(400, it.to_string()))?;
        let (mut head, ()) = head.into_parts();
        head.headers = forward::from_wire(request.headers);
        let found = entrance.find(&head, None, &mut HeaderMap::new())?;
        route = Some(found.route);
        let caller = match session.node().is_some() {
            true => Caller::of_node(entrance.node.clone(), session.clone()),
            false => Caller::new(
                entrance.node.clone(),
                &session.origin(),
                Login::Lasting,
                None,
            ),
        };
        handle(found, head, request.body.into(), caller, true).await
    };
    let (head, body) = finish(answering.await, route).into_parts();
    let Body::Complete(body) = body else {
        unreachable!("calls that answer with a stream are not forwarded");
    };
    ForwardHttpResponse {
        status: head.status.as_u16(),
        headers: forward::to_wire(&head.headers),
        body,
    }
}

fn check_encoding(head: &Parts) -> Result<(), Error> {
    let encoding = text(head, "content-encoding");
    let has_body = !matches!(text(head, "content-length"), "" | "0")
        || head.headers.contains_key(header::TRANSFER_ENCODING);
    if !has_body || encoding.is_empty() || encoding.eq_ignore_ascii_case("identity") {
        return Ok(());
    }
    let advice = "compressed bodies are not supported, so send it uncompressed";
    let message = format!("the body has Content-Encoding {encoding}; {advice}");
    Err(Error::new(415, message))
}

async fn handle(
    Found { route, params }: Found<'_>,
    head: Parts,
    body: RequestBody,
    caller: Arc<Caller>,
    is_forwarded: bool,
) -> Result<Response, Error> {
    let session = caller.session.clone();
    let request = Request {
        head,
        body,
        params,
        caller,
        is_forwarded,
    };
    let answering = async {
        // Clients without a login would all be charged as one user.
        if route.is_public {
            return route.answer(request).await;
        }
        quota::wait_for_request_time(&session).await;
        let mut response = quota::charged(session.clone(), route.answer(request)).await?;
        if let Body::Stream(stream) = response.body_mut() {
            stream.charge_to(session);
            // Otherwise nginx holds back the parts.
            let no = HeaderValue::from_static("no");
            response.headers_mut().insert("x-accel-buffering", no);
        }
        Ok(response)
    };
    let handled = catching(answering);
    let bug = |_| {
        Err(Error::new(
            500,
            "an internal error; the node's log has details",
        ))
    };
    handled.await.unwrap_or_else(bug)
}

fn finish(answered: Result<Response, Error>, route: Option<&Route>) -> Response {
    let mut response = answered
        .unwrap_or_else(|error| response::with_status(error.status(), response::json(&error)));
    let has_body = !matches!(response.body(), Body::Complete(all) if all.is_empty());
    let media_type = route.map_or(media::JSON, |route| route.media_type);
    let content_type = has_body.then_some((header::CONTENT_TYPE, media_type));
    for (name, value) in DEFAULT_HEADERS.into_iter().chain(content_type) {
        let entry = response.headers_mut().entry(name);
        entry.or_insert(HeaderValue::from_static(value));
    }
    response
}

/// The headers of CORS.
fn allow_page(page: Page, head: &Parts, headers: &mut HeaderMap) {
    let fixed = HeaderValue::from_static;
    headers.insert(header::VARY, fixed("origin"));
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, fixed("*"));
    if let (Page::Named, Some(origin)) = (page, head.headers.get(header::ORIGIN)) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, fixed("true"));
    }
    if head.method == Method::OPTIONS {
        headers.insert(
            header::ACCESS_CONTROL_ALLOW_METHODS,
            fixed("GET, POST, PUT, PATCH, DELETE"),
        );
        headers.insert(
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            fixed("accept, authorization, content-type"),
        );
        headers.insert(header::ACCESS_CONTROL_MAX_AGE, fixed("600"));
    }
}
