//! The logins of Azure Service Bus: connection strings and Entra ID.

mod fixture;

use self::fixture::{Fixture, SECRET, connection_string, entra};

#[test]
fn check_reads_the_files_of_the_login_and_opens_no_connection() {
    let (with_key, without_key) = (connection_string(1, SECRET), "Endpoint=sb://127.0.0.1:1");
    let by_file = "uri_file = 'secret/login'";
    let with_password = "uris = ['amqps://127.0.0.1:1']\nuser = 'u'\npassword_file = 'secret/login'";
    let managed = format!("{by_file}\n{}", entra("managed-identity"));
    let with_secret = format!("uris = ['amqps://127.0.0.1:1']\n{}", entra("client-secret"));
    for (keys, file, succeeds, words) in [
        (by_file, with_key.as_str(), true, "AMQP 1.0 at"),
        (by_file, without_key, false, "has no SharedAccessKey"),
        (with_password, &with_key, false, "the password is a connection string"),
        (&managed, without_key, true, "the machine's managed identity"),
        (&managed, &with_key, false, "use only one of them"),
        (&managed, "amqp://bus.invalid", false, "only over TLS"),
        (&with_secret, SECRET, true, "with a client secret"),
        (&with_secret, "\r\n", false, "is empty"),
    ] {
        let fixture = Fixture::new(keys, file);
        fixture.assert_command(&["check", "--verbose"], succeeds, words);
        assert_eq!(fixture.tokens.issuer().requests, 0);
    }
    let mut on_arc = Fixture::new(&managed, without_key);
    on_arc.set_variable("IDENTITY_ENDPOINT", "{http}");
    on_arc.set_variable("IMDS_ENDPOINT", "{http}");
    on_arc.assert_command(&["check"], false, "Azure Arc managed identity isn't supported; use another entra.method");
}

mod on_proton {
    use std::time::Duration;

    use msmq::wire::UserMessage;
    use serde_json::{Map, Value, json};
    use testkit::{BrokerProfile, Outage, ProtonBroker, TokenServer};

    use super::*;
    use crate::harness::process::{BridgeProcess, until};
    use crate::harness::sender::{deliver, message};
    use crate::harness::terminal::words;

    /// How long the broker honours a token, on its own clock, which moves only when a test advances it.
    const BROKER_LIFETIME: u32 = 100;
    const SHORT_LIFETIME: Duration = Duration::from_secs(2);
    /// Not `connector_down`: the monitoring connections have no links or tokens, so each jump of the broker's clock closes
    /// them, and two jumps in quick succession look like an outage.
    const DISRUPTIONS: [&str; 4] = ["link_closed", "outlet_failed", "inlet_failed", "reloading"];

    fn service_bus() -> ProtonBroker {
        let broker = ProtonBroker::with_profile(BrokerProfile::ServiceBus).unwrap();
        let tokens: Map<_, _> = (0..500).map(|number| (TokenServer::token(number), json!(BROKER_LIFETIME))).collect();
        broker.order(&json!({ "queue": "q", "lock": 100_000, "tokens": tokens })).unwrap();
        broker
    }

    fn with_entra(broker: &ProtonBroker, method: &str, file: &str) -> Fixture {
        Fixture::new(&format!("uris = ['amqp://127.0.0.1:{}']\n{}", broker.port(), entra(method)), file)
    }

    /// Sends the message with this ordinal through the broker to Windows, and checks that all so far arrived once.
    fn round_trip(fixture: &Fixture, bridge: &BridgeProcess, ordinal: u32) {
        deliver(bridge.address, &[message("orders", ordinal)]);
        let arrived: Vec<_> = fixture.machine.wait_for(ordinal as usize).iter().map(UserMessage::id).collect();
        assert_eq!(arrived, (1..=ordinal).map(|ordinal| message("orders", ordinal).id()).collect::<Vec<_>>());
    }

    /// Waits until the connections of both routes have put a token that has not been issued yet.
    fn wait_for_renewal(fixture: &Fixture, broker: &ProtonBroker) {
        let issued = fixture.tokens.issuer().issued.len();
        until("both routes have put a new token", || {
            let state = broker.state().unwrap();
            let is_for_queue = |put: &&Value| put["audience"].as_str().unwrap().ends_with("/q") && put["status"] == 202;
            let puts = |token: &str| {
                state["tokens"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .filter(is_for_queue)
                    .filter(|put| put["token"] == token)
                    .count()
            };
            fixture.tokens.issuer().issued[issued..].iter().any(|(_, token)| puts(token) >= 2)
        });
    }

    #[test]
    fn a_connection_string_from_the_environment_logs_in() {
        let broker = service_bus();
        let mut fixture = Fixture::new("connection_string = '${BUS}'", "");
        fixture.set_variable("BUS", &connection_string(broker.port(), SECRET));
        fixture.assert_command(&["check", "--online"], false, "refuses the login");
        fixture.set_variable("BUS", &connection_string(broker.port(), "guest"));
        fixture.assert_command(&["check", "--online"], true, "connected and logged in");
        let bridge = fixture.start();
        round_trip(&fixture, &bridge, 1);
        fixture.finish(bridge);
    }

    #[test]
    fn a_rotated_key_is_read_from_the_file() {
        let broker = service_bus();
        let old = connection_string(broker.port(), SECRET);
        let mut fixture = Fixture::new("connection_string_file = 'secret/login'", &old);
        let bridge = fixture.start();
        assert_eq!(
            bridge.wait_for_event("problem_opened")["remedy"],
            "check the name and the key of the shared access policy"
        );
        fixture.rotate(SECRET);
        bridge.wait_for_words("connector_retry", &["refuses the login", "stay in use", "not a connection string"]);
        fixture.rotate(&format!("\u{FEFF}{}\r\n", connection_string(broker.port(), "guest")));
        round_trip(&fixture, &bridge, 1);
        assert_eq!(["credentials_reloaded", "reloading"].map(|event| bridge.count(event)), [1, 0]);
        fixture.finish(bridge);
    }

    #[test]
    fn each_method_of_entra_logs_in_and_only_the_login_host_is_reached_through_the_proxy() {
        let in_aks = [("AZURE_FEDERATED_TOKEN_FILE", "secret/login")];
        let in_container_apps = [("IDENTITY_ENDPOINT", "{http}/msi/token"), ("IDENTITY_HEADER", SECRET)];
        for (method, variables, proof) in [
            ("client-secret", &[][..], "client_secret"),
            ("workload-identity", &in_aks, "client_assertion"),
            ("managed-identity", &[], "metadata"),
            ("managed-identity", &in_container_apps, "x-identity-header"),
        ] {
            let broker = service_bus();
            let mut fixture = with_entra(&broker, method, &format!("{SECRET}\n"));
            for (name, value) in variables {
                fixture.set_variable(name, value);
            }
            fixture.assert_command(&["check", "--online"], true, "connected and logged in");
            let bridge = fixture.start();
            round_trip(&fixture, &bridge, 1);
            fixture.finish(bridge);
            let issuer = fixture.tokens.issuer();
            assert_eq!(issuer.issued.iter().map(|(proof, _)| *proof).collect::<Vec<_>>(), [proof; 2]);
            assert_eq!(issuer.tunnels.len(), if method == "managed-identity" { 0 } else { 2 });
        }
    }

    #[test]
    fn tokens_are_renewed_through_an_outage_and_a_rotation_without_closing_a_link() {
        let broker = service_bus();
        let mut fixture = with_entra(&broker, "client-secret", SECRET);
        fixture.tokens.issuer().lifetime = SHORT_LIFETIME;
        let bridge = fixture.start();
        let mut ordinals = 1..;
        let mut send = |fixture: &Fixture| round_trip(fixture, &bridge, ordinals.next().unwrap());
        send(&fixture);
        for round in 0..4 {
            if round == 1 {
                fixture.tokens.issuer().outage = Some(Outage::Answer(503, String::new()));
                bridge.wait_for_words("token_renewal_failed", &["HTTP 503"]);
                send(&fixture);
                fixture.tokens.issuer().outage = None;
            } else if round == 2 {
                fixture.tokens.issuer().secret = "new-s3cret".to_owned();
                bridge.wait_for_words("token_renewal_failed", &["AADSTS7000215"]);
                fixture.rotate("\"new-s3cret\"\r\n");
            }
            wait_for_renewal(&fixture, &broker);
            // Expires the tokens of the previous round.
            broker.order(&json!({ "advance": BROKER_LIFETIME * 6 / 10 })).unwrap();
            send(&fixture);
        }
        assert_eq!(DISRUPTIONS.map(|event| bridge.count(event)), [0; 4]);
        fixture.finish(bridge);
    }

    #[test]
    fn a_proxy_that_inspects_tls_needs_its_authority_in_the_section_entra() {
        let (broker, other) = (service_bus(), TokenServer::start(SECRET).unwrap());
        let (keys, wrong) =
            (format!("uris = ['amqp://127.0.0.1:{}']\n{}", broker.port(), entra("client-secret")), other.ca_file());
        let fixture = Fixture::new(&keys.replace("{ca}", wrong.to_str().unwrap()), SECRET);
        let bridge = fixture.start();
        assert_eq!(
            bridge.wait_for_event("problem_opened")["remedy"],
            "if a proxy inspects TLS, set entra.ca_file to its CA; otherwise update the system's CA certificates"
        );
        std::fs::copy(fixture.tokens.ca_file(), wrong).unwrap();
        round_trip(&fixture, &bridge, 1);
        fixture.finish(bridge);
    }

    #[test]
    fn messages_wait_while_there_is_no_token() {
        let broker = service_bus();
        let mut fixture = with_entra(&broker, "client-secret", "wrong-s3cret");
        let refusal = "AADSTS7000215: Invalid client secret provided; use the Value of the client secret";
        fixture.assert_command(&["check", "--online"], false, refusal);
        fixture.tokens.issuer().outage = Some(Outage::Answer(503, String::new()));
        let bridge = fixture.start();
        deliver(bridge.address, &[message("orders", 1)]);
        bridge.wait_for_words("connector_retry", &["no token from Entra ID", "HTTP 503"]);
        fixture.tokens.issuer().outage = None;
        bridge.wait_for_words("connector_retry", &[refusal]);
        until("the status shows the cause", || words(&fixture.output(&["status"]).1).contains(refusal));
        assert_eq!(broker.accepted().unwrap().len(), 0);
        fixture.rotate(SECRET);
        round_trip(&fixture, &bridge, 2);
        fixture.finish(bridge);
    }
}
