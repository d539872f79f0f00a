//! The variables of the environment: `PLAYMARK_HTTP__LISTEN` sets `http.listen`.
//!
//! A variable that resembles a key is a mistake, and rejected. Others with the prefix get only a warning, because
//! Kubernetes and Docker define `PLAYMARK_PORT` and more for a service of that name.

use std::{env, ffi::OsStr};

use figment::{
    Figment, Metadata, Profile, Provider,
    providers::Serialized,
    value::{Dict, Map},
};
use strsim::damerau_levenshtein;
use toml::Value;

use crate::config::reader::{INIT_CLUSTER, PREFIX, RUN_INIT, keys};

/// The variable that names the configuration file.
const CONFIG: &str = "PLAYMARK_CONFIG";

/// A name with one mistake in this number of characters still resembles a key. One mistake always does.
const CHARS_PER_MISTAKE: usize = 5;

/// The variables with the prefix.
#[derive(Default)]
pub(super) struct Environment {
    /// The values of keys.
    pub(super) values: Figment,
    pub(super) problems: Vec<String>,
    /// Names that resemble no key.
    ignored: Vec<String>,
}

impl Environment {
    /// Reads the variables of this process.
    pub(super) fn read() -> Self {
        let mut environment = Self::default();
        for (name, value) in env::vars_os() {
            environment.add(&name.to_string_lossy(), &value);
        }
        environment
    }

    /// One warning for all variables that have no effect.
    pub(super) fn warning(&self) -> Option<String> {
        if self.ignored.is_empty() {
            return None;
        }
        Some(format!("ignoring unknown environment variables: {}", self.ignored.join(", ")))
    }

    fn add(&mut self, name: &str, value: &OsStr) {
        let upper = name.to_ascii_uppercase();
        if !upper.starts_with(PREFIX) || name == CONFIG {
            return;
        }
        let Some(key) = keys().into_iter().find(|key| variable_name(key) == upper) else {
            return self.add_unknown(name, &upper[PREFIX.len()..].to_ascii_lowercase());
        };
        match parse_value(value) {
            Ok(value) => self.values = self.values.clone().merge(Variable { key, value }),
            Err(fix) => self.problems.push(format!("{key} (in {name}): {fix}")),
        }
    }

    /// `rest` is the name without the prefix, in lower case.
    fn add_unknown(&mut self, name: &str, rest: &str) {
        let flat = rest.replace("__", "_").replace('.', "_");
        let distance = |key: &str| damerau_levenshtein(&flat, &key.replace('.', "_"));
        let closest = keys().into_iter().min_by_key(|key| distance(key)).expect("there are keys");
        if rest == INIT_CLUSTER {
            self.problems.push(format!("{name}: unknown variable: {RUN_INIT}"));
        } else if rest.contains("__") || distance(closest) <= (flat.len() / CHARS_PER_MISTAKE).max(1) {
            self.problems.push(format!("{name}: unknown variable; did you mean {}?", variable_name(closest)));
        } else {
            self.ignored.push(name.to_owned());
        }
    }
}

/// The name of the variable that sets a key.
pub(super) fn variable_name(key: &str) -> String {
    format!("{PREFIX}{}", key.replace('.', "__").to_ascii_uppercase())
}

/// Parses a value as in the file. A string needs no quotes.
fn parse_value(value: &OsStr) -> Result<Value, &'static str> {
    let text = value.to_str().ok_or("must be UTF-8")?.trim();
    match text.parse() {
        Ok(value @ (Value::String(_) | Value::Boolean(_) | Value::Array(_))) => Ok(value),
        // A name such as `0x10` or `1_000` must stay as it is.
        Ok(Value::Integer(number)) if number.to_string() == text => Ok(number.into()),
        Err(_) if text.starts_with('[') && text.ends_with(']') => {
            Err(r#"must be a TOML list, such as ["a", "b"]"#)
        }
        Ok(_) | Err(_) => Ok(text.into()),
    }
}

/// The value of one key, with the variable's name as its source.
struct Variable {
    key: &'static str,
    value: Value,
}

impl Provider for Variable {
    fn metadata(&self) -> Metadata {
        Metadata::named(variable_name(self.key))
    }

    fn data(&self) -> figment::Result<Map<Profile, Dict>> {
        Serialized::default(self.key, &self.value).data()
    }
}
