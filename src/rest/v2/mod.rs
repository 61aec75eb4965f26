//! Version 2 of the REST proxy without producing: topics, consumer instances, and reading a partition.

mod common;
mod instance;
mod records;
mod topics;

use std::sync::Arc;

use self::instance::entry::{self, Action, Instances};
use self::records::reader::Resources;
use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs};
use klamm_base::metrics::http::Part;
use klamm_client::offsets::OffsetSpec;
use klamm_registry::Registry;
use klamm_web::Class::{Reading, Routine};
use klamm_web::{Method, Node, On, Routes, Section};

pub fn add_routes(routes: &mut Routes, node: &Arc<Node>, registry: Option<Arc<Registry>>) {
    let mut plain = section(routes, Arc::new(()));
    plain.add(Method::GET, "/brokers", Reading, topics::brokers);
    plain.add(Method::GET, "/topics", Reading, topics::list);
    let topic = On::Topic("topic");
    let route = plain.add(Method::GET, "/topics/{topic}", Reading, topics::topic);
    route.needs(Describe, topic).needs(DescribeConfigs, topic);
    let path = "/topics/{topic}/partitions";
    plain
        .add(Method::GET, path, Reading, topics::partitions)
        .needs(Describe, topic);
    let path = "/topics/{topic}/partitions/{partition}";
    plain
        .add(Method::GET, path, Reading, topics::partition)
        .needs(Describe, topic);
    let path = "/topics/{topic}/partitions/{partition}/offsets";
    plain
        .add(Method::GET, path, Reading, topics::offsets)
        .needs(Describe, topic);
    let resources = Resources::new(registry);
    let path = "/topics/{topic}/partitions/{partition}/records";
    section(routes, resources.clone()).add(Method::GET, path, Reading, records::single::read);
    add_instance_routes(section(routes, Instances::new(node, resources)));
}

fn add_instance_routes(mut section: Section<'_, Instances>) {
    macro_rules! add {
        ($method:ident $path:literal $class:ident => $action:expr) => {
            section.add(
                Method::$method,
                concat!("/consumers/{group}/instances/{instance}", $path),
                $class,
                |instances, request| entry::handle(instances, request, $action),
            )
        };
    }
    section.add(Method::POST, "/consumers/{group}", Routine, entry::create);
    add!(DELETE "" Routine => Action::Delete);
    add!(POST "/subscription" Routine => Action::Subscribe);
    add!(GET "/subscription" Reading => Action::Subscription);
    add!(DELETE "/subscription" Routine => Action::Unsubscribe);
    add!(POST "/assignments" Routine => Action::Assign);
    add!(GET "/assignments" Reading => Action::Assignment);
    add!(GET "/records" Routine => Action::Read);
    add!(POST "/offsets" Routine => Action::Commit);
    add!(GET "/offsets" Reading => Action::Committed);
    add!(POST "/positions" Routine => Action::Seek);
    add!(POST "/positions/beginning" Routine => Action::SeekTo(OffsetSpec::Earliest));
    add!(POST "/positions/end" Routine => Action::SeekTo(OffsetSpec::Latest));
}

fn section<S>(routes: &mut Routes, state: Arc<S>) -> Section<'_, S> {
    Section {
        routes,
        part: Part::Rest,
        media_type: crate::spelling::V2,
        prefixes: &[""],
        state,
    }
}
