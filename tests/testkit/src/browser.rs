use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use base64ct::{Base64, Encoding};
use serde_json::{Value, json};

use crate::install::Programs;
use crate::process::Watchdog;
use crate::{ScratchDir, TestkitError};

/// The binary itself, not the wrapper script in `PATH`, so that killing the child process stops the browser.
const PROGRAM: &str = "/usr/lib/chromium/chromium-headless-shell";
const PROGRAMS: Programs =
    Programs { programs: &[PROGRAM], packages: &["chromium-headless-shell", "fonts-dejavu-core"] };

/// The browser's name in error messages.
const NAME: &str = "Chromium";
/// Chromium answers within a second on an idle machine, but much more slowly beside builds.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A private headless Chromium with an empty profile that can reach only loopback. It is controlled with the `DevTools`
/// protocol over two pipes.
///
/// It is killed when it is dropped, or when this process ends for any reason. The methods block.
#[derive(Debug)]
pub struct Browser {
    process: Child,
    /// The pipe for `DevTools` commands. Closing it ends the browser.
    orders: Option<ChildStdin>,
    answers: Receiver<Value>,
    next_id: u64,
    events: Vec<Value>,
    /// A script that runs in each page before the page's own scripts.
    first: String,
    /// The `DevTools` session id of the open tab.
    tab: Option<String>,
    watchdog: Watchdog,
    _scratch: ScratchDir,
}

/// The size and colour scheme of the browser window.
#[derive(Clone, Copy, Debug)]
pub struct Screen {
    /// The width in CSS pixels.
    pub width: u32,
    /// The height in CSS pixels.
    pub height: u32,
    /// Device pixels for each CSS pixel.
    pub scale: f64,
    /// Whether dark colours are preferred.
    pub dark: bool,
}

impl Browser {
    /// Installs Chromium from the system's packages when it is missing and this process may do so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        PROGRAMS.install_if_missing()
    }

    /// Starts a browser.
    pub fn running() -> Result<Self, TestkitError> {
        Self::install_if_missing()?;
        let scratch = ScratchDir::new("browser")?;
        let mut watchdog = Watchdog::over(scratch.path())?;
        let mut process = command(scratch.path()).spawn().map_err(TestkitError::running(PROGRAM))?;
        watchdog.add(&process)?;
        let (told, answers) = mpsc::channel();
        if let Some(output) = process.stdout.take() {
            // The thread ends when the browser exits or the receiver is dropped.
            thread::spawn(move || {
                for message in BufReader::new(output).split(0).map_while(Result::ok) {
                    if serde_json::from_slice(&message).is_ok_and(|message| told.send(message).is_err()) {
                        return;
                    }
                }
            });
        }
        let orders = process.stdin.take();
        let mut browser = Self {
            process,
            orders,
            answers,
            next_id: 0,
            events: Vec::new(),
            first: String::new(),
            tab: None,
            watchdog,
            _scratch: scratch,
        };
        browser.command("Browser.getVersion", &json!({}))?;
        Ok(browser)
    }

    /// Speeds up `setTimeout` by this factor in the pages that are opened from now on.
    pub fn hurry(&mut self, times: u32) {
        self.first = format!(
            "{{ const wait = window.setTimeout; window.setTimeout = (then, after) => wait(then, after / {times}); }}"
        );
    }

    /// Closes the current tab, opens the page in a new one, and waits until it has loaded.
    pub fn open(&mut self, url: &str, screen: Screen) -> Result<(), TestkitError> {
        if let Some(session) = self.tab.take() {
            self.ask(Some(&session), "Page.close", &json!({}))?;
        }
        self.events.clear();
        let target = self.command("Target.createTarget", &json!({ "url": "about:blank" }))?;
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        let session = self.command("Target.attachToTarget", &attach)?;
        self.tab = session["sessionId"].as_str().map(ToOwned::to_owned);
        for domain in ["Runtime.enable", "Log.enable", "Network.enable", "Page.enable"] {
            self.command(domain, &json!({}))?;
        }
        self.resize(screen)?;
        let first = json!({ "source": self.first });
        self.command("Page.addScriptToEvaluateOnNewDocument", &first)?;
        self.command("Page.setLifecycleEventsEnabled", &json!({ "enabled": true }))?;
        let loader = self.command("Page.navigate", &json!({ "url": url }))?["loaderId"].take();
        // The tab's initial blank page also sends a load event, which can arrive late on a busy machine.
        let is_loaded = |event: &Value| {
            let about = &event["params"];
            event["method"] == "Page.lifecycleEvent" && about["name"] == "load" && about["loaderId"] == loader
        };
        let deadline = deadline();
        while !self.events.iter().any(is_loaded) {
            let message = self.receive(deadline, "Page.navigate")?;
            self.events.push(message);
        }
        Ok(())
    }

    /// Changes the window's size and colour scheme.
    pub fn resize(&mut self, screen: Screen) -> Result<(), TestkitError> {
        let Screen { width, height, scale, dark } = screen;
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": scale, "mobile": width < 700 });
        self.command("Emulation.setDeviceMetricsOverride", &metrics)?;
        let scheme = json!({ "name": "prefers-color-scheme", "value": if dark { "dark" } else { "light" } });
        self.command("Emulation.setEmulatedMedia", &json!({ "features": [scheme] }))?;
        Ok(())
    }

    /// Evaluates a JavaScript expression in the page and returns its value.
    pub fn evaluate(&mut self, expression: &str) -> Result<Value, TestkitError> {
        let question = json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut answer = self.command("Runtime.evaluate", &question)?;
        match answer.get("exceptionDetails") {
            Some(why) => Err(failed(expression, why)),
            None => Ok(answer["result"]["value"].take()),
        }
    }

    /// Returns a PNG screenshot of the top of the page, of this size in CSS pixels.
    pub fn picture(&mut self, width: u32, height: u32) -> Result<Vec<u8>, TestkitError> {
        let clip = json!({ "x": 0, "y": 0, "width": width, "height": height, "scale": 1 });
        let question = json!({ "format": "png", "clip": clip, "captureBeyondViewport": true });
        let answer = self.command("Page.captureScreenshot", &question)?;
        let data = answer["data"].as_str().unwrap_or_default();
        Base64::decode_vec(data).map_err(|error| failed("Page.captureScreenshot", &json!(error.to_string())))
    }

    /// Returns the URLs that the page has requested since it was opened.
    pub fn requests(&mut self) -> Vec<String> {
        let sent = self.events_of("Network.requestWillBeSent");
        sent.iter().filter_map(|event| event["request"]["url"].as_str()).map(ToOwned::to_owned).collect()
    }

    /// Returns the console errors, warnings and exceptions since the page was opened.
    pub fn complaints(&mut self) -> Vec<String> {
        let mut complaints: Vec<String> =
            self.events_of("Runtime.exceptionThrown").iter().map(ToString::to_string).collect();
        let calls = self.events_of("Runtime.consoleAPICalled");
        complaints.extend(calls.iter().filter(|call| call["type"] != "log").map(ToString::to_string));
        complaints.extend(self.events_of("Log.entryAdded").iter().map(ToString::to_string));
        complaints
    }

    fn events_of(&mut self, method: &str) -> Vec<Value> {
        self.events.extend(self.answers.try_iter());
        let found = self.events.iter().filter(|event| event["method"] == method);
        found.map(|event| event["params"].clone()).collect()
    }

    /// Sends a command to the open tab, or to the browser if no tab is open.
    fn command(&mut self, method: &str, parameters: &Value) -> Result<Value, TestkitError> {
        let session = self.tab.clone();
        self.ask(session.as_deref(), method, parameters)
    }

    fn ask(&mut self, session: Option<&str>, method: &str, parameters: &Value) -> Result<Value, TestkitError> {
        self.next_id += 1;
        let mut order = json!({ "id": self.next_id, "method": method, "params": parameters });
        if let Some(session) = session {
            order["sessionId"] = json!(session);
        }
        let Some(orders) = &mut self.orders else { return Err(TestkitError::NotRunning(NAME)) };
        orders.write_all(format!("{order}\0").as_bytes()).map_err(TestkitError::running(NAME))?;
        let deadline = deadline();
        loop {
            let mut message = self.receive(deadline, method)?;
            if message["id"] != self.next_id {
                self.events.push(message);
                continue;
            }
            return match message.get("error") {
                Some(why) => Err(failed(method, why)),
                None => Ok(message["result"].take()),
            };
        }
    }

    fn receive(&self, deadline: Instant, method: &str) -> Result<Value, TestkitError> {
        let left = deadline.saturating_duration_since(Instant::now());
        self.answers.recv_timeout(left).map_err(|error| failed(method, &json!(error.to_string())))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        drop(self.orders.take());
        // Killing fails only if the browser has already exited. If waiting fails, the watchdog kills it.
        let _ = self.process.kill();
        if self.process.wait().is_ok() {
            let _ = self.watchdog.forget(self.process.id());
        }
    }
}

fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

fn failed(what: &str, why: &Value) -> TestkitError {
    TestkitError::Command { command: what.to_owned(), output: why.to_string() }
}

/// Builds the command that starts Chromium. Chromium reads commands from descriptor 3 and writes replies to descriptor
/// 4, so a shell redirects our two pipes to those before it `exec`s Chromium.
fn command(scratch: &Path) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "exec \"$@\" 3<&0 4>&1 </dev/null >/dev/null", "sh", PROGRAM]);
    command.args([
        "--headless",
        "--remote-debugging-pipe",
        // Chromium's sandbox does not work as root or in most containers.
        "--no-sandbox",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--disable-breakpad",
        "--hide-scrollbars",
        // `/dev/shm` is small in containers.
        "--disable-dev-shm-usage",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ]);
    command.arg(format!("--user-data-dir={}", scratch.join("profile").display()));
    command.env("HOME", scratch).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    // In its own process group, the browser does not receive the terminal's Ctrl-C.
    command.process_group(0);
    command
}
