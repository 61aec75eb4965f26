//! The administration calls of version 3 of the REST proxy.

mod acls;
mod cluster;
mod configs;
mod groups;
mod rights;
mod topics;

use serde_json::{Value, json};

use super::client::{Http, HttpResponse};
use crate::support::TestNode;

/// `/v3/clusters/` and the id.
pub fn cluster_path(http: &Http) -> String {
    let clusters = http.get("/v3/clusters").ok();
    format!(
        "/v3/clusters/{}",
        clusters["data"][0]["cluster_id"].as_str().unwrap()
    )
}

/// Calls paths below the cluster. In responses, `~` replaces its URL and `C` its id.
struct Api {
    http: Http,
    path: String,
}

impl Api {
    fn new(http: Http) -> Self {
        let path = cluster_path(&http);
        Self { http, path }
    }

    fn of(node: &TestNode) -> Self {
        Self::new(Http::to(node.address()))
    }

    fn call(&self, method: &str, path: &str, body: impl ToString) -> HttpResponse {
        let mut answer = self
            .http
            .call(method, &format!("{}{path}", self.path), body);
        let url = format!("http://{}{}", self.http.address, self.path);
        let id = self.path.rsplit('/').next().unwrap();
        let headers = answer.headers.iter_mut().map(|it| &mut it.1);
        for text in headers.chain([&mut answer.body]) {
            *text = text.replace(&url, "~").replace(id, "C");
        }
        answer
    }

    fn get(&self, path: &str) -> HttpResponse {
        self.call("GET", path, "")
    }

    fn post(&self, path: &str, body: Value) -> HttpResponse {
        self.call("POST", path, body)
    }

    /// One field of each item of a list. Each item must be what its own URL returns.
    #[track_caller]
    fn listed(&self, path: &str, field: &str) -> Value {
        let list = self.get(path).ok();
        assert_eq!(
            list["metadata"],
            json!({"self": format!("~{path}"), "next": null})
        );
        let items = list["data"].as_array().unwrap();
        for item in items.iter().take(3) {
            assert_eq!(
                list["kind"],
                format!("{}List", item["kind"].as_str().unwrap())
            );
            assert_eq!(
                &self
                    .get(&item["metadata"]["self"].as_str().unwrap()[1..])
                    .ok(),
                item
            );
        }
        items.iter().map(|it| it[field].clone()).collect()
    }

    /// Compares a resource with `fields` and with what all resources have. `name` follows the cluster's.
    #[track_caller]
    fn assert_shows(&self, path: &str, kind: &str, name: &str, mut fields: Value) {
        let name = format!("crn:///kafka=C{name}");
        fields["kind"] = kind.into();
        fields["metadata"] = json!({"self": format!("~{path}"), "resource_name": name});
        fields["cluster_id"] = "C".into();
        assert_eq!(self.get(path).ok(), fields);
    }
}

fn link(path: &str) -> Value {
    json!({"related": format!("~{path}")})
}
