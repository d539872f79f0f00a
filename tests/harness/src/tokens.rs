//! Session tokens with arbitrary claims, signed with the cluster's key.

use std::{fs, path::Path};

use playmark_core::{
    crdt::{TitleId, WallTime},
    playback::{Claims, Policy, Rights, SessionId, TitleState, TokenKeys},
};
use playmark_node::identity;
use playmark_util::clock::Clock;

/// The signing keys of a cluster.
pub struct TokenSigner(TokenKeys);

impl TokenSigner {
    /// Signs with the keys of the node in this home directory.
    pub fn from_home(home: &Path) -> Self {
        Self::from_file(&home.join("data/cluster.secret"))
    }

    /// Signs with the keys of this secret.
    pub fn from_file(file: &Path) -> Self {
        let secret = fs::read_to_string(file).expect("the secret exists");
        let digits =
            secret.trim().as_bytes().chunks(2).map(|pair| str::from_utf8(pair).expect("it is ASCII"));
        let bytes: Vec<u8> =
            digits.map(|pair| u8::from_str_radix(pair, 16).expect("it is hexadecimal")).collect();
        Self(TokenKeys::new(&bytes).expect("it is long enough"))
    }

    /// Signs with the keys of another cluster.
    pub fn other_cluster() -> Self {
        Self(TokenKeys::new(&[7; 32]).expect("it is long enough"))
    }

    /// Signs with the current key.
    pub fn sign(&self, claims: &Claims) -> String {
        self.sign_at(claims, Clock::wall())
    }

    /// Signs with the key that is current at this time.
    pub fn sign_at(&self, claims: &Claims, at: WallTime) -> String {
        self.0.sign(claims, at)
    }
}

/// Claims of a session of `ada` that has read no position yet.
pub fn claims(content: &str, opened: WallTime) -> Claims {
    let title = TitleId::parse("ada", content).expect("both are ids");
    let session = SessionId::from_random(identity::random());
    Claims::open(title, session, None, Rights::ALL, &TitleState::default(), opened, &Policy::default())
}

/// Milliseconds in this number of days.
pub const fn days_ms(days: u64) -> u64 {
    days * 86_400_000
}
