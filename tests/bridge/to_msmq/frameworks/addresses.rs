//! `to.translate_addresses`: the table that follows from the routes.

use connector_api::IncomingMessage;
use mqbridge::internals::config::Framework::{NServiceBus, Rebus};
use msmq::wire::{SecurityHeader, SecurityItem, UserMessage};
use test_support::remote_read::RemoteReadServer;

use super::round_trip::{RoundTrip, extension, inward, packed, republished, text, with};
use crate::harness::setup::{incoming, route};

const REPLY_TO: &str = "NServiceBus.ReplyToAddress";
const THERE: &str = "unpack = 'auto'\ntranslate_addresses = true";
const TO_NSERVICEBUS: &str = "pack = 'nservicebus'\ntranslate_addresses = true";
const TO_REBUS: &str = "pack = 'rebus'\ntranslate_addresses = true";

/// Starts the routes of [`RoundTrip`] and some that carry no messages.
async fn start(back: &str) -> RoundTrip {
    let from = |queue: &str, to: &str| route(to, "", "").replace("\"out\"", &format!("'{queue}'"));
    let routes = vec![
        ("a", from("plain", r"DIRECT=OS:win01\private$\shop")),
        ("b", from("billing", r"DIRECT=OS:win02.corp.example\private$\Billing")),
        ("c", from("east", r"DIRECT=OS:win03.east.example\private$\stock")),
        ("d", from("west", r"DIRECT=OS:win03.west.example\private$\stock")),
        ("e", inward("orders", "Commands", "orders", "")),
    ];
    RoundTrip::with_routes([THERE, back], routes).await
}

#[tokio::test]
async fn an_msmq_address_becomes_the_name_of_its_route_in_the_broker() {
    let mut trip = start(TO_NSERVICEBUS).await;
    for (address, expected) in [
        ("SHOP@Win01", Some("out")),
        // The directory's address of win01.
        ("shop@127.0.0.1", Some("out")),
        ("billing@WIN02", Some("billing")),
        ("stock@win03.west.example", Some("west")),
        ("sales@BRIDGE01", Some("sales")),
        ("sales@gateway.corp.example", Some("sales")),
        ("orders@bridge01", Some("Commands")),
        ("stock@win03", None),
        ("shop@win01.other.example", None),
    ] {
        let (sent, published) =
            trip.there(|it| it.properties.extension = extension(NServiceBus, &[(REPLY_TO, address)])).await;
        assert_eq!((text(&published, REPLY_TO), published.reply_to.as_deref()), (expected.or(Some(address)), expected));
        assert_eq!(trip.back(republished(&published)).await.properties.extension, sent.properties.extension);
    }
    let audit = [(REPLY_TO, "shop@win01"), ("NServiceBus.ProcessingEnded", "now")];
    let (_, published) = trip.there(|message| message.properties.extension = extension(NServiceBus, &audit)).await;
    assert_eq!(text(&published, REPLY_TO), Some("shop@win01"));
}

#[tokio::test]
async fn a_name_in_the_broker_becomes_the_msmq_address_of_its_route() {
    let trip = start(TO_NSERVICEBUS).await;
    for (name, expected) in [
        ("sales", "sales@bridge01"),
        ("Commands", "orders@bridge01"),
        ("billing", "Billing@win02.corp.example"),
        ("Sales", "Sales"),
        ("any@win09", "any@win09"),
    ] {
        let message = trip.back(with(incoming("x"), &[(REPLY_TO, name)])).await;
        assert_eq!(packed(NServiceBus, &message).get(REPLY_TO), Some(expected));
    }
}

#[tokio::test]
async fn a_pulled_queue_keeps_its_address_on_windows_also_as_a_response_queue() {
    let server = RemoteReadServer::running();
    let section = format!("[machines.till]\nhost = '127.0.0.1'\nport = {}\nlogin = 'none'", server.rpc_port());
    let pulling = inward("cash", "", "cash", "").replace("queue = '", "machine = 'till'\nqueue = 'DIRECT=OS:till7\\");
    let mut trip = RoundTrip::with_sections([THERE, TO_NSERVICEBUS], vec![("cash", pulling.clone())], &section).await;
    for (address, expected) in [("cash@TILL7", "cash"), ("cash@till", "cash"), ("cash@bridge01", "cash@bridge01")] {
        let (_, published) =
            trip.there(|it| it.properties.extension = extension(NServiceBus, &[(REPLY_TO, address)])).await;
        assert_eq!(text(&published, REPLY_TO), Some(expected));
    }
    let message = trip.back(with(incoming("x"), &[(REPLY_TO, "cash")])).await;
    assert_eq!(packed(NServiceBus, &message).get(REPLY_TO), Some("cash@till7"));

    let routes = vec![("cash", pulling), ("own", inward("own", "", "own", ""))];
    let trip = RoundTrip::with_sections(["", ""], routes, &section).await;
    for (reply_to, machine) in [("own", "bridge01"), ("cash", "till7")] {
        let message = trip.back(IncomingMessage { reply_to: Some(reply_to.to_owned()), ..incoming("x") }).await;
        assert_eq!(message.response_queue().unwrap().to_string(), format!(r"DIRECT=OS:{machine}\private$\{reply_to}"));
    }
}

#[tokio::test]
async fn of_several_routes_to_an_endpoint_the_one_with_its_name_takes_the_replies() {
    let routes = vec![("a", inward("audit", "Billing", "x", "")), ("b", inward("billing", "Billing", "x", ""))];
    let trip = RoundTrip::with_routes([THERE, TO_NSERVICEBUS], routes).await;
    let message = trip.back(with(incoming("x"), &[(REPLY_TO, "Billing")])).await;
    assert_eq!(packed(NServiceBus, &message).get(REPLY_TO), Some("billing@bridge01"));
}

#[tokio::test]
async fn masstransit_learns_from_the_route_whether_a_pulled_queue_is_transactional() {
    let server = RemoteReadServer::running();
    let section = format!("[machines.till]\nhost = '127.0.0.1'\nport = {}\nlogin = 'none'", server.rpc_port());
    let envelope = |address: &str| format!("<envelope><responseAddress>{address}</responseAddress></envelope>");
    for (key, expected) in [("transactional = true", "msmq://till7/cash?tx=true"), ("", "exchange:cash")] {
        let from = format!("{key}\nmachine = 'till'\nqueue = 'DIRECT=OS:till7\\");
        let pulling = inward("cash", "", "cash", THERE).replace("queue = '", &from);
        let trip = RoundTrip::with_sections([THERE, TO_REBUS], vec![("cash", pulling)], &section).await;
        let content_type = Some("application/vnd.masstransit+xml".to_owned());
        let message = trip.back(IncomingMessage { content_type, ..incoming(&envelope("exchange:cash")) }).await;
        assert_eq!(message.properties.body, envelope(expected));
    }
}

#[tokio::test]
async fn rebus_addresses_may_name_an_exchange_or_be_a_list() {
    let mut trip = start(TO_REBUS).await;
    let (in_broker, in_msmq) = ("orders@Commands;sales;out", "orders@bridge01;sales@bridge01;shop@win01");
    let slip = with(incoming("x"), &[("rbs2-itinerary", in_broker), ("rbs2-defer-recipient", "sales@RebusDirect")]);
    let message = trip.back(IncomingMessage { reply_to: Some("sales".to_owned()), ..slip }).await;
    let headers = packed(Rebus, &message);
    assert_eq!(
        ["rbs2-itinerary", "rbs2-defer-recipient", "rbs2-return-address"].map(|key| headers.get(key).unwrap()),
        [in_msmq, "sales@bridge01", "sales@bridge01"]
    );
    let (sent, published) = trip.there(|it| it.properties.extension = message.properties.extension).await;
    assert_eq!(text(&published, "rbs2-itinerary"), Some(in_broker));
    assert_eq!(trip.back(republished(&published)).await.properties.extension, sent.properties.extension);
}

#[tokio::test]
async fn masstransit_is_told_that_a_queue_without_the_key_is_not_transactional() {
    let envelope = |address: &str| format!("<envelope><responseAddress>{address}</responseAddress></envelope>");
    let trip = RoundTrip::start([THERE, TO_REBUS]).await;
    let request = with(incoming(&envelope("exchange:sales")), &[("Content-Type", "application/vnd.masstransit+xml")]);
    assert_eq!(trip.back(request).await.properties.body, envelope("msmq://bridge01/sales?tx=false"));
}

#[tokio::test]
async fn the_xml_envelope_of_masstransit_is_translated_unless_a_signature_covers_it() {
    let envelope =
        |address: &str| format!("<envelope><message/><responseAddress>{address}</responseAddress></envelope>");
    let request = |message: &mut UserMessage| {
        message.properties.extension = extension(Rebus, &[("Content-Type", "application/vnd.masstransit+xml")]);
        message.properties.set_body(envelope("msmq://win01/shop?tx=false&amp;recoverable=true").into(), 0);
    };
    let mut trip = RoundTrip::start([&format!("{THERE}\n[security]\nmode = 'transparent'"), TO_REBUS]).await;
    let (_, published) = trip.there(request).await;
    assert_eq!(*published.body.bytes(), envelope("exchange:out"));
    let back = trip.back(republished(&published)).await;
    assert_eq!(back.properties.body, envelope("msmq://win01/shop?tx=false"));

    let (sent, published) = trip
        .there(|message| {
            request(message);
            // The signature of an encrypted body is passed on unverified.
            let (signature, encryption_key) =
                (SecurityItem::new(vec![0x51; 128].into()), SecurityItem::new(vec![0xE1; 140].into()));
            let flags = SecurityHeader::ENCRYPTED | SecurityHeader::DATA_PRESENT | SecurityHeader::DEFAULT_PROVIDER;
            let sender_certificate = SecurityItem::new(crate::harness::vectors::file("keys/user-a-1024-internal.der"));
            message.security = Some(SecurityHeader {
                flags,
                signature,
                encryption_key,
                sender_certificate,
                ..SecurityHeader::default()
            });
            let properties = &mut message.properties;
            (properties.privacy_level, properties.encryption_algorithm, properties.hash_algorithm) =
                (5, 0x6610, 0x8004);
        })
        .await;
    assert_eq!(
        (published.body.bytes(), published.content_type.as_str()),
        (&sent.properties.body, "application/octet-stream")
    );
}
