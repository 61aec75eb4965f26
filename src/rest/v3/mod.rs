//! The administration calls of version 3. A handler serves both a list and one of its items.

mod acls;
mod call;
mod clusters;
mod configs;
mod groups;
mod partitions;
mod resource;
mod topics;

use std::sync::Arc;

use klamm_base::metrics::http::Part;
use klamm_web::{Method, Routes, Section, media};

/// Confluent Cloud and Confluent Server have the second one.
pub const PREFIXES: &[&str] = &["/v3", "/kafka/v3"];

pub fn add_routes(routes: &mut Routes) {
    let mut section = Section {
        routes,
        part: Part::Rest,
        media_type: media::JSON,
        prefixes: PREFIXES,
        state: Arc::new(()),
    };
    section.add(Method::GET, "/clusters", clusters::clusters);
    macro_rules! add {
        ($($method:ident $handler:path: $($path:literal)+;)*) => {$(
            for path in [$(concat!("/clusters/{cluster_id}", $path)),+] {
                section.add(Method::$method, path, $handler);
            }
        )*};
    }
    add! {
        GET clusters::clusters: "";
        GET clusters::brokers: "/brokers" "/brokers/{broker_id}";

        GET acls::search: "/acls";
        POST acls::create: "/acls";
        POST acls::create_batch: "/acls:batch";
        DELETE acls::delete: "/acls";

        GET topics::get: "/topics" "/topics/{topic_name}";
        POST topics::create: "/topics";
        PATCH topics::add_partitions: "/topics/{topic_name}";
        DELETE topics::delete: "/topics/{topic_name}";

        GET configs::get:
            "/broker-configs" "/broker-configs/{name}"
            "/brokers/{broker_id}/configs" "/brokers/{broker_id}/configs/{name}"
            "/topics/{topic_name}/configs" "/topics/{topic_name}/configs/{name}";
        PUT configs::set:
            "/broker-configs/{name}"
            "/brokers/{broker_id}/configs/{name}"
            "/topics/{topic_name}/configs/{name}";
        DELETE configs::reset:
            "/broker-configs/{name}"
            "/brokers/{broker_id}/configs/{name}"
            "/topics/{topic_name}/configs/{name}";
        POST configs::alter:
            "/broker-configs:alter"
            "/brokers/{broker_id}/configs:alter"
            "/topics/{topic_name}/configs:alter";
        GET configs::of_all_brokers: "/brokers/-/configs";
        GET configs::of_all_topics: "/topics/-/configs";
        POST configs::alter_topics: "/topics/-/configs:alter";

        GET partitions::get:
            "/topics/{topic_name}/partitions"
            "/topics/{topic_name}/partitions/{partition_id}";
        GET partitions::offsets: "/topics/{topic_name}/partitions/{partition_id}/offset";
        GET partitions::replicas:
            "/topics/{topic_name}/partitions/{partition_id}/replicas"
            "/topics/{topic_name}/partitions/{partition_id}/replicas/{broker_id}";
        GET partitions::replicas_of_broker: "/brokers/{broker_id}/partition-replicas";
        // Confluent's lists have the plural in their links.
        GET partitions::reassignments:
            "/topics/-/partitions/-/reassignment"
            "/topics/-/partitions/-/reassignments"
            "/topics/{topic_name}/partitions/-/reassignment"
            "/topics/{topic_name}/partitions/-/reassignments"
            "/topics/{topic_name}/partitions/{partition_id}/reassignment"
            "/topics/{topic_name}/partitions/{partition_id}/reassignments";

        GET groups::list: "/consumer-groups";
        GET groups::get: "/consumer-groups/{consumer_group_id}";
        GET groups::consumers:
            "/consumer-groups/{consumer_group_id}/consumers"
            "/consumer-groups/{consumer_group_id}/consumers/{consumer_id}";
        GET groups::assignments:
            "/consumer-groups/{consumer_group_id}/consumers/{consumer_id}/assignments"
            "/consumer-groups/{consumer_group_id}/consumers/{consumer_id}/assignments/{topic_name}/partitions/{partition_id}";
        GET groups::lags:
            "/consumer-groups/{consumer_group_id}/lags"
            "/consumer-groups/{consumer_group_id}/lags/{topic_name}/partitions/{partition_id}";
        GET groups::lag_summary: "/consumer-groups/{consumer_group_id}/lag-summary";
    }
}
