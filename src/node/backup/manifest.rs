//! The file that describes a backup, and makes it complete.

use std::io::{self, Read as _};

use anyhow::ensure;
use playmark_core::{crdt::WallTime, membership::ClusterId};
use serde::{Deserialize, Serialize};

use super::place::Place;

/// File name of the manifest.
pub(super) const MANIFEST: &str = "manifest.json";

/// Format version of the manifest.
pub(super) const FORMAT: u32 = 3;

/// Maximum size of a manifest in MB: 100,000 files, or a store of terabytes.
const MANIFEST_MB_MAX: usize = 16;

/// Describes a backup.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub(super) format: u32,
    /// Version of the build that made it.
    pub version: String,
    /// Name of the node.
    pub node: String,
    /// Region of the node.
    pub region: String,
    /// Name of the cluster.
    pub cluster: String,
    /// ID of the cluster.
    pub cluster_id: ClusterId,
    /// ID of the replica.
    pub replica: String,
    /// Unix time in milliseconds, by the node's clock.
    pub made_at_ms: u64,
    pub(super) files: Vec<ManifestEntry>,
}

/// A file of the backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ManifestEntry {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) sha256: String,
}

impl Manifest {
    /// When the backup was made, by the node's clock.
    pub fn made_at(&self) -> WallTime {
        WallTime::from_ms(self.made_at_ms)
    }

    /// Reads the manifest of a backup. An invalid one, or another format, is [`io::ErrorKind::InvalidData`].
    pub(super) fn read(backup: &Place) -> io::Result<Self> {
        let mut text = Vec::new();
        let file = backup.join(MANIFEST).open();
        file.and_then(|file| file.take(((MANIFEST_MB_MAX << 20) + 1) as u64).read_to_end(&mut text))
            .and_then(|_| {
                Self::parse(&text).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
            })
            .map_err(|error| io::Error::new(error.kind(), format!("{MANIFEST}: {error}")))
    }

    fn parse(text: &[u8]) -> anyhow::Result<Self> {
        ensure!(text.len() <= MANIFEST_MB_MAX << 20, "exceeds the limit of {MANIFEST_MB_MAX} MB");
        let document: serde_json::Value = serde_json::from_slice(text)?;
        ensure!(
            document["format"] == FORMAT,
            "it uses format {}, but this build reads {FORMAT}",
            document["format"]
        );
        let manifest = Self::deserialize(document)?;
        for ManifestEntry { name, .. } in &manifest.files {
            ensure!(!name.contains(['/', '\\']) && name != "..", "it lists files outside the backup");
        }
        Ok(manifest)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const GOLDEN: &str = r#"{
  "format": 3,
  "version": "0.1.0",
  "node": "eu-1",
  "region": "eu",
  "cluster": "demo",
  "cluster_id": "00000000-0000-0000-0000-000000000000",
  "replica": "00000000-0000-4000-8000-000000000001",
  "made_at_ms": 1700000000000,
  "files": [
    {
      "name": "CURRENT",
      "bytes": 16,
      "sha256": "00ff"
    }
  ]
}"#;

    #[test]
    fn manifest_keeps_its_encoding_and_unknown_fields_are_ignored() {
        let manifest = Manifest {
            format: FORMAT,
            version: "0.1.0".into(),
            node: "eu-1".into(),
            region: "eu".into(),
            cluster: "demo".into(),
            cluster_id: ClusterId::default(),
            replica: "00000000-0000-4000-8000-000000000001".into(),
            made_at_ms: 1_700_000_000_000,
            files: vec![ManifestEntry { name: "CURRENT".into(), bytes: 16, sha256: "00ff".into() }],
        };
        assert_eq!(serde_json::to_string_pretty(&manifest).unwrap(), GOLDEN);
        let directory = tempfile::TempDir::new().unwrap();
        let later =
            GOLDEN.replace("\"bytes\"", "\"mode\": 7, \"bytes\"").replacen('{', "{\"encrypted\": false,", 1);
        fs::write(directory.path().join(MANIFEST), later).unwrap();
        assert_eq!(Manifest::read(&Place::Local(directory.path().into())).unwrap(), manifest);
    }
}
