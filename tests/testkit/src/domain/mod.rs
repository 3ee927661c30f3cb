mod accounts;

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::install::{Programs, is_root};
use crate::ports::is_free;
use crate::process::{Watchdog, freeze, run, signal};
use crate::scratch::{private_dir, random, user_root};
use crate::{Certificates, ScratchDir, TestkitError};

const PROGRAMS: Programs = Programs {
    programs: &["samba", "samba-tool", "ldapsearch", "ldapmodify", "openssl", "/usr/share/samba/setup/provision.ldif"],
    packages: &[
        "samba",
        "samba-ad-provision",
        "samba-dsdb-modules",
        "samba-vfs-modules",
        "winbind",
        "python3-samba",
        "ldap-utils",
        "ldb-tools",
        "openssl",
    ],
};

/// The server's name in error messages.
const NAME: &str = "the domain controller";
const REALM: &str = "TEST.LAN";
const SHORT_NAME: &str = "TEST";
const HOST: &str = "dc1";
/// The standard ports of the controller's services. The last two are those of the global catalog.
const PORTS: [u16; 6] = [KDC, ENDPOINT_MAPPER, 389, LDAPS, 3268, 3269];
const KDC: u16 = 88;
const ENDPOINT_MAPPER: u16 = 135;
const LDAPS: u16 = 636;
/// The file from which [`Domain::at`] reads the controller's address.
const ADDRESS_FILE: &str = "address";

/// A controller starts in half a second on an idle machine, but much more slowly beside builds.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(20);

/// A private Active Directory domain, `test.lan`: a Samba domain controller that serves LDAP, Kerberos, and RPC
/// with the endpoint mapper and SAMR. Its ports are fixed, so each domain gets its own loopback address.
///
/// It is killed and its directory is removed when it is dropped, or when this process ends for any reason. The methods
/// block; creating a domain takes about five seconds.
#[derive(Debug)]
pub struct PrivateDomain {
    // Fields are dropped in order: the process must stop before its address and files are released.
    server: Mutex<Server>,
    domain: Domain,
    _address: Claim,
    _scratch: ScratchDir,
}

/// A handle to a running domain: its address, and administrative commands for it.
#[derive(Clone, Debug)]
pub struct Domain {
    directory: PathBuf,
    address: Ipv4Addr,
}

impl PrivateDomain {
    /// Checks that this machine can run a domain: that needs root, because the ports are below 1024, and Samba or a way
    /// to install it.
    fn available() -> Result<(), TestkitError> {
        if !is_root() {
            return Err(TestkitError::NoDomain("root, because the LDAP ports are below 1024"));
        }
        PROGRAMS.are_installable()
    }

    /// Installs Samba from the system's packages when it is missing and this process may do so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        Self::available()?;
        PROGRAMS.install_if_missing()
    }

    /// Creates a domain and starts its controller.
    pub fn running() -> Result<Self, TestkitError> {
        Self::install_if_missing()?;
        let scratch = ScratchDir::new("domain")?;
        let (address, claim) = claim_address()?;
        let domain = Domain { directory: scratch.path().to_owned(), address };
        let watchdog = Watchdog::over(scratch.path())?;
        domain.provision()?;
        let made =
            Self { server: Mutex::new(Server { process: None, watchdog }), domain, _address: claim, _scratch: scratch };
        made.start()?;
        Ok(made)
    }

    /// Starts the controller and waits until it accepts connections. Does nothing if it is already running.
    pub fn start(&self) -> Result<(), TestkitError> {
        let mut server = self.server();
        if server.process.is_some() {
            return Ok(());
        }
        let path = self.domain.directory.join("log/console.out");
        let console = OpenOptions::new().create(true).append(true).open(&path);
        let console = console.map_err(TestkitError::file("opening", &path))?;
        let errors = console.try_clone().map_err(TestkitError::running("samba"))?;
        let mut command = self.domain.program("samba");
        // Run as a single foreground process. In its own process group, it does not receive the terminal's Ctrl-C.
        command.args(["-i", "-M", "single", "-s"]).arg(self.domain.configuration_file());
        command.stdin(Stdio::null()).stdout(console).stderr(errors).process_group(0);
        let process = command.spawn().map_err(TestkitError::running("samba"))?;
        server.watchdog.add(&process)?;
        let process = server.process.insert(process);
        let waited = self.domain.await_service(process);
        if waited.is_err() {
            server.end()?;
        }
        waited
    }

    /// Kills the controller with SIGKILL to simulate a crash. Its data is kept for the next [`start`](Self::start).
    pub fn kill(&self) -> Result<(), TestkitError> {
        self.server().end()
    }

    /// Freezes the controller (SIGSTOP): the kernel still accepts its connections, but nothing answers.
    pub fn pause(&self) -> Result<(), TestkitError> {
        freeze(self.pid()?)
    }

    /// Resumes a paused controller (SIGCONT).
    pub fn resume(&self) -> Result<(), TestkitError> {
        signal("CONT", self.pid()?)
    }

    /// Returns the handle to the domain.
    pub const fn domain(&self) -> &Domain {
        &self.domain
    }

    fn server(&self) -> MutexGuard<'_, Server> {
        // Ignore poisoning: after a test has panicked, the process must still be stopped.
        self.server.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pid(&self) -> Result<u32, TestkitError> {
        self.server().process.as_ref().map(Child::id).ok_or(TestkitError::NotRunning(NAME))
    }
}

impl Domain {
    /// The base DN of the domain.
    pub const BASE_DN: &str = "DC=test,DC=lan";
    /// The administrator's login name.
    pub const ADMINISTRATOR: &str = "Administrator@test.lan";
    /// The administrator's password.
    pub const PASSWORD: &str = "Passw0rd.1";

    /// Opens the domain that another process runs in this directory.
    pub fn at(directory: &Path) -> Result<Self, TestkitError> {
        let path = directory.join(ADDRESS_FILE);
        let text = fs::read_to_string(&path).map_err(TestkitError::file("reading", &path))?;
        let address =
            text.trim().parse().map_err(std::io::Error::other).map_err(TestkitError::file("reading", &path))?;
        Ok(Self { directory: directory.to_owned(), address })
    }

    /// Returns the URI for LDAP over TLS.
    pub fn uri(&self) -> String {
        format!("ldaps://{}", self.address)
    }

    /// Returns the URI for plain LDAP, which accepts a password only after `StartTLS`.
    pub fn plain_uri(&self) -> String {
        format!("ldap://{}", self.address)
    }

    /// Returns the controller's loopback address.
    pub const fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns the certificate (PEM) of the authority that issued the controller's certificate.
    pub fn authority_file(&self) -> PathBuf {
        self.directory.join("tls/ca.pem")
    }

    /// Returns the domain's directory, which has `log/`, `smb.conf`, `tls/` and `private/`.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Runs `samba-tool` on the domain's files (about 0.7 s) and returns what it printed.
    pub fn samba_tool(&self, arguments: &[&str]) -> Result<String, TestkitError> {
        let mut command = self.program("samba-tool");
        run(command.args(arguments).arg("-s").arg(self.configuration_file()))
    }

    /// Adds a user, whose password is [`PASSWORD`](Self::PASSWORD).
    pub fn add_user(&self, name: &str) -> Result<(), TestkitError> {
        self.samba_tool(&["user", "create", name, Self::PASSWORD]).map(drop)
    }

    /// Applies LDIF changes with `ldapmodify` as the administrator. An entry without `changetype` is added.
    pub fn ldapmodify(&self, ldif: &str) -> Result<String, TestkitError> {
        let path = self.directory.join(format!("changes-{:08x}.ldif", random()));
        fs::write(&path, ldif).map_err(TestkitError::file("writing", &path))?;
        let outcome = run(self.ldap("ldapmodify", Self::ADMINISTRATOR).arg("-a").arg("-f").arg(&path));
        // If this fails, the file is removed later with the directory.
        let _ = fs::remove_file(&path);
        outcome
    }

    /// Searches with `ldapsearch` as the administrator, and returns the entries as LDIF without folded lines.
    pub fn ldapsearch(&self, filter: &str, attributes: &[&str]) -> Result<String, TestkitError> {
        self.ldapsearch_as(Self::ADMINISTRATOR, filter, attributes)
    }

    /// Like [`ldapsearch`](Self::ldapsearch), as the user `NAME@test.lan` with [`PASSWORD`](Self::PASSWORD).
    pub fn ldapsearch_as(&self, who: &str, filter: &str, attributes: &[&str]) -> Result<String, TestkitError> {
        self.search(who, Self::BASE_DN, filter, attributes)
    }

    /// Like [`ldapsearch`](Self::ldapsearch), with another search base.
    pub fn ldapsearch_below(&self, base: &str, filter: &str, attributes: &[&str]) -> Result<String, TestkitError> {
        self.search(Self::ADMINISTRATOR, base, filter, attributes)
    }

    fn search(&self, who: &str, base: &str, filter: &str, attributes: &[&str]) -> Result<String, TestkitError> {
        run(self.ldap("ldapsearch", who).args(["-LLL", "-o", "ldif-wrap=no", "-b", base, filter]).args(attributes))
    }

    fn ldap(&self, program: &str, who: &str) -> Command {
        let mut command = self.program(program);
        command.env("LDAPTLS_CACERT", self.authority_file());
        command.args(["-x", "-H", &self.uri(), "-D", who, "-w", Self::PASSWORD]);
        command
    }

    /// Prepares a command with a cleared environment, so that no variable points it to other files or servers.
    fn program(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("LANG", "C.UTF-8")
            .env("HOME", &self.directory)
            .env("KRB5_CONFIG", self.kerberos_config_file())
            .env("PYTHONWARNINGS", "ignore")
            .current_dir(&self.directory);
        command
    }

    fn configuration_file(&self) -> PathBuf {
        self.directory.join("smb.conf")
    }

    /// Creates the domain's database, configuration and certificates.
    fn provision(&self) -> Result<(), TestkitError> {
        let home = &self.directory;
        for name in ["cache", "lock", "log", "run", "run/ncalrpc", "run/winbindd", "run/ntp"] {
            private_dir(&home.join(name))?;
        }
        write(&self.kerberos_config_file(), &self.kerberos_configuration())?;
        // An empty configuration keeps Samba from reading the system's `smb.conf`.
        let base = home.join("base.conf");
        write(&base, "[global]\n")?;
        run(self
            .program("samba-tool")
            .args(["domain", "provision", "--server-role=dc", "--dns-backend=NONE", "--host-ip=127.0.0.1"])
            .args([format!("--realm={REALM}"), format!("--domain={SHORT_NAME}"), format!("--host-name={HOST}")])
            .args([format!("--adminpass={}", Self::PASSWORD), format!("--targetdir={}", home.display())])
            .arg(format!("--configfile={}", base.display())))?;
        write(&self.configuration_file(), &self.configuration())?;
        let names = format!("DNS:{HOST}.test.lan,DNS:localhost,IP:{}", self.address);
        let certificates = Certificates::make_for(&home.join("tls"), &names, "guest")?;
        let key = certificates.server_key_file();
        // Samba refuses a key that other users can read.
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).map_err(TestkitError::file("protecting", &key))?;
        write(&home.join(ADDRESS_FILE), &format!("{}\n", self.address))
    }

    fn configuration(&self) -> String {
        let Self { directory, address } = self;
        let home = directory.display();
        format!(
            "[global]\n\
             netbios name = {HOST}\n\
             realm = {REALM}\n\
             workgroup = {SHORT_NAME}\n\
             server role = active directory domain controller\n\
             server services = ldap, kdc, rpc\n\
             dcerpc endpoint servers = epmapper, samr\n\
             kpasswd port = 0\n\
             registry shares = no\n\
             interfaces = {address}/8\n\
             bind interfaces only = yes\n\
             private dir = {home}/private\n\
             state directory = {home}/state\n\
             cache directory = {home}/cache\n\
             lock directory = {home}/lock\n\
             pid directory = {home}/run\n\
             ncalrpc dir = {home}/run/ncalrpc\n\
             binddns dir = {home}/bind-dns\n\
             winbindd socket directory = {home}/run/winbindd\n\
             ntp signd socket directory = {home}/run/ntp\n\
             log file = {home}/log/samba.log\n\
             tls enabled = yes\n\
             tls keyfile = {home}/tls/server.key\n\
             tls certfile = {home}/tls/server.pem\n\
             tls cafile = {home}/tls/ca.pem\n\
             ldap server require strong auth = allow_sasl_over_tls\n"
        )
    }

    fn await_service(&self, process: &mut Child) -> Result<(), TestkitError> {
        let started = Instant::now();
        loop {
            if [KDC, ENDPOINT_MAPPER, LDAPS].into_iter().all(|port| TcpStream::connect((self.address, port)).is_ok()) {
                return Ok(());
            }
            let ended = process.try_wait().map_err(TestkitError::running("samba"))?;
            let reason = match ended {
                Some(status) => format!("it exited with {status}"),
                None if started.elapsed() > TIMEOUT => "it is still starting".to_owned(),
                None => {
                    thread::sleep(POLL);
                    continue;
                }
            };
            let log = fs::read_to_string(self.directory.join("log/console.out")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            let log = lines[lines.len().saturating_sub(20)..].join("\n");
            return Err(TestkitError::NotStarted { server: NAME, seconds: started.elapsed().as_secs(), reason, log });
        }
    }
}

/// The controller's process.
#[derive(Debug)]
struct Server {
    process: Option<Child>,
    watchdog: Watchdog,
}

impl Server {
    fn end(&mut self) -> Result<(), TestkitError> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        // An error means that the process has already exited.
        let _ = process.kill();
        process.wait().map_err(TestkitError::running("samba"))?;
        self.watchdog.forget(process.id())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // If this fails, the watchdog kills the process.
        let _ = self.end();
    }
}

/// A lock file that reserves a loopback address until it is dropped.
#[derive(Debug)]
struct Claim(#[expect(dead_code, reason = "closing the file releases the lock")] File);

/// Finds a loopback address whose ports are free, and locks it so that concurrent test runs use different ones.
fn claim_address() -> Result<(Ipv4Addr, Claim), TestkitError> {
    const ADDRESSES: u32 = 254;
    let locks = user_root()?.join("addresses");
    private_dir(&locks)?;
    let start = random() % ADDRESSES;
    for step in 0..ADDRESSES {
        let last = (start + step) % ADDRESSES + 1;
        let address = Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 0, 53, 0)) + last);
        let path = locks.join(address.to_string());
        let claim = File::create(&path).map_err(TestkitError::file("creating", &path))?;
        if claim.try_lock().is_ok() && PORTS.iter().all(|port| is_free((address, *port).into())) {
            return Ok((address, Claim(claim)));
        }
    }
    Err(TestkitError::NoAddress)
}

fn write(path: &Path, text: &str) -> Result<(), TestkitError> {
    File::create(path).and_then(|mut file| file.write_all(text.as_bytes())).map_err(TestkitError::file("writing", path))
}
