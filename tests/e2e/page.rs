//! The status page in a browser.

mod labels;
mod live;
mod many_routes;
mod mock_server;
mod pulling;

use mock_server::{HOSTILE, MockStatusServer, StatusScenario};
use serde_json::Value;
use testkit::{Browser, Screen, require};

use crate::harness::process::eventually;

const DESKTOP: Screen = Screen { width: 1280, height: 800, scale: 1.0, dark: false };
const LAPTOP: Screen = Screen { width: 1000, height: 700, scale: 1.0, dark: false };
const TABLET: Screen = Screen { width: 800, height: 1000, scale: 1.0, dark: false };
const PHONE: Screen = Screen { width: 390, height: 844, scale: 1.0, dark: true };
const WALL: Screen = Screen { width: 2560, height: 1440, scale: 1.0, dark: true };

/// Starts a browser, or returns `None` if none is available.
fn browser() -> Option<Browser> {
    require("chromium", Browser::running())
}

/// Waits until a JavaScript expression evaluates to true in the page.
fn wait(browser: &mut Browser, expression: &str) {
    eventually(expression, || (browser.evaluate(expression).unwrap() == Value::Bool(true)).then_some(()));
}

fn text(browser: &mut Browser, selector: &str) -> String {
    let text = browser.evaluate(&format!("document.querySelector({selector:?})?.innerText ?? ''")).unwrap();
    text.as_str().unwrap().to_owned()
}

/// Returns the names in the table rows that `selector` matches.
fn names(browser: &mut Browser, selector: &str) -> Vec<String> {
    let names = format!("[...document.querySelectorAll('{selector} > th > .in > bdi')].map(it => it.innerText)");
    serde_json::from_value(browser.evaluate(&names).unwrap()).unwrap()
}

/// If `MQBRIDGE_SCREENSHOT` is set, the screenshot for the manual is written to that path.
#[test]
fn the_page_fits_all_screen_sizes() {
    let Some(mut browser) = browser() else { return };
    let stage = MockStatusServer::open(StatusScenario::Night);
    let url = format!("http://{}/", stage.address);
    browser.open(&url, DESKTOP).unwrap();
    wait(
        &mut browser,
        "document.querySelectorAll('#routes tbody tr').length >= 5 && document.querySelectorAll('#set-aside tbody tr').length === 5",
    );
    assert!(text(&mut browser, "body").contains("waits for Windows"));
    // Rates appear only once the page has seen some traffic.
    wait(&mut browser, "document.querySelector('#figures .number').innerText !== '–'");
    wait(&mut browser, "document.querySelector('#senders tbody tr') !== null");
    for screen in [PHONE, TABLET, LAPTOP, DESKTOP, WALL] {
        browser.resize(screen).unwrap();
        let overflow = browser.evaluate("document.documentElement.scrollWidth - innerWidth").unwrap();
        assert!(overflow.as_i64().unwrap() <= 0, "{screen:?}: {overflow} pixels wider than the screen");
        let tables = "[...document.querySelectorAll('.table')].filter(it => it.scrollWidth > it.clientWidth + 1).map(it => it.getAttribute('aria-label')).join()";
        assert_eq!(browser.evaluate(tables).unwrap(), "", "{screen:?}: wider than their place");
        // A few routes are never folded.
        assert_eq!(names(&mut browser, "#routes tr"), ["audit", "shipping", "invoices", "orders", "prices"]);
        assert_eq!(names(&mut browser, "#senders tr")[0], "site01", "{screen:?}: the longest silent is always shown");
    }
    // Each problem is shown with its remedy.
    let attention = text(&mut browser, "#attention");
    let refused = r"12 messages from 10.20.0.12 failed (can be replayed) → add a route, or did the sender mean";
    assert!(attention.contains(refused), "{attention}");
    let aside = text(&mut browser, "#set-aside");
    for command in ["mqbridge queue replay audit", "mqbridge queue replay failed"] {
        assert!(aside.contains(command), "{aside}");
    }
    assert!(text(&mut browser, "#figures").contains(" total"));
    assert_eq!(browser.complaints(), [""; 0]);
    if let Some(path) = std::env::var_os("MQBRIDGE_SCREENSHOT") {
        browser.resize(DESKTOP).unwrap();
        // Crop the screenshot after the first table, so that it fits into the README.
        let bottom = "Math.ceil(document.querySelector('#routes').getBoundingClientRect().bottom + scrollY + 16)";
        let height = browser.evaluate(bottom).unwrap().as_u64().unwrap();
        std::fs::write(path, browser.picture(DESKTOP.width, u32::try_from(height).unwrap()).unwrap()).unwrap();
    }
}

#[test]
fn a_long_list_of_problems_is_shown_in_full_on_request() {
    let Some(mut browser) = browser() else { return };
    let stage = MockStatusServer::open(StatusScenario::Crowded);
    browser.open(&format!("http://{}/", stage.address), DESKTOP).unwrap();
    wait(&mut browser, "document.querySelectorAll('#attention li').length === 12");
    assert_eq!(text(&mut browser, "#attention button"), "Show all 20");
    browser.evaluate("document.querySelector('#attention button').click() ?? true").unwrap();
    wait(&mut browser, "document.querySelectorAll('#attention li').length === 20");
}

#[test]
fn untrusted_text_is_escaped() {
    let Some(mut browser) = browser() else { return };
    let stage = MockStatusServer::open(StatusScenario::Hostile);
    browser.open(&format!("http://{}/", stage.address), DESKTOP).unwrap();
    wait(
        &mut browser,
        "document.querySelectorAll('#routes tbody tr').length >= 5 && document.querySelectorAll('#set-aside pre').length === 1",
    );
    wait(&mut browser, "document.querySelector('#senders tbody tr') !== null");
    let places = [
        "#name",
        "#attention",
        "#routes",
        "#return-routes",
        "#destinations",
        "#senders",
        "#set-aside",
        "#refusals",
        "#connectors",
        "#sessions",
    ];
    for place in places {
        let shown = text(&mut browser, place);
        assert!(shown.contains(HOSTILE), "{place}: {shown}");
    }
    assert_eq!(
        browser.evaluate("document.querySelectorAll('img, main script, header script, iframe').length").unwrap(),
        0
    );
    assert_ne!(browser.evaluate("document.title").unwrap(), "caught");
    assert_eq!(browser.complaints(), [""; 0]);
}

#[test]
fn a_rendering_failure_neither_stops_the_page_nor_leaves_stale_content() {
    let Some(mut browser) = browser() else { return };
    let stage = MockStatusServer::open(StatusScenario::Garbled);
    browser.hurry(10);
    browser.open(&format!("http://{}/", stage.address), DESKTOP).unwrap();
    eventually("it can't be drawn", || (!browser.complaints().is_empty()).then_some(()));
    stage.change(StatusScenario::Night);
    wait(&mut browser, "document.querySelectorAll('#set-aside tbody tr').length === 5");
    stage.change(StatusScenario::Unreadable);
    wait(&mut browser, "document.querySelector('#set-aside .queue').innerText.includes('the disk is gone')");
    let shown = text(&mut browser, "#set-aside .queue");
    assert!(shown.contains("4 messages") && !shown.contains("PRECONDITION_FAILED"), "{shown}");
    assert_eq!(browser.evaluate("document.querySelectorAll('#set-aside tbody tr').length").unwrap(), 2);
}
