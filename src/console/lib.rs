//! The web console: its pages in `assets/`, and the JSON API that they call.
//!
//! The API belongs to the pages, and changes with them; only `sign-on` also serves a command. Every call has the rights of its caller. Nothing
//! here runs between requests.

mod access;
mod assets;
mod backup;
mod cluster;
mod command_login;
mod dead_letters;
mod empty_topic;
mod events;
mod groups;
mod jobs;
mod messages;
mod problems;
mod produce;
mod reset;
mod rights;
mod settings;
mod sign_on;
mod state;
mod throughput;
mod topics;

use std::sync::Arc;

use self::state::Console;
use klamm_base::metadata::access::AclOperation::*;
use klamm_base::metrics::http::Part;
use klamm_registry::Registry;
use klamm_web::{Method, Node, On, Routes, Section, media};

const TOPIC: On = On::Topic("topic");
const GROUP: On = On::Group("name");

pub fn add_routes(routes: &mut Routes, node: &Arc<Node>, registry: Option<Arc<Registry>>) {
    let mut all = Section {
        routes,
        part: Part::Console,
        media_type: media::JSON,
        prefixes: &[""],
        state: Arc::new(Console::new(node.clone(), registry)),
    };
    all.add(Method::GET, "/", assets::get).is_public = true;
    all.add(Method::GET, "/console/assets/{*path}", assets::get)
        .is_public = true;

    all.prefixes = &["/console/api"];
    all.add(Method::GET, "/sign-on", sign_on::offer).is_public = true;
    let step = all.add(Method::POST, "/sign-on", sign_on::step);
    (step.is_public, step.is_reading) = (true, true);
    all.add(Method::GET, "/session", cluster::session);
    all.add(Method::GET, "/status", cluster::status)
        .needs(Describe, On::Cluster);
    all.add(Method::GET, "/events", events::list)
        .needs(Describe, On::Cluster);
    all.add(Method::GET, "/throughput", throughput::get)
        .needs(Describe, TOPIC);

    all.add(Method::GET, "/backup", backup::get)
        .needs(Describe, On::Cluster);
    all.add(Method::GET, "/topics/{topic}/undo", backup::undo)
        .needs(Describe, On::Cluster);
    all.add(Method::POST, "/restore-preview", backup::preview)
        .needs(Alter, On::Cluster)
        .is_reading = true;
    all.add(Method::POST, "/restore", backup::restore)
        .needs(Alter, On::Cluster);

    all.add(Method::GET, "/topics", topics::list);
    all.add(Method::POST, "/topics", topics::create)
        .needs(Create, On::TopicsInBody);
    all.add(Method::POST, "/topic-sizes", topics::sizes)
        .is_reading = true;
    all.add(Method::GET, "/topic-defaults", settings::defaults);
    all.add(Method::GET, "/topics/{topic}", topics::describe)
        .needs(Describe, TOPIC);
    all.add(Method::DELETE, "/topics/{topic}", topics::delete)
        .needs(Delete, TOPIC);
    all.add(
        Method::GET,
        "/topics/{topic}/deletion-preview",
        empty_topic::preview,
    )
    .needs(Describe, TOPIC);
    all.add(Method::PUT, "/topics/{topic}/partitions", topics::grow)
        .needs(Alter, TOPIC);
    all.add(Method::GET, "/topics/{topic}/settings", settings::get)
        .needs(DescribeConfigs, TOPIC);
    all.add(Method::PUT, "/topics/{topic}/settings", settings::alter)
        .needs(AlterConfigs, TOPIC);
    all.add(
        Method::POST,
        "/topics/{topic}/settings-preview",
        settings::preview,
    )
    .needs(DescribeConfigs, TOPIC)
    .is_reading = true;

    messages::add_routes(&mut all);
    all.add(Method::POST, "/topics/{topic}/messages", produce::send)
        .needs(Write, TOPIC)
        .records_for = Some("topic");
    all.add(
        Method::DELETE,
        "/topics/{topic}/messages",
        empty_topic::empty,
    )
    .needs(Delete, TOPIC);
    all.add(Method::GET, "/example", produce::example);

    // Groups and users are named in the query, because browsers remove `..` from a path.
    all.add(Method::GET, "/groups", groups::list);
    all.add(Method::POST, "/group-lags", groups::lags)
        .is_reading = true;
    all.add(Method::GET, "/group", groups::describe)
        .needs(Describe, GROUP);
    all.add(Method::DELETE, "/group", groups::delete)
        .needs(Delete, GROUP);
    all.add(Method::POST, "/group/preview", reset::preview)
        .needs(Describe, GROUP)
        .is_reading = true;
    all.add(Method::PUT, "/group/offsets", reset::apply)
        .needs(Read, GROUP)
        .needs(Read, On::TopicsInBody);
    all.add(Method::GET, "/group/jobs", jobs::list)
        .needs(Describe, GROUP);
    all.add(Method::POST, "/group/skip", jobs::skip)
        .needs(Read, GROUP)
        .needs(Read, On::TopicsInBody);

    all.add(Method::GET, "/users", access::users)
        .needs(Describe, On::Cluster);
    all.add(Method::PUT, "/user", access::set_password)
        .needs(Alter, On::Cluster);
    all.add(Method::DELETE, "/user", access::delete_user)
        .needs(Alter, On::Cluster);
    all.add(Method::GET, "/acls", access::rules)
        .needs(Describe, On::Cluster);
    all.add(Method::POST, "/acls", access::add_rules)
        .needs(Alter, On::Cluster);
    all.add(Method::DELETE, "/acls", access::remove_rules)
        .needs(Alter, On::Cluster);

    let mut letters = Section {
        routes: all.routes,
        part: all.part,
        media_type: all.media_type,
        prefixes: all.prefixes,
        state: Arc::new(dead_letters::Calls::default()),
    };
    letters.add(Method::GET, "/problems", problems::list);
    letters
        .add(Method::POST, "/group/redrive-preview", dead_letters::count)
        .is_reading = true;
    letters.add(Method::POST, "/group/redrive", dead_letters::send_back);
}
