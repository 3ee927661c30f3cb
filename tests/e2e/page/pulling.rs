//! The status page of a bridge that pulls from Windows.

use testkit::SharedBroker;

use super::{DESKTOP, browser, text, wait};
use crate::pulling::fixture::{Application, LOCAL_QUEUE, ORDERS, PullSetup, pulling, windows};

#[test]
fn the_state_of_the_queue_on_windows_is_shown_below_that_of_the_route() {
    let Some(mut browser) = browser() else { return };
    let (uri, windows) = (SharedBroker::uri().unwrap(), windows());
    let application = Application::new(&uri);
    let pull = PullSetup::new(&uri, windows.mapper_port(), &pulling(&application.exchange, "", ""));
    let old_reader = windows.hold_exclusively(ORDERS).unwrap();
    let _bridge = pull.start();
    browser.hurry(10);
    browser.open(&format!("http://{}/", pull.http), DESKTOP).unwrap();
    let shows = |state: &str| {
        format!("document.querySelector('#routes tbody .state')?.innerText.trim().endsWith({state:?}) === true")
    };
    wait(&mut browser, &shows("standby"));
    assert!(!text(&mut browser, "#routes").contains("forwarding"));
    assert!(text(&mut browser, "#routes").contains(LOCAL_QUEUE));
    windows.release(old_reader);
    wait(&mut browser, &shows("forwarding\npulling"));
    windows.stop();
    wait(&mut browser, &shows(" failing"));
    let port = windows.mapper_port();
    wait(&mut browser, &format!("document.getElementById('attention').innerText.includes('TCP port {port}')"));
    assert_eq!(browser.complaints(), [""; 0]);
}
