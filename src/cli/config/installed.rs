//! The address and the key with which a command reaches the node on its machine.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use crate::config::{ConfigError, http, read_some_keys, reader::Reader};

/// The configuration that the systemd unit names.
pub const INSTALLED_CONFIG: &str = "/etc/playmark/playmark.toml";

/// Name of the file with the key for commands, in the folder of `auth.keys_file`.
pub const OPERATOR_KEY: &str = "operator.key";

/// The address for operators of the node on this machine.
#[derive(Clone, Debug)]
pub struct LocalNode {
    /// `admin.listen`, with loopback in place of all addresses.
    pub address: SocketAddr,
    /// `admin.tls`.
    pub has_tls: bool,
    /// The place of [`OPERATOR_KEY`], if the node has static keys. The file may be missing.
    pub key_file: Option<PathBuf>,
}

impl LocalNode {
    /// Reads the file, if there is one, and the environment.
    ///
    /// # Errors
    /// Only for the keys that it needs. A node continues to run after a mistake in its file, and then an operator
    /// needs the commands most.
    pub fn find(file: Option<&Path>) -> Result<Self, ConfigError> {
        read_some_keys(file, Self::from_keys)
    }

    fn from_keys(reader: &mut Reader<'_>) -> Self {
        let mut address = http::read_addresses(reader).operators;
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        let has_tls = reader.boolean("admin.tls");
        let key_file =
            reader.string("auth.keys_file").map(|file| Path::new(&file).with_file_name(OPERATOR_KEY));
        Self { address, has_tls, key_file }
    }
}
