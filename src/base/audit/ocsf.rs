//! Writes a record as JSON in OCSF 1.8: the classes Authentication (3002) and API Activity (6003). Pure.

use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::record::{Class, Client, Credential, Effect, Entry, Outcome, Resource};
use crate::ids::BrokerId;

/// The operations of the log itself.
pub mod operations {
    pub const START: &str = "Start";
    pub const STOP: &str = "Stop";
    pub const DROP: &str = "DropRecords";
    /// Stands for different records of one class that were only counted.
    pub const VARIOUS: &str = "Various";
    /// Has the sequence number 0, and comes before the start of its process.
    pub const WITHOUT_BUFFER: &str = "StartWithoutBuffer";
}

/// What a node knows of its previous process, in the record of its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LastStop {
    pub incarnation: Uuid,
    /// Of the last record on disk.
    pub sequence: u64,
    pub is_clean: bool,
}

/// The id of OCSF for an activity that has its name in `activity_name`.
const OTHER: u32 = 99;

pub(super) fn write(entry: &Entry, node: BrokerId, incarnation: Uuid, sequence: u64) -> Vec<u8> {
    let record = &entry.record;
    let (class_uid, activity_id, activity_name) = match (record.class, record.operation) {
        (Class::Login, _) => (3002, 1, "Logon"),
        (Class::Node, operation) => (6003, OTHER, operation),
        (_, it) if it.starts_with("Create") || ["CREATE", "WRITE"].contains(&it) => {
            (6003, 1, "Create")
        }
        (_, it) if it == "READ" || it.starts_with("DESCRIBE") => (6003, 2, "Read"),
        (_, it) if it.contains("Delete") || it == "DELETE" => (6003, 4, "Delete"),
        _ => (6003, 3, "Update"),
    };
    let (status_id, status) = match record.outcome {
        Outcome::Requested | Outcome::Unknown => (0, "Unknown"),
        Outcome::Done => (1, "Success"),
        Outcome::Failed => (2, "Failure"),
    };
    let this_node = json!({ "uid": node.to_string() });
    let mut json = json!({
        "category_uid": class_uid / 1000,
        "class_uid": class_uid,
        "activity_id": activity_id,
        "activity_name": activity_name,
        "type_uid": class_uid * 100 + activity_id,
        "severity_id": if record.outcome == Outcome::Failed { 2 } else { 1 },
        "time": entry.time,
        "status_id": status_id,
        "status": status,
        "metadata": {
            "version": "1.8.0",
            "product": { "name": "klamm", "version": env!("CARGO_PKG_VERSION") },
            "event_code": record.class.name(),
            "uid": format!("{node}.{}.{sequence}", incarnation.simple()),
        },
        "src_endpoint": match &*record.client.address {
            "" => this_node.clone(),
            address => json!({ "ip": address }),
        },
        "dst_endpoint": this_node,
    });
    let user = user(&record.client);
    json["actor"] = match record.class {
        Class::Node => json!({ "app_name": "klamm" }),
        _ => json!({ "user": user, "app_name": record.client.id }),
    };
    if let Credential::DelegationToken { id, creator } = &record.client.credential {
        json["actor"]["session"] = json!({ "credential_uid": id, "issuer": creator });
    }
    if record.class == Class::Login {
        json["user"] = user;
        if !record.client.groups.is_empty() {
            let groups = record.client.groups.iter();
            json["user"]["groups"] = groups.map(|name| json!({ "name": name })).collect();
        }
        json["auth_protocol_id"] = OTHER.into();
        json["auth_protocol"] = record.operation.into();
    } else {
        json["api"] = json!({ "operation": record.operation });
        json["resources"] = record.resources.iter().map(resource).collect();
    }
    if !record.note.is_empty() {
        json["status_detail"] = json!(record.note);
    }
    if let Some(id) = record.change_id {
        json["metadata"]["correlation_uid"] = id.simple().to_string().into();
    }
    if let Some((count, since)) = entry.count {
        (json["count"], json["start_time"], json["end_time"]) =
            (count.into(), since.into(), entry.time.into());
    }
    if !entry.facts.is_null() {
        json["unmapped"] = entry.facts.clone();
    }
    serde_json::to_vec(&json).expect("it is plain data")
}

fn user(client: &Client) -> Value {
    // OCSF needs a name. No principal lacks a colon.
    let mut user =
        json!({ "name": if client.principal.is_empty() { "unknown" } else { &client.principal } });
    if let Credential::Token { subject } = &client.credential {
        user["uid"] = json!(subject);
    }
    user
}

fn resource(resource: &Resource) -> Value {
    let fields = [
        ("change", &resource.change),
        ("rule", &resource.rule),
        ("error", &resource.error),
    ];
    let mut data = Map::new();
    for (name, text) in fields.into_iter().filter(|(_, text)| !text.is_empty()) {
        data.insert(name.into(), json!(text));
    }
    if resource.effect != Effect::Done {
        data.insert("result".into(), resource.effect.name().into());
    }
    json!({ "type": resource.kind, "name": resource.name, "data": data })
}
