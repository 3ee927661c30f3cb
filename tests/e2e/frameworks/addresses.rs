//! The warnings for addresses without a route, and for headers that did not survive forwarding.

use lapin::BasicProperties;
use testkit::SharedBroker;

use super::example::{headers, table};
use super::{list, take, with_extension};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{RETURNING, return_route, route};
use crate::harness::sender::{deliver, runtime};
use crate::harness::setup::Setup;

#[test]
fn a_message_passes_with_a_warning_that_names_what_is_missing() {
    let uri = SharedBroker::uri().unwrap();
    let (sales, shop, plain) = (unique("sales"), unique("shop"), unique("plain"));
    let runtime = runtime();
    let publisher = runtime.block_on(Publisher::connect(&uri));
    for queue in [&sales, &shop, &plain] {
        runtime.block_on(publisher.declare(queue, None));
    }
    let on_win01 = r"DIRECT=OS:win01\private$\shop";
    let routes = [
        ("sales", route("sales", "", &sales, "", "unpack = 'auto'\ntranslate_addresses = true")),
        ("shop", return_route(&shop, on_win01, "", "pack = 'nservicebus'\ntranslate_addresses = true")),
        ("plain", return_route(&plain, on_win01, "", "[security]\nmode = 'transparent'")),
    ];
    let setup = Setup::with_broker(&uri, RETURNING, &routes.each_ref().map(|(name, route)| (*name, route.as_str())));
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();

    let unknown = with_extension("sales", 1, list(&[("NServiceBus.ReplyToAddress", "billing@WIN02")]));
    let bson = with_extension("sales", 2, r#"{"Content-Type":"application/vnd.masstransit+bson"}"#);
    deliver(bridge.address, &[unknown.clone(), bson]);
    let arrived = take(&uri, &sales, 2).remove(0);
    assert_eq!(arrived.text("NServiceBus.ReplyToAddress").unwrap(), "billing@WIN02");
    assert_eq!(arrived.0.properties.reply_to(), &None);
    let warnings = bridge.wait_for_events("address_untranslated", 2);
    assert_eq!(warnings[0]["message_id"], unknown.id().to_string());
    assert_eq!(
        warnings[0]["reason"],
        r"no route leads back to NServiceBus.ReplyToAddress: add a route with to.queue = 'DIRECT=OS:WIN02\private$\billing'"
    );
    assert_eq!(warnings[1]["reason"], "the addresses are in the body, which is not JSON or XML in UTF-8");

    let publish = |queue: &str, pairs: &[(&str, &str)]| {
        let properties = BasicProperties::default().with_message_id("m1".into()).with_headers(table(&headers(pairs)));
        runtime.block_on(publisher.publish(queue, properties, b"x"));
    };
    publish(&shop, &[("NServiceBus.FailedQ", "billing")]);
    let warning = bridge.wait_for(|line| line["event"] == "address_untranslated" && line["foreign_id"] == "m1");
    assert_eq!(
        warning["reason"],
        r#"no route leads back to NServiceBus.FailedQ: add a route from 'private$\billing' that publishes to "billing""#
    );
    publish(&plain, &[("msmq-extension", "System.Byte[]"), ("msmq-signature", "System.Byte[]")]);
    bridge.wait_for_words("header_lost", &["msmq-extension", "to.pack"]);
    bridge.wait_for_words("header_lost", &["msmq-signature", "unsigned"]);
    machine.wait_for(2);
    assert!(bridge.stop().success());
}
