//! The descriptions of topics, and reading a partition without a group.

use super::*;

#[test]
fn brokers_topics_and_partitions_are_described() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["1", "2", "3"]);
    kafka.delete_records("t", 1).unwrap();
    kafka.commit("g", "t", 1);
    assert_eq!(http.get("/brokers").ok(), json!({"brokers": [1]}));
    let listed = http.get("/topics");
    assert_eq!(listed.ok(), json!(["t"]));
    let media_type = listed.header("content-type");
    assert_eq!(media_type, "application/vnd.kafka.v2+json");
    let replicas = json!([{"broker": 1, "leader": true, "in_sync": true}]);
    let partition = |n| json!({"partition": n, "leader": 1, "replicas": replicas});
    let topic = http.get("/topics/t").ok();
    assert_eq!(topic["name"], "t");
    assert_eq!(topic["configs"]["cleanup.policy"], "delete");
    assert_eq!(topic["partitions"], json!([partition(0), partition(1)]));
    assert_eq!(http.get("/topics/t/partitions").ok(), topic["partitions"]);
    assert_eq!(http.get("/topics/t/partitions/1").ok(), partition(1));
    let offsets = http.get("/topics/t/partitions/0/offsets").ok();
    assert_eq!(offsets, json!({"beginning_offset": 1, "end_offset": 3}));
    for path in ["", "/partitions", "/partitions/0/records"] {
        http.get(&format!("/topics/other{path}")).error(40401);
    }
    for path in ["2", "-1", "x", "2/offsets", "2/records"] {
        http.get(&format!("/topics/t/partitions/{path}"))
            .error(40402);
    }
    assert_eq!(http.get("/topics").ok(), json!(["t"]));
}

#[test]
fn a_partition_is_read_by_offset_count_and_size() {
    let (_node, http, mut kafka) = node(&[]);
    let get = |query: &str| http.get(&format!("/topics/t/partitions/0/records?{query}"));
    assert_eq!(get("").ok(), json!([]));
    produce(&mut kafka, 0, &["10", "11", "12"]);
    produce(&mut kafka, 0, &["13", "14"]);
    kafka.delete_records("t", 1).unwrap();
    for (query, expected) in [
        ("", json!([11, 12, 13, 14])),
        ("offset=2&count=2", json!([12, 13])),
        ("max_bytes=5", json!([11, 12])),
        ("max_bytes=1", json!([11])),
        ("count=0", json!([])),
        ("offset=5", json!([])),
    ] {
        assert_eq!(values(&get(query).ok()), expected, "{query}");
    }
    for query in ["offset=6", "offset=-1", "count=many"] {
        get(query).error(400);
    }
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| get("offset=5&timeout=20000").ok());
        assert_eq!(get("offset=5&timeout=50").ok(), json!([]));
        produce(&mut kafka, 0, &["15"]);
        assert_eq!(values(&waiting.join().unwrap()), json!([15]));
    });
}
