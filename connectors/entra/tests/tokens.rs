//! Token requests against the token server of `testkit`. Every method gets that server's address.
#![cfg(test)]

use std::cell::Cell;
use std::sync::{Arc, Mutex};

use connector_amqp10::{AccessToken, TokenSource};
use connector_api::{Fault, Secret};
use connector_entra::{Application, EntraTokens, Method, Proxy, SecretSource, Settings, SettingsError};
use futures_util::future::join_all;
use serde_json::json;
use testkit::{Outage, TokenServer};

/// With characters that a form must encode.
const SECRET: &str = "s3cret~+&= é";
const MINUTE: i64 = 60_000;

thread_local! {
    /// The test's clock. It stands still, so that a stall can't end a pause.
    static NOW: Cell<i64> = Cell::new(jiff::Timestamp::now().as_millisecond());
}

fn advance(milliseconds: i64) {
    NOW.set(NOW.get() + milliseconds);
}

fn server() -> TokenServer {
    TokenServer::start(SECRET).unwrap()
}

fn application(server: &TokenServer) -> Application {
    Application {
        tenant_id: TokenServer::TENANT_ID.to_owned(),
        client_id: TokenServer::CLIENT_ID.to_owned(),
        authority_host: server.authority_host(),
        ca_file: Some(server.ca_file()),
        proxy: None,
    }
}

fn fixed(secret: &'static str) -> SecretSource {
    Arc::new(move || Ok(Secret::new(secret)))
}

fn with_secret(application: Application) -> Method {
    Method::ClientSecret(application, fixed(SECRET))
}

fn managed(server: &TokenServer, client_id: Option<&str>) -> Method {
    Method::ManagedIdentity { client_id: client_id.map(str::to_owned), metadata_host: Some(server.http_url()) }
}

fn try_source(method: Method) -> Result<EntraTokens, SettingsError> {
    EntraTokens::new(Settings { connector: "bus".to_owned(), method, clock: || NOW.get() })
}

fn source(method: Method) -> EntraTokens {
    try_source(method).unwrap()
}

#[track_caller]
fn assert_fails(result: Result<AccessToken, Fault>, words: &[&str]) {
    let why = result.unwrap_err().reveal().reason.clone();
    assert!(words.iter().all(|word| why.contains(word)), "{words:?}: {why}");
    assert!(!["s3cret", "\n", "Trace ID"].iter().any(|word| why.contains(word)), "{why}");
}

#[tokio::test]
async fn each_method_gets_a_token_that_is_shared_by_all_callers() {
    let server = server();
    for (method, proof) in [
        (with_secret(application(&server)), "client_secret"),
        (Method::WorkloadIdentity(application(&server), fixed(SECRET)), "client_assertion"),
        (managed(&server, None), "metadata"),
        (managed(&server, Some(TokenServer::CLIENT_ID)), "metadata"),
    ] {
        let source = source(method);
        assert_eq!(server.issuer().requests, 0);
        let before = jiff::Timestamp::now().as_millisecond();
        let tokens = join_all((0..5).map(|_| source.token())).await;
        let lifetime = before + 3_599_000..=jiff::Timestamp::now().as_millisecond() + 3_600_000;
        let mut issuer = server.issuer();
        for token in tokens.into_iter().map(Result::unwrap) {
            assert_eq!(issuer.issued, [(proof, token.secret().expose().to_owned())]);
            assert!(lifetime.contains(&token.expires_at()), "{token:?}");
            assert!(!format!("{source:?} {token:?}").contains(TokenServer::TOKEN_PREFIX));
        }
        issuer.issued.clear();
        issuer.requests = 0;
    }
}

#[tokio::test]
async fn renewal_rereads_the_secret_and_keeps_the_previous_token_until_it_expires() {
    let (server, file) = (server(), Arc::new(Mutex::new(Ok(Secret::new(SECRET)))));
    let reader = Arc::clone(&file);
    let source = source(Method::ClientSecret(application(&server), Arc::new(move || reader.lock().unwrap().clone())));
    let first = source.token().await.unwrap();
    server.issuer().secret = "new-s3cret".to_owned();
    advance(30 * MINUTE);
    assert_eq!(source.token().await.unwrap(), first);
    assert_eq!(server.issuer().requests, 2);

    advance(first.expires_at() - NOW.get());
    assert_fails(source.token().await, &["AADSTS7000215"]);
    *file.lock().unwrap() = Err("secret.txt does not exist".to_owned());
    advance(1000);
    assert_fails(source.token().await, &["secret.txt does not exist"]);

    *file.lock().unwrap() = Ok(Secret::new("new-s3cret"));
    server.issuer().lifetime *= 2;
    advance(1000);
    assert_ne!(source.token().await.unwrap().secret(), first.secret());
}

#[tokio::test]
async fn a_refusal_names_the_cause_and_the_remedy_and_is_not_retried() {
    let server = server();
    let other = "99999999-9999-9999-9999-999999999999".to_owned();
    let cases = [
        (
            Method::ClientSecret(application(&server), fixed("wrong-s3cret")),
            ["AADSTS7000215: Invalid client secret provided;", "not its Secret ID"],
        ),
        (
            Method::WorkloadIdentity(application(&server), fixed("wrong-s3cret")),
            ["AADSTS700213", "federated credential"],
        ),
        (with_secret(Application { tenant_id: other.clone(), ..application(&server) }), ["AADSTS90002", "tenant_id"]),
        (with_secret(Application { client_id: other.clone(), ..application(&server) }), ["AADSTS700016", "client_id"]),
        (managed(&server, Some(&other)), ["Identity not found", "entra.client_id"]),
    ];
    for (count, (method, words)) in (1..).zip(cases) {
        let source = source(method);
        for result in join_all((0..3).map(|_| source.token())).await {
            assert_fails(result, &words);
        }
        assert_eq!(server.issuer().requests, count);
    }
}

#[tokio::test]
async fn a_faulty_answer_is_an_error_that_shows_no_secret() {
    let server = server();
    let token = |lifetime| json!({ "access_token": "s3cret", "expires_in": lifetime }).to_string();
    let quoting = json!({ "error_description": format!("bad\n{SECRET}, s3cret%7E%2B%26%3D+%C3%A9") });
    for (status, body, words) in [
        (200, "<html>s3cret</html>".to_owned(), "is not a token"),
        (200, json!({ "expires_in": 60 }).to_string(), "is not a token"),
        (200, token(json!(i64::MAX)), "is not a token"),
        (200, token(json!(-1)), "is not a token"),
        (
            200,
            json!({ "access_token": "t", "expires_in": 60, "ext_expires_in": "s3cret" }).to_string(),
            "is not a token",
        ),
        (200, "s3cret".repeat(50_000), "length limit"),
        (302, String::new(), "HTTP 302"),
        (400, quoting.to_string(), "bad …, …"),
        (503, "<html>s3cret</html>".to_owned(), "HTTP 503"),
    ] {
        server.issuer().outage = Some(Outage::Answer(status, body));
        assert_fails(source(with_secret(application(&server))).token().await, &[words]);
    }
    let expiring = |at| json!({ "access_token": "s3cret", "expires_on": at, "resource": "r", "token_type": "Bearer" });
    for (status, body, words) in [
        (200, expiring("1506484173"), "check this machine's clock"),
        (200, expiring("s3cret"), "is not a token"),
        (500, json!({}), "HTTP 500"),
    ] {
        server.issuer().outage = Some(Outage::Answer(status, body.to_string()));
        assert_fails(source(managed(&server, None)).token().await, &[words]);
    }
    assert_eq!(server.issuer().requests, 12);
}

#[tokio::test]
async fn throttling_pauses_the_requests() {
    let server = server();
    let source = source(managed(&server, None));
    server.issuer().outage = Some(Outage::Throttled(30));
    assert_fails(source.token().await, &["HTTP 429"]);
    server.issuer().outage = None;
    advance(29_999);
    assert_fails(source.token().await, &["HTTP 429"]);
    advance(1);
    source.token().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_reported_before_the_connector_gives_up() {
    let server = server();
    server.issuer().outage = Some(Outage::Silent);
    let source = source(managed(&server, None));
    let results = tokio::time::timeout(std::time::Duration::from_secs(8), join_all((0..3).map(|_| source.token())));
    for result in results.await.unwrap() {
        assert_fails(result, &["no answer within 7s", "only in Azure"]);
    }
}

#[tokio::test]
async fn the_secret_goes_only_to_a_trusted_host() {
    let (server, other) = (server(), server());
    let distrusting = Application { ca_file: Some(other.ca_file()), ..application(&server) };
    assert_fails(source(with_secret(distrusting)).token().await, &["TLS failed", "entra.ca_file"]);
    let plain = Application { authority_host: server.http_url(), ..application(&server) };
    assert!(matches!(try_source(with_secret(plain)), Err(SettingsError::AuthorityHost)));
    assert_eq!(server.issuer().requests, 0);
}

#[tokio::test]
async fn the_login_host_is_reached_through_the_proxy_unless_it_is_an_exception() {
    let server = server();
    let through = |url: String, exceptions: &str| {
        let proxy = Some(Proxy { url: Secret::new(url), exceptions: exceptions.to_owned() });
        try_source(with_secret(Application { proxy, ..application(&server) }))
    };
    let url = server.http_url().replace("//", "//user:p%40ss@");
    through(url.clone(), "example.org, 127.0.0.0/8").unwrap().token().await.unwrap();
    assert_eq!(server.issuer().tunnels, []);
    through(url, "example.org").unwrap().token().await.unwrap();
    let target = server.authority_host().replace("https://", "");
    assert_eq!(server.issuer().tunnels, [(target, Some("Basic dXNlcjpwQHNz".to_owned()))]);

    let closed = testkit::Proxy::refusing(1).unwrap();
    let source = through(format!("user:s3cret@127.0.0.1:{}", closed.port()), "").unwrap();
    assert_fails(source.token().await, &["refused", "HTTPS_PROXY"]);
    for url in ["socks5://127.0.0.1:1", "not a URL"] {
        assert!(matches!(through(url.to_owned(), ""), Err(SettingsError::Proxy)), "{url}");
    }
}
