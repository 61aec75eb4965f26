//! JoinToken: a user on the same machine asks for the address and the secret with which another node
//! can join the cluster.

use std::path::Path;

use kafka_protocol::protocol::StrBytes;

use super::join::{create_secret, is_same_machine};
use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation;
use klamm_network::peer::secret::Secret;
use klamm_protocol::peer::{JoinTokenRequest, JoinTokenResponse};

pub fn handle(cx: &Context, _: JoinTokenRequest) -> Reply<JoinTokenResponse> {
    let refused = |code: ErrorCode, message: &str| JoinTokenResponse {
        error_code: code.code(),
        error_message: StrBytes::from_string(message.to_owned()),
        ..Default::default()
    };
    if !is_same_machine(cx.session) {
        return Reply::Now(refused(
            ErrorCode::ClusterAuthorizationFailed,
            "only a program on the machine of the node, connected over localhost, gets the cluster secret",
        ));
    }
    // The secret gives all rights.
    if let Err(code) = cx.session.check_cluster(AclOperation::Alter) {
        let message = "only a user who may alter the cluster gets the cluster secret";
        return Reply::Now(refused(code, message));
    }
    let broker = cx.broker().clone();
    Reply::later(async move {
        match create_secret(&broker).await {
            Ok(secrets) => {
                let text = |secret: &Secret| StrBytes::from_string(secret.reveal().to_owned());
                let address = broker.peers.own().for_new_nodes();
                let (host, port) = address.map_or_else(Default::default, |a| (a.host, a.port));
                JoinTokenResponse {
                    host: StrBytes::from_string(host),
                    port: port.into(),
                    secret: text(&secrets.current),
                    previous_secret: secrets.previous.as_ref().map(text).unwrap_or_default(),
                    needs_configuration: needs_configuration(&broker),
                    audit_configs: broker
                        .config()
                        .audit
                        .for_new_nodes()
                        .map(StrBytes::from_string)
                        .collect(),
                    ..Default::default()
                }
            }
            Err((code, message)) => refused(code, &message),
        }
    })
}

/// Whether the node is secured in another way than by `--secure`, which creates its certificate.
fn needs_configuration(broker: &Broker) -> bool {
    let config = broker.config();
    let listeners = config.listener_security.values();
    let mut stores = listeners.filter_map(|it| it.tls.ssl_keystore_location.as_deref());
    let data = Path::new(&config.node.data_dirs()[0]);
    let created = std::path::absolute(data.join("security/broker.pem")).unwrap_or_default();
    broker.protection().is_secured() && !stores.any(|store| created == Path::new(store))
}
