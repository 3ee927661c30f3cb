//! The status page of a bridge with 30 routes, on a phone.

use testkit::{Browser, Screen};

use super::mock_server::{MockStatusServer, StatusScenario};
use super::{DESKTOP, PHONE, browser, names, text, wait};

const SMALL_PHONE: Screen = Screen { width: 360, ..PHONE };

fn open(browser: &mut Browser) -> MockStatusServer {
    let stage = MockStatusServer::open(StatusScenario::ThirtyRoutes);
    browser.hurry(10);
    browser.open(&format!("http://{}/", stage.address), SMALL_PHONE).unwrap();
    wait(browser, "document.querySelectorAll('#set-aside tbody tr').length === 5");
    wait(browser, "document.querySelector('#routes .area') !== null");
    wait(browser, "document.querySelector('#senders tbody tr') !== null");
    stage
}

fn number(browser: &mut Browser, expression: &str) -> f64 {
    browser.evaluate(expression).unwrap().as_f64().unwrap()
}

fn press(browser: &mut Browser, selector: &str) {
    browser.evaluate(&format!("document.querySelector('{selector}').focus()")).unwrap();
    browser.evaluate("document.activeElement.click()").unwrap();
}

fn has_focus(browser: &mut Browser, selector: &str) -> bool {
    browser.evaluate(&format!("document.activeElement.matches('{selector}')")).unwrap() == true
}

fn wait_for_refresh(browser: &mut Browser) {
    let before = text(browser, "#attention a");
    wait(browser, &format!("document.querySelector('#attention a').innerText !== {before:?}"));
}

#[test]
fn only_troubled_routes_are_shown_until_the_others_are_unfolded() {
    let Some(mut browser) = browser() else { return };
    let _stage = open(&mut browser);
    let height = number(&mut browser, "document.documentElement.scrollHeight");
    assert!(height < 6500.0, "{height} pixels high");
    assert_eq!(
        [text(&mut browser, "#routes h2"), text(&mut browser, "#return-routes h2")],
        ["Routes from MSMQ", "Routes to MSMQ"]
    );
    // As in `mqbridge status`, a setting of the broker marks no route.
    assert_eq!(names(&mut browser, "#routes tr"), ["audit", "shipping", "shop-09"]);
    assert_eq!(names(&mut browser, "#return-routes tr"), ["stock"]);
    assert_eq!(names(&mut browser, "#destinations tr"), [r"DIRECT=OS:wms01\private$\stock"]);
    assert_eq!(names(&mut browser, "#senders tr"), ["site01", "site02"]);
    assert_eq!(text(&mut browser, "#senders button"), "Show all 13");
    assert_eq!(names(&mut browser, "#sessions tr"), [""; 0]);
    assert_eq!(text(&mut browser, "#sessions button"), "Show all 18");
    assert_eq!(text(&mut browser, "#routes .more span"), "3 of 20 need attention.");

    press(&mut browser, "#routes button[aria-expanded=false]");
    let top = "document.activeElement.getBoundingClientRect().top";
    let before = number(&mut browser, top);
    wait_for_refresh(&mut browser);
    let all = names(&mut browser, "#routes tr");
    assert_eq!(all.len(), 20);
    assert_eq!(all[..5], ["audit", "shipping", "shop-09", "invoices", "orders"]);
    assert_eq!(names(&mut browser, "#return-routes tr"), ["stock"]);
    assert!(has_focus(&mut browser, "#routes button[aria-expanded=true]"));
    assert!((number(&mut browser, top) - before).abs() < 30.0);
    assert!(number(&mut browser, "document.documentElement.scrollWidth") <= f64::from(SMALL_PHONE.width));

    press(&mut browser, "#routes button");
    assert_eq!(names(&mut browser, "#routes tr").len(), 3);

    browser.evaluate("document.querySelector('#attention a').focus()").unwrap();
    wait_for_refresh(&mut browser);
    assert!(has_focus(&mut browser, "#attention a"));
    assert_eq!(browser.complaints(), [""; 0]);
}

#[test]
fn a_wide_screen_also_shows_the_other_routes() {
    let Some(mut browser) = browser() else { return };
    let _stage = open(&mut browser);
    browser.resize(DESKTOP).unwrap();
    wait(&mut browser, "document.querySelector('#routes .more').hidden");
    let all = names(&mut browser, "#routes tr");
    assert_eq!(all.len(), 20);
    assert_eq!(all[..4], ["audit", "shipping", "shop-09", "invoices"]);
}

#[test]
fn a_route_that_recovers_keeps_its_place_for_a_while() {
    let Some(mut browser) = browser() else { return };
    let stage = open(&mut browser);
    // Stop the page's clock, so that the result does not depend on the machine's speed.
    browser.evaluate("window.now = Date.now(); Date.now = () => window.now; true").unwrap();
    wait_for_refresh(&mut browser);
    stage.change(StatusScenario::Recovered);
    wait(&mut browser, "document.querySelector('#routes .more span').innerText.startsWith('2 of')");
    assert_eq!(names(&mut browser, "#routes tr"), ["audit", "shipping", "shop-09"]);
    assert_eq!(names(&mut browser, "#routes tr:has(.mark)"), ["audit", "shop-09"]);
    browser.evaluate("window.now += 61000").unwrap();
    wait_for_refresh(&mut browser);
    assert_eq!(names(&mut browser, "#routes tr"), ["audit", "shop-09"]);
}
