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

use klamm_base::metadata::access::AclOperation;
use klamm_base::metrics::http::Part;
use klamm_web::{Class, Method, On, Routes, Section, media};

/// Confluent Cloud and Confluent Server have the second one.
pub const PREFIXES: &[&str] = &["/v3", "/kafka/v3"];

const CLUSTER: On = On::Cluster;
const TOPIC: On = On::Topic("topic_name");
const TOPICS_IN_BODY: On = On::TopicsInBody;
const GROUP: On = On::Group("consumer_group_id");

pub fn add_routes(routes: &mut Routes) {
    let mut section = Section {
        routes,
        part: Part::Rest,
        media_type: media::JSON,
        prefixes: PREFIXES,
        state: Arc::new(()),
    };
    section.add(Method::GET, "/clusters", Class::Reading, clusters::clusters);
    macro_rules! add {
        ($($method:ident $class:ident $handler:path $(, $operation:ident on $on:ident)?: $($path:literal)+;)*) => {$(
            for path in [$(concat!("/clusters/{cluster_id}", $path)),+] {
                section.add(Method::$method, path, Class::$class, $handler)$(.needs(AclOperation::$operation, $on))?;
            }
        )*};
    }
    add! {
        GET Reading clusters::clusters: "";
        GET Reading clusters::brokers: "/brokers" "/brokers/{broker_id}";

        GET Reading acls::search, Describe on CLUSTER: "/acls";
        POST Change acls::create, Alter on CLUSTER: "/acls";
        POST Change acls::create_batch, Alter on CLUSTER: "/acls:batch";
        DELETE Change acls::delete, Alter on CLUSTER: "/acls";

        GET Reading topics::get, Describe on TOPIC: "/topics" "/topics/{topic_name}";
        POST Change topics::create, Create on TOPICS_IN_BODY: "/topics";
        PATCH Change topics::add_partitions, Alter on TOPIC: "/topics/{topic_name}";
        DELETE Change topics::delete, Delete on TOPIC: "/topics/{topic_name}";

        GET Reading configs::get, DescribeConfigs on CLUSTER:
            "/broker-configs" "/broker-configs/{name}"
            "/brokers/{broker_id}/configs" "/brokers/{broker_id}/configs/{name}";
        PUT Change configs::set, AlterConfigs on CLUSTER:
            "/broker-configs/{name}" "/brokers/{broker_id}/configs/{name}";
        DELETE Change configs::reset, AlterConfigs on CLUSTER:
            "/broker-configs/{name}" "/brokers/{broker_id}/configs/{name}";
        POST Change configs::alter, AlterConfigs on CLUSTER:
            "/broker-configs:alter" "/brokers/{broker_id}/configs:alter";
        GET Reading configs::of_all_brokers, DescribeConfigs on CLUSTER: "/brokers/-/configs";

        GET Reading configs::get, DescribeConfigs on TOPIC:
            "/topics/{topic_name}/configs" "/topics/{topic_name}/configs/{name}";
        PUT Change configs::set, AlterConfigs on TOPIC: "/topics/{topic_name}/configs/{name}";
        DELETE Change configs::reset, AlterConfigs on TOPIC: "/topics/{topic_name}/configs/{name}";
        POST Change configs::alter, AlterConfigs on TOPIC: "/topics/{topic_name}/configs:alter";
        GET Reading configs::of_all_topics: "/topics/-/configs";
        POST Change configs::alter_topics, AlterConfigs on TOPICS_IN_BODY: "/topics/-/configs:alter";

        GET Reading partitions::get, Describe on TOPIC:
            "/topics/{topic_name}/partitions"
            "/topics/{topic_name}/partitions/{partition_id}";
        GET Reading partitions::offsets, Describe on TOPIC:
            "/topics/{topic_name}/partitions/{partition_id}/offset";
        GET Reading partitions::replicas, Describe on TOPIC:
            "/topics/{topic_name}/partitions/{partition_id}/replicas"
            "/topics/{topic_name}/partitions/{partition_id}/replicas/{broker_id}";
        GET Reading partitions::replicas_of_broker: "/brokers/{broker_id}/partition-replicas";
        // Confluent's lists have the plural in their links.
        GET Reading partitions::reassignments, Describe on CLUSTER:
            "/topics/-/partitions/-/reassignment"
            "/topics/-/partitions/-/reassignments"
            "/topics/{topic_name}/partitions/-/reassignment"
            "/topics/{topic_name}/partitions/-/reassignments"
            "/topics/{topic_name}/partitions/{partition_id}/reassignment"
            "/topics/{topic_name}/partitions/{partition_id}/reassignments";

        GET Reading groups::list: "/consumer-groups";
        GET Reading groups::get, Describe on GROUP: "/consumer-groups/{consumer_group_id}";
        GET Reading groups::consumers, Describe on GROUP:
            "/consumer-groups/{consumer_group_id}/consumers"
            "/consumer-groups/{consumer_group_id}/consumers/{consumer_id}";
        GET Reading groups::assignments, Describe on GROUP:
            "/consumer-groups/{consumer_group_id}/consumers/{consumer_id}/assignments"
            "/consumer-groups/{consumer_group_id}/consumers/{consumer_id}/assignments/{topic_name}/partitions/{partition_id}";
        GET Reading groups::lags, Describe on GROUP:
            "/consumer-groups/{consumer_group_id}/lags"
            "/consumer-groups/{consumer_group_id}/lags/{topic_name}/partitions/{partition_id}";
        GET Reading groups::lag_summary, Describe on GROUP:
            "/consumer-groups/{consumer_group_id}/lag-summary";
    }
}
