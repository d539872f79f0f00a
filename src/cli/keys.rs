//! `playmark keys new`: creates an API key and shows it once.

use std::{fs::OpenOptions, io::Write, os::unix::fs::OpenOptionsExt, path::Path};

use anyhow::{Context, anyhow};
use playmark_http::auth::{NewKey, Profiles, Scope};
use playmark_node::identity;
use toml::Value;

use super::{
    Failure, KeysCommand,
    output::{print, print_line, print_note},
};

/// A new key, with its entry for `auth.keys_file`.
pub(super) struct CreatedKey {
    key: String,
    pub(super) entry: String,
}

impl CreatedKey {
    pub(super) fn new(name: &str, scopes: &[Scope], profiles: &[String]) -> Self {
        let mut bits = [0; 32];
        bits[..16].copy_from_slice(&identity::random().to_be_bytes());
        bits[16..].copy_from_slice(&identity::random().to_be_bytes());
        let NewKey { key, sha256 } = NewKey::from_random(bits);
        let scopes: Vec<_> = scopes.iter().map(|scope| scope.as_str()).collect();
        let entry = format!(
            "[[key]]\nname = {}\nsha256 = {}\nscopes = {}\nprofiles = {}\n",
            Value::from(name),
            Value::from(sha256),
            Value::from(scopes),
            Value::from(profiles.to_vec())
        );
        Self { key, entry }
    }

    /// Writes the key to a new file that only its owner can read.
    pub(super) fn save(&self, path: &Path) -> anyhow::Result<()> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        file.and_then(|mut file| writeln!(file, "{}", self.key).and_then(|()| file.sync_all()))
            .with_context(|| path.display().to_string())
    }
}

pub(super) fn run(command: KeysCommand) -> Result<(), Failure> {
    let KeysCommand::New { name, scope, profile, out } = command;
    if let Err(error) = Profiles::parse(profile.iter().map(String::as_str)) {
        return Err(Failure::Usage(anyhow!("--profile: {error}")));
    }
    if profile.is_empty() && scope.iter().any(|scope| scope.is_for_viewers()) {
        print_note(
            "playmark: warning: without --profile, the key cannot access any profile; use '*' to allow all",
        );
    }
    let created = CreatedKey::new(&name, &scope, &profile);
    if let Some(path) = out {
        created.save(&path).map_err(Failure::Usage)?;
    } else {
        print_note("Your key (it will not be shown again):");
        print_line(&created.key)?;
        print_note("Add these lines to `auth.keys_file`. Running nodes will reload it:\n");
    }
    Ok(print(created.entry)?)
}
