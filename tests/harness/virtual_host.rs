//! Virtual hosts on one broker, for tests that need fixed names, a user or permissions of their own. Starting a broker
//! costs more than most tests do.

use std::sync::LazyLock;

use serde_json::json;
use test_support::management::Administrator;
use testkit::{BrokerOptions, PrivateBroker};

use crate::harness::broker::unique;

static BROKER: LazyLock<PrivateBroker> = LazyLock::new(|| {
    // A request to the API takes milliseconds, and `rabbitmqctl` a second.
    let options = BrokerOptions { plugins: vec!["rabbitmq_management"], ..BrokerOptions::default() };
    let broker = PrivateBroker::new(options).unwrap();
    broker.start().unwrap();
    broker
});

/// An empty virtual host, with a user who has all permissions in it.
pub struct VirtualHost {
    /// The name of both the virtual host and the user, and the user's first password.
    pub name: String,
    pub admin: Administrator,
    /// Other tests use it too, so do not stop or reconfigure it.
    pub broker: &'static PrivateBroker,
}

impl VirtualHost {
    pub fn new() -> Self {
        let name = unique("host");
        let admin = Administrator::new(BROKER.management_port()).add_host(&name);
        admin.user(&name, "", ".*");
        Self { name, admin, broker: &BROKER }
    }

    /// Returns the URI with which the user logs in.
    pub fn uri(&self) -> String {
        self.uri_with(&self.name, self.broker.port())
    }

    pub fn uri_with(&self, password: &str, port: u16) -> String {
        format!("amqp://{0}:{password}@127.0.0.1:{port}/{0}", self.name)
    }

    /// Returns a URI that works whatever the test has done to the user.
    pub fn guest_uri(&self) -> String {
        self.broker.uri().replace("%2f", &self.name)
    }

    pub fn set_password(&self, password: &str) {
        self.admin.request("PUT", &format!("users/{}", self.name), &json!({ "password": password, "tags": "" }));
    }

    pub fn set_permissions(&self, configure: &str, write: &str, read: &str) {
        let permissions = json!({ "configure": configure, "write": write, "read": read });
        self.admin.request("PUT", &self.admin.path("permissions", &self.name), &permissions);
    }
}
