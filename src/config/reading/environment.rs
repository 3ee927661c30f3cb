use std::fmt::Write as _;

const LITERALLY: &str = "write \"$${\" for a literal \"${\"";

/// Why `${NAME}` could not be replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum SubstitutionError {
    #[error("\"${{\" without \"}}\"; {LITERALLY}")]
    Unclosed,
    #[error("\"${{\" is not followed by the name of an environment variable; {LITERALLY}")]
    InvalidName,
    #[error("the environment variable {0} is not set")]
    NotSet(String),
    #[error("the environment variable named after \"${{\" is not set; {LITERALLY}")]
    UnusualNameNotSet,
}

/// Replaces each `${NAME}` with the environment variable; `$${` is a literal `${`. Also returns whether anything was
/// replaced.
pub(super) fn substitute(
    text: &str,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<(String, bool), SubstitutionError> {
    let mut result = String::with_capacity(text.len());
    let mut substituted = false;
    let mut rest = text;
    while let Some(start) = rest.find("${") {
        let (before, variable) = (&rest[..start], &rest[start + 2..]);
        if let Some(before) = before.strip_suffix('$') {
            let _ = write!(result, "{before}${{");
            rest = variable;
            continue;
        }
        let Some((name, after)) = variable.split_once('}') else {
            return Err(SubstitutionError::Unclosed);
        };
        let is_name = !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
        // Do not quote an invalid or unusual name: it may be part of a password.
        if !is_name {
            return Err(SubstitutionError::InvalidName);
        }
        let Some(value) = environment(name) else {
            let is_usual = !name.contains(|letter: char| letter.is_ascii_lowercase());
            return Err(if is_usual {
                SubstitutionError::NotSet(name.to_owned())
            } else {
                SubstitutionError::UnusualNameNotSet
            });
        };
        result.push_str(before);
        result.push_str(&value);
        substituted = true;
        rest = after;
    }
    result.push_str(rest);
    Ok((result, substituted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_variables_are_not_expanded_recursively() {
        let environment = |name: &str| match name {
            "HOST" => Some("rabbit1".to_owned()),
            "NESTED" => Some("${HOST}".to_owned()),
            _ => None,
        };
        let put_in = |text: &str| substitute(text, &environment).map_err(|error| error.to_string());
        assert_eq!(put_in("amqp://${HOST}:5672"), Ok(("amqp://rabbit1:5672".to_owned(), true)));
        assert_eq!(put_in(r"private$\orders"), Ok((r"private$\orders".to_owned(), false)));
        assert_eq!(put_in("${NESTED}"), Ok(("${HOST}".to_owned(), true)));
        assert_eq!(put_in("a$${HOST}b"), Ok(("a${HOST}b".to_owned(), false)));
        assert_eq!(put_in("${PORT}"), Err("the environment variable PORT is not set".to_owned()));
        for part_of_password in ["${s3 cret}", "${s3cret}", "${s3cret"] {
            let why = put_in(part_of_password).unwrap_err();
            assert!(why.contains("$${") && !why.contains("cret"), "{why}");
        }
    }
}
