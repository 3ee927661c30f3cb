//! Reads the keys of `[machines.NAME]` that say how to log in.
//!
//! Windows locks an account after a few wrong passwords, so mistakes that show in the files are reported here.

use std::path::Path;

use super::{Account, MachineLogin};
use crate::config::main_file::directory::{Password, PasswordSource};
use crate::config::reading::files::FileUse;
use crate::config::reading::problem::{Severity, with_backslash};
use crate::config::reading::raw::Section;
use crate::text::{Escaped, breaks_lines};

/// The longest user principal name that Windows accepts at a login.
const MAX_USER: usize = 256;
const FORMS: &str = "'CORP\\mqbridge', \"mqbridge@corp.example\" or, for a local account, 'WIN01\\mqbridge'";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Ntlm,
    Kerberos,
    None,
}

const METHODS: [(&str, Method); 3] = [("ntlm", Method::Ntlm), ("kerberos", Method::Kerberos), ("none", Method::None)];

/// Returns `None` after an error.
pub(in crate::config) fn read(section: &Section<'_>, secret_line: &mut Option<u32>) -> Option<MachineLogin> {
    let method = section.choice("login", &METHODS).map(|method| method.value);
    let parse = if method == Some(Method::Kerberos) { parse_principal } else { parse_account };
    let account = section.text("user").and_then(|text| section.parsed("user", &text, parse));
    let password = read_password(section, secret_line);
    let keytab = section.path("keytab", FileUse::Secret);
    let method = if section.has("login") { method? } else { Method::Ntlm };
    if method != Method::None && !section.has("user") {
        section.missing("user", &format!("write the account that reads the queues: {FORMS}"));
    }
    match method {
        Method::Ntlm => {
            section.refuse("keytab", "belongs to login = \"kerberos\"; write that, or remove this line");
            if !["password", "password_file", "keytab"].into_iter().any(|key| section.has(key)) {
                section.missing("password_file", "write the file that holds the password of user");
            }
            Some(MachineLogin::Ntlm { account: account?.value, password: password? })
        }
        Method::Kerberos => {
            for key in ["password", "password_file"] {
                section.refuse(key, "belongs to login = \"ntlm\"; Kerberos takes its key from keytab");
            }
            if !section.has("keytab") {
                section.missing("keytab", "write the file that holds the Kerberos keys of user");
            }
            Some(MachineLogin::Kerberos { account: account?.value, keytab: keytab?.value })
        }
        Method::None => {
            for key in ["user", "password", "password_file", "keytab"] {
                section.refuse(key, "has no effect with login = \"none\"; remove one of the two");
            }
            let text = "messages cross the network unencrypted, and anyone on the way can read or change them; use \
                        \"ntlm\" or \"kerberos\" if the machine has an account for the bridge";
            section.key_warning("login", text.to_owned());
            Some(MachineLogin::None)
        }
    }
}

/// Also accepts `service/host@REALM`, which `ktpass` maps to an account.
fn parse_principal(text: &str) -> Result<Account, String> {
    let text = text.trim();
    if text.contains('@') && is_account(&text.replacen('/', "-", 1)) {
        return Ok(Account(text.to_owned()));
    }
    parse_account(text)
}

/// The general error does not quote the text, which may be `user:password`.
fn parse_account(text: &str) -> Result<Account, String> {
    let text = text.trim();
    if is_account(text) {
        return match text.strip_prefix(".\\") {
            Some(name) => Err(format!("write the machine's computer name in place of the dot: 'WIN01\\{name}'")),
            None => Ok(Account(text.to_owned())),
        };
    }
    if let Some(hint) = with_backslash(text) {
        return Err(hint);
    }
    let meant = text.replace("\\\\", "\\").replace('/', "\\");
    Err(if text.encode_utf16().count() > MAX_USER {
        format!("has more than {MAX_USER} characters")
    } else if is_account(&meant) {
        format!("domain and name are separated by one backslash; write '{}'", Escaped(&meant))
    } else {
        format!("is not the name of an account; write {FORMS}")
    })
}

fn is_account(text: &str) -> bool {
    /// Windows allows none of these in the name of an account.
    const FORBIDDEN: &str = "\"/\\[]:;|=,+*?<>@";
    let is_name = |name: &str| {
        !name.is_empty()
            && name.trim() == name
            && !name.chars().any(|letter| breaks_lines(letter) || FORBIDDEN.contains(letter))
    };
    text.encode_utf16().count() <= MAX_USER
        && text.split_once(['\\', '@']).map_or(is_name(text), |(first, second)| is_name(first) && is_name(second))
}

fn read_password(section: &Section<'_>, secret_line: &mut Option<u32>) -> Option<PasswordSource> {
    let (text, file) = (section.text("password"), section.path("password_file", FileUse::Secret));
    if section.has("password_file") {
        section.refuse("password", "conflicts with password_file; write only one of them");
        return Some(PasswordSource::File(file?.value));
    }
    let text = text?;
    if !text.from_environment {
        secret_line.get_or_insert(text.line);
    }
    let parse = |text: &str| {
        if text.contains(char::is_control) {
            return Err("has a line break or another control character; if the password has a backslash, write it in \
                        single quotes"
                .to_owned());
        }
        Password::new(text)
    };
    Some(PasswordSource::Given(section.parsed("password", &text, parse)?.value))
}

/// Checks the access rights and the content of a machine's `password_file`.
pub(in crate::config) fn inspect_password_file(path: &Path) -> Option<(Severity, String)> {
    let password = match PasswordSource::File(path.to_owned()).read() {
        Ok(password) => password,
        Err(why) => return Some((Severity::Error, why)),
    };
    let (password, path) = (password.expose(), path.display());
    if password.contains(['\r', '\n']) {
        return Some((Severity::Error, format!("{path} has more than one line; it must hold only the password")));
    }
    // `echo secret > file` in cmd.exe writes the space.
    let text = format!("the password in {path} begins or ends with a space; remove it unless it belongs there");
    (password.trim() != password).then_some((Severity::Warning, text))
}
