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
use klamm_web::{Method, Node, On, Routes, Section};

pub fn add_routes(routes: &mut Routes, node: &Arc<Node>, registry: Option<Arc<Registry>>) {
    let mut plain = section(routes, Arc::new(()));
    plain.add(Method::GET, "/brokers", topics::brokers);
    plain.add(Method::GET, "/topics", topics::list);
    let topic = On::Topic("topic");
    let route = plain.add(Method::GET, "/topics/{topic}", topics::topic);
    route.needs(Describe, topic).needs(DescribeConfigs, topic);
    let path = "/topics/{topic}/partitions";
    plain
        .add(Method::GET, path, topics::partitions)
        .needs(Describe, topic);
    let path = "/topics/{topic}/partitions/{partition}";
    plain
        .add(Method::GET, path, topics::partition)
        .needs(Describe, topic);
    let path = "/topics/{topic}/partitions/{partition}/offsets";
    plain
        .add(Method::GET, path, topics::offsets)
        .needs(Describe, topic);
    let resources = Resources::new(registry);
    let path = "/topics/{topic}/partitions/{partition}/records";
    section(routes, resources.clone()).add(Method::GET, path, records::single::read);
    add_instance_routes(section(routes, Instances::new(node, resources)));
}

fn add_instance_routes(mut section: Section<'_, Instances>) {
    macro_rules! add {
        ($method:ident $path:literal => $action:expr) => {
            section.add(
                Method::$method,
                concat!("/consumers/{group}/instances/{instance}", $path),
                |instances, request| entry::handle(instances, request, $action),
            )
        };
    }
    section.add(Method::POST, "/consumers/{group}", entry::create);
    add!(DELETE "" => Action::Delete);
    add!(POST "/subscription" => Action::Subscribe);
    add!(GET "/subscription" => Action::Subscription);
    add!(DELETE "/subscription" => Action::Unsubscribe);
    add!(POST "/assignments" => Action::Assign);
    add!(GET "/assignments" => Action::Assignment);
    add!(GET "/records" => Action::Read).has_effect = true;
    add!(POST "/offsets" => Action::Commit);
    add!(GET "/offsets" => Action::Committed);
    add!(POST "/positions" => Action::Seek);
    add!(POST "/positions/beginning" => Action::SeekTo(OffsetSpec::Earliest));
    add!(POST "/positions/end" => Action::SeekTo(OffsetSpec::Latest));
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
