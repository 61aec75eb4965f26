//! Delegation tokens (KIP-48): created by a user, used as a password for SCRAM.

use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    ExpireDelegationTokenRequest, RenewDelegationTokenRequest,
};
use klamm_base::base64;

use crate::sasl::login::{alice, assert_refused, is_served, launch, plain, scram};
use crate::support::Client;
use crate::support::everyday::text;
use crate::support::process::BrokerProcess;

const USERS: &str = r#"sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="x" user_carol="x";"#;
const IS_TOKEN: &str = ",tokenauth=true";

pub fn create(client: &mut Client, renewer: &str) -> CreateDelegationTokenResponse {
    let renewer = CreatableRenewers::default()
        .with_principal_type(text("User"))
        .with_principal_name(text(renewer));
    let request = CreateDelegationTokenRequest::default()
        .with_renewers(vec![renewer])
        .with_max_lifetime_ms(-1);
    client.call(3, &request)
}

/// The error code of a login with a token.
pub fn log_in(broker: &BrokerProcess, token: &CreateDelegationTokenResponse) -> i16 {
    let mut client = Client::connect(broker.address());
    let password = base64::encode(&token.hmac);
    let code = scram(&mut client, &token.token_id, &password, IS_TOKEN).error_code;
    assert_eq!(is_served(&mut client), code == 0);
    code
}

#[test]
fn tokens_replace_the_password_until_they_expire() {
    let broker = launch(&[USERS, "delegation.token.secret.key=k"]).start();
    let mut owner = alice(&broker);
    let token = create(&mut owner, "bob");
    assert_eq!(token.error_code, 0);
    assert_eq!(
        (
            &*token.principal_name,
            &*token.token_requester_principal_name
        ),
        ("alice", "alice")
    );
    assert_eq!(
        token.expiry_timestamp_ms - token.issue_timestamp_ms,
        86_400_000
    );
    assert_eq!(log_in(&broker, &token), 0);

    // The session of a token ends with it, and cannot create further tokens.
    let mut program = Client::connect(broker.address());
    let password = base64::encode(&token.hmac);
    let answer = scram(&mut program, &token.token_id, &password, IS_TOKEN);
    assert!((1..=86_400_000).contains(&answer.session_lifetime_ms));
    assert_eq!(create(&mut program, "bob").error_code, 64);
    let mut thief = Client::connect(broker.address());
    let answer = scram(&mut thief, &token.token_id, "guess", IS_TOKEN);
    assert_refused(
        &mut thief,
        &answer,
        "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256",
    );

    let user = |name| {
        let mut client = Client::connect(broker.address());
        assert_eq!(plain(&mut client, name, "x").error_code, 0);
        client
    };
    let (mut bob, mut carol) = (user("bob"), user("carol"));
    let renew = RenewDelegationTokenRequest::default()
        .with_hmac(token.hmac.clone())
        .with_renew_period_ms(1000);
    let renewed = bob.call(2, &renew);
    assert_eq!(renewed.error_code, 0);
    assert!(renewed.expiry_timestamp_ms < token.expiry_timestamp_ms);
    assert_eq!(carol.call(2, &renew).error_code, 63);

    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    for (client, is_visible) in [(&mut owner, true), (&mut bob, true)] {
        let tokens = client.call(3, &all).tokens;
        assert_eq!(tokens.len() == 1, is_visible);
        assert_eq!(
            (&tokens[0].token_id, &tokens[0].hmac),
            (&token.token_id, &token.hmac)
        );
    }

    let expire = ExpireDelegationTokenRequest::default()
        .with_hmac(token.hmac.clone())
        .with_expiry_time_period_ms(-1);
    assert_eq!(carol.call(2, &expire).error_code, 63);
    assert_eq!(owner.call(2, &expire).error_code, 0);
    assert_eq!(log_in(&broker, &token), 58);
    assert_eq!(owner.call(2, &expire).error_code, 62);
}

#[test]
fn tokens_need_a_key_and_a_login() {
    let broker = launch(&[]).start();
    assert_eq!(create(&mut alice(&broker), "bob").error_code, 61);
    let open = BrokerProcess::start(&["delegation.token.secret.key=k"]);
    assert_eq!(
        create(&mut Client::connect(open.address()), "bob").error_code,
        64
    );
}
