//! The name of a node in certificates, hellos and configurations: `name.region.cluster`.

use std::fmt;

use playmark_core::crdt::Region;
use rustls_pki_types::ServerName;

/// Maximum length of a label in bytes (RFC 1035, 2.3.4).
const LABEL_BYTES_MAX: usize = 63;

/// The full name of a node: its own name, its region and its cluster.
///
/// Written with dots it is a DNS name, which the node's certificate must carry.
///
/// ```
/// use playmark_transport::NodeName;
///
/// let name = NodeName::new("eu-1", "eu".parse()?, "demo")?;
/// assert_eq!(name.to_string(), "eu-1.eu.demo");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName {
    // Invariant: the three labels with dots between them are a valid server name.
    name: Box<str>,
    region: Region,
    cluster: Box<str>,
}

impl NodeName {
    /// Creates a name from its three labels.
    ///
    /// # Errors
    /// If a label has other characters than lower-case letters, digits and inner hyphens. Also if
    /// the cluster has only digits, because that looks like an address.
    pub fn new(name: &str, region: Region, cluster: &str) -> Result<Self, NameError> {
        check_label("name", name)?;
        check_cluster(cluster)?;
        let node = Self { name: name.into(), region, cluster: cluster.into() };
        debug_assert!(ServerName::try_from(node.to_string()).is_ok(), "{node} is a server name");
        Ok(node)
    }

    /// The node's own name, without region and cluster.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The node's region.
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The name in the form that TLS verifies.
    pub(super) fn server_name(&self) -> ServerName<'static> {
        ServerName::try_from(self.to_string()).expect("labels checked at construction make a server name")
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.name, self.region, self.cluster)
    }
}

impl fmt::Debug for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Checks that a text can be the last label of a name.
pub(super) fn check_cluster(text: &str) -> Result<(), NameError> {
    check_label("cluster", text)?;
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(NameError::NumericCluster(text.into()));
    }
    Ok(())
}

fn check_label(part: &'static str, text: &str) -> Result<(), NameError> {
    let has_valid_characters =
        text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    let has_only_inner_hyphens = !text.starts_with('-') && !text.ends_with('-');
    if (1..=LABEL_BYTES_MAX).contains(&text.len()) && has_valid_characters && has_only_inner_hyphens {
        Ok(())
    } else {
        Err(NameError::InvalidLabel(part, text.escape_debug().take(LABEL_BYTES_MAX).collect()))
    }
}

/// A text is not a valid name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NameError {
    /// A part of the name is not a label of a DNS name. Its text is cut to the maximum length.
    #[error("{0} \"{1}\" must be 1 to {LABEL_BYTES_MAX} lower-case letters, digits and inner hyphens")]
    InvalidLabel(&'static str, String),
    /// The cluster has only digits. The last label of a DNS name needs a letter.
    #[error("cluster \"{0}\" must contain a letter")]
    NumericCluster(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_valid_name_is_a_server_name() {
        let region: Region = "eu".parse().unwrap();
        for (name, cluster, accepted) in [
            ("eu-1", "demo", true),
            ("1", "2b", true),
            (&"a".repeat(63), &"b".repeat(63), true),
            ("eu-1", "42", false),
            ("", "demo", false),
            ("eu.1", "demo", false),
            ("EU", "demo", false),
            ("-eu", "demo", false),
            ("eu", "demo-", false),
            (&"a".repeat(64), "demo", false),
        ] {
            let result = NodeName::new(name, region.clone(), cluster);
            assert_eq!(result.is_ok(), accepted, "{name}.eu.{cluster}: {result:?}");
            if let Ok(result) = result {
                assert_eq!(result.server_name().to_str(), result.to_string());
            }
        }
    }
}
