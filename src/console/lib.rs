//! The web console: its pages in `assets/`, and the JSON API that they call.
//!
//! The API belongs to the pages, and changes with them; only `sign-on` also serves a command. Every call has the
//! rights of its caller. Nothing here runs between requests.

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
mod nodes;
mod problems;
mod produce;
mod reset;
mod restores;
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
use klamm_web::Class::{Change, Login, Producing, Reading};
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
    all.add(Method::GET, "/", Reading, assets::get).is_public = true;
    all.add(Method::GET, "/console/assets/{*path}", Reading, assets::get)
        .is_public = true;

    all.prefixes = &["/console/api"];
    all.add(Method::GET, "/sign-on", Reading, sign_on::offer)
        .is_public = true;
    all.add(Method::POST, "/sign-on", Login, sign_on::step)
        .is_public = true;
    all.add(Method::GET, "/session", Reading, cluster::session);
    all.add(Method::GET, "/status", Reading, cluster::status)
        .needs(Describe, On::Cluster);
    all.add(Method::GET, "/events", Reading, events::list)
        .needs(Describe, On::Cluster);
    all.add(Method::GET, "/throughput", Reading, throughput::get)
        .needs(Describe, TOPIC);

    all.add(
        Method::GET,
        "/nodes/{node}/replicas",
        Reading,
        nodes::replicas,
    )
    .needs(Describe, On::Cluster);
    all.add(
        Method::GET,
        "/nodes/{node}/connections",
        Reading,
        nodes::connections,
    )
    .needs(Describe, On::Cluster);
    all.add(
        Method::GET,
        "/nodes/{node}/configs",
        Reading,
        nodes::configs,
    )
    .needs(DescribeConfigs, On::Cluster);

    all.add(Method::GET, "/backup", Reading, backup::get)
        .needs(Describe, On::Cluster);
    all.add(Method::GET, "/topics/{topic}/undo", Reading, restores::undo)
        .needs(Describe, On::Topic("topic"));
    all.add(Method::GET, "/trash", Reading, restores::trash);
    all.add(
        Method::GET,
        "/topics/{topic}/restore",
        Reading,
        restores::progress,
    )
    .needs(Alter, On::Cluster);
    all.add(Method::POST, "/restore-preview", Reading, restores::preview)
        .needs(Alter, On::Cluster);
    all.add(Method::POST, "/restore", Change, restores::restore)
        .needs(Alter, On::Cluster);

    all.add(Method::GET, "/topics", Reading, topics::list);
    all.add(Method::POST, "/topics", Change, topics::create)
        .needs(Create, On::TopicsInBody);
    all.add(Method::POST, "/topic-sizes", Reading, topics::sizes);
    all.add(Method::GET, "/topic-defaults", Reading, settings::defaults);
    all.add(Method::GET, "/topics/{topic}", Reading, topics::describe)
        .needs(Describe, TOPIC);
    all.add(Method::DELETE, "/topics/{topic}", Change, topics::delete)
        .needs(Delete, TOPIC);
    all.add(
        Method::GET,
        "/topics/{topic}/deletion-preview",
        Reading,
        empty_topic::preview,
    )
    .needs(Describe, TOPIC);
    all.add(
        Method::PUT,
        "/topics/{topic}/partitions",
        Change,
        topics::grow,
    )
    .needs(Alter, TOPIC);
    all.add(
        Method::GET,
        "/topics/{topic}/growth",
        Reading,
        topics::growth,
    )
    .needs(Describe, TOPIC);
    all.add(
        Method::GET,
        "/topics/{topic}/settings",
        Reading,
        settings::get,
    )
    .needs(DescribeConfigs, TOPIC);
    all.add(
        Method::PUT,
        "/topics/{topic}/settings",
        Change,
        settings::alter,
    )
    .needs(AlterConfigs, TOPIC);
    all.add(
        Method::POST,
        "/topics/{topic}/settings-preview",
        Reading,
        settings::preview,
    )
    .needs(DescribeConfigs, TOPIC);

    messages::add_routes(&mut all);
    all.add(
        Method::POST,
        "/topics/{topic}/messages",
        Producing,
        produce::send,
    )
    .needs(Write, TOPIC)
    .records_for = Some("topic");
    all.add(
        Method::DELETE,
        "/topics/{topic}/messages",
        Change,
        empty_topic::empty,
    )
    .needs(Delete, TOPIC);
    all.add(Method::GET, "/example", Reading, produce::example);

    // Groups and users are named in the query, because browsers remove `..` from a path.
    all.add(Method::GET, "/groups", Reading, groups::list);
    all.add(Method::POST, "/group-lags", Reading, groups::lags);
    all.add(Method::GET, "/group", Reading, groups::describe)
        .needs(Describe, GROUP);
    all.add(Method::DELETE, "/group", Change, groups::delete)
        .needs(Delete, GROUP);
    all.add(Method::POST, "/group/preview", Reading, reset::preview)
        .needs(Describe, GROUP);
    all.add(Method::PUT, "/group/offsets", Change, reset::apply)
        .needs(Read, GROUP)
        .needs(Read, On::TopicsInBody);
    all.add(Method::GET, "/group/jobs", Reading, jobs::list)
        .needs(Describe, GROUP);
    all.add(Method::POST, "/group/skip", Change, jobs::skip)
        .needs(Read, GROUP)
        .needs(Read, On::TopicsInBody);

    all.add(Method::GET, "/users", Reading, access::users)
        .needs(Describe, On::Cluster);
    all.add(Method::PUT, "/user", Change, access::set_password)
        .needs(Alter, On::Cluster);
    all.add(Method::DELETE, "/user", Change, access::delete_user)
        .needs(Alter, On::Cluster);
    all.add(Method::GET, "/acls", Reading, access::rules)
        .needs(Describe, On::Cluster);
    all.add(Method::POST, "/acls", Change, access::add_rules)
        .needs(Alter, On::Cluster);
    all.add(Method::DELETE, "/acls", Change, access::remove_rules)
        .needs(Alter, On::Cluster);

    let mut letters = Section {
        routes: all.routes,
        part: all.part,
        media_type: all.media_type,
        prefixes: all.prefixes,
        state: Arc::new(dead_letters::Calls::default()),
    };
    letters.add(Method::GET, "/problems", Reading, problems::list);
    letters.add(
        Method::POST,
        "/group/redrive-preview",
        Reading,
        dead_letters::count,
    );
    letters.add(
        Method::POST,
        "/group/redrive",
        Producing,
        dead_letters::send_back,
    );
}
