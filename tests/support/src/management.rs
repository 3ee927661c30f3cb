//! RabbitMQ's management API: a client that sets a real broker up, and a fake server.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread;

use serde_json::{Value, json};

/// Changes a broker as the user `guest`. Names are used in paths as they are.
pub struct Administrator {
    port: u16,
    /// As in a path.
    pub host: String,
}

impl Administrator {
    /// Works in the default virtual host.
    pub fn new(port: u16) -> Self {
        Self { port, host: "%2f".to_owned() }
    }

    /// Creates a virtual host, and returns an administrator who works in it.
    pub fn add_host(&self, host: &str) -> Self {
        self.request("PUT", &format!("vhosts/{host}"), &json!({}));
        let admin = Self { port: self.port, host: host.to_owned() };
        admin.permit("guest", ".*");
        admin
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Panics unless the request succeeds. Returns the answer's body, or null.
    pub fn request(&self, method: &str, path: &str, body: &Value) -> Value {
        self.try_request(method, path, body).unwrap_or_else(|answer| panic!("{method} {path}: {answer}"))
    }

    /// The error is the whole answer.
    pub fn try_request(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let (mut stream, body) = (TcpStream::connect(("127.0.0.1", self.port)).unwrap(), body.to_string());
        let head = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=";
        let request =
            format!("{method} /api/{path} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let body = answer.split_once("\r\n\r\n").filter(|_| answer.starts_with("HTTP/1.1 20"));
        body.map(|(_, body)| serde_json::from_str(body).unwrap_or_default()).ok_or(answer)
    }

    /// Adds a user whose password is its name.
    pub fn user(&self, name: &str, tags: &str, permission: &str) {
        self.request("PUT", &format!("users/{name}"), &json!({ "password": name, "tags": tags }));
        self.permit(name, permission);
    }

    pub fn permit(&self, user: &str, permission: &str) {
        let permissions = json!({ "configure": permission, "write": permission, "read": permission });
        self.request("PUT", &format!("permissions/{}/{user}", self.host), &permissions);
    }

    /// Returns the path of an object in the virtual host.
    pub fn path(&self, resource: &str, name: &str) -> String {
        format!("{resource}/{}/{name}", self.host)
    }

    pub fn exchange(&self, name: &str, kind: &str) {
        self.request("PUT", &self.path("exchanges", name), &json!({ "type": kind, "durable": true }));
    }

    pub fn queue(&self, name: &str, arguments: &Value) {
        let (path, queue) = (self.path("queues", name), json!({ "durable": true, "arguments": arguments }));
        for _ in 0..5 {
            match self.try_request("PUT", &path, &queue) {
                // On RabbitMQ 3.13, a new quorum queue crashes if its first tick comes before its first write has finished.
                Err(answer) if answer.contains("handle_tick") => self.request("DELETE", &path, &json!({})),
                Err(answer) => panic!("PUT {path}: {answer}"),
                Ok(_) => return,
            };
        }
        panic!("{path} crashes whenever it is created");
    }

    /// `destination` is `q/NAME` or `e/NAME`.
    pub fn bind(&self, exchange: &str, key: &str, destination: &str) {
        let path = self.path("bindings", &format!("e/{exchange}/{destination}"));
        self.request("POST", &path, &json!({ "routing_key": key }));
    }

    /// Sets the policy of the queue or exchange `name`. `kind` is `policies` or `operator-policies`.
    pub fn policy(&self, kind: &str, name: &str, definition: &Value) {
        let applies = if definition.get("alternate-exchange").is_some() { "exchanges" } else { "queues" };
        let policy = json!({ "pattern": format!("^{name}$"), "apply-to": applies, "definition": definition });
        self.request("PUT", &self.path(kind, name), &policy);
    }
}

/// What a [`FakeManagement`] answers for a resource.
#[derive(Clone, Debug)]
pub enum Answer {
    /// In pages if the request asks for that.
    Json(Value),
    /// These bytes, which include the status line.
    Raw(String),
    /// Nothing, until the client leaves.
    Silence,
}

/// A management API on loopback. It begins as RabbitMQ 4.2 with an empty virtual host.
pub struct FakeManagement {
    port: u16,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    answers: HashMap<String, Answer>,
    requests: Vec<String>,
}

impl FakeManagement {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let fake = Self { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        fake.set("overview", json!({ "rabbitmq_version": "4.2.5" }));
        let state = Arc::downgrade(&fake.state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| state.strong_count() > 0) {
                let state = state.clone();
                thread::spawn(move || serve(stream, &state));
            }
        });
        fake
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The rows of a list are in the default virtual host, unless they name another.
    pub fn set(&self, resource: &str, mut value: Value) {
        for row in value.as_array_mut().into_iter().flatten().filter(|row| row["vhost"].is_null()) {
            row["vhost"] = json!("/");
        }
        self.answer(resource, Answer::Json(value));
    }

    pub fn answer(&self, resource: &str, answer: Answer) {
        self.state.lock().unwrap().answers.insert(resource.to_owned(), answer);
    }

    /// Sets the queues, each with its arguments. They are classic unless an argument gives another type.
    pub fn queues(&self, queues: &[(&str, Value)]) {
        let row = |(name, arguments): &(&str, Value)| {
            let kind = arguments["x-queue-type"].as_str().unwrap_or("classic");
            json!({
                "name": name, "type": kind, "state": "running", "durable": true, "arguments": arguments,
                "effective_policy_definition": [],
            })
        };
        self.set("queues", queues.iter().map(row).collect());
    }

    /// Sets the exchanges, by name and type, and the bindings of queues, by exchange, key and queue.
    pub fn routing(&self, exchanges: &[(&str, &str)], bindings: &[(&str, &str, &str)]) {
        let exchange = |(name, kind): &(&str, &str)| json!({ "name": name, "type": kind, "arguments": {} });
        self.set("exchanges", exchanges.iter().map(exchange).collect());
        let binding = |(exchange, key, queue): &(&str, &str, &str)| json!({ "source": exchange, "routing_key": key, "destination": queue, "destination_type": "queue" });
        self.set("bindings", bindings.iter().map(binding).collect());
    }

    /// Returns the heads of all requests so far.
    pub fn requests(&self) -> Vec<String> {
        self.state.lock().unwrap().requests.clone()
    }
}

impl Drop for FakeManagement {
    /// Wakes the listening thread, which then ends.
    fn drop(&mut self) {
        self.state = Arc::default();
        drop(TcpStream::connect(("127.0.0.1", self.port)));
    }
}

fn serve(mut stream: TcpStream, state: &Weak<Mutex<State>>) -> Option<()> {
    let head: Vec<_> =
        BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let target = head.first()?.split(' ').nth(1)?;
    let resource = target.strip_prefix("/api/")?.split(['/', '?']).next()?;
    let answer = {
        let state = state.upgrade()?;
        let mut state = state.lock().unwrap();
        state.requests.push(head.join("\n"));
        state.answers.get(resource).cloned().unwrap_or(Answer::Json(json!([])))
    };
    let number =
        |name: &str| target.split(['?', '&']).find_map(|option| option.strip_prefix(name)?.parse::<usize>().ok());
    let text = match answer {
        Answer::Json(value) => {
            let body = match (&value, number("page=").zip(number("page_size="))) {
                (Value::Array(all), Some((page, size))) => {
                    json!({ "items": all.chunks(size).nth(page - 1).unwrap_or_default(), "page_count": all.len().div_ceil(size) })
                }
                _ => value,
            };
            format!("HTTP/1.1 200 OK\r\n\r\n{body}")
        }
        Answer::Raw(text) => text,
        Answer::Silence => return stream.read_to_end(&mut Vec::new()).ok().map(drop),
    };
    stream.write_all(text.as_bytes()).ok()
}
