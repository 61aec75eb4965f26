//! `klamm quota`.

use crate::quotas::{broker, quota};

#[test]
fn quotas_are_set_listed_and_removed() {
    let broker = broker();
    let run = |line: &str| {
        let arguments: Vec<&str> = line.split(' ').collect();
        quota(&broker, &arguments)
    };
    assert_eq!(run("list").unwrap(), "");
    assert_eq!(
        run("set alice --produce 10MiB --request-time 50").unwrap(),
        "Set for user alice: produce 10 MiB/s, request time 50 %.\n"
    );
    run("set * --client-id a/b%20ü:=, --fetch 1000").unwrap();
    run("set --ip ::1 --connections 5").unwrap();
    let listed: serde_json::Value =
        serde_json::from_str(&run("list --output json").unwrap()).unwrap();
    let expected = serde_json::json!([
        { "user": null, "client_id": null, "ip": "::1", "limits": { "connection_creation_rate": 5.0 } },
        { "user": "*", "client_id": "a/b%20ü:=,", "ip": null, "limits": { "consumer_byte_rate": 1000.0 } },
        { "user": "alice", "client_id": null, "ip": null, "limits": { "producer_byte_rate": 10_485_760.0, "request_percentage": 50.0 } },
    ]);
    assert_eq!(listed, expected);

    let zero = run("set alice --fetch 0").unwrap_err();
    assert!(
        zero.contains("user alice") && zero.contains("greater than 0"),
        "{zero}"
    );
    let wrong = run("set alice --connections 5").unwrap_err();
    assert!(wrong.contains("--ip"), "{wrong}");
    assert_eq!(
        run("remove alice --limit produce").unwrap(),
        "Removed for user alice: produce 10 MiB/s.\n"
    );
    let missing = run("remove alice --limit produce").unwrap_err();
    assert!(
        missing.contains("no such quota for user alice"),
        "{missing}"
    );
    run("remove alice").unwrap();
    run("remove * --client-id a/b%20ü:=,").unwrap();
    run("remove --ip ::1").unwrap();
    assert_eq!(run("list").unwrap(), "");
}
