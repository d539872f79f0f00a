//! Identifies a heartbeat's sender: the session in its token, or a session that the request's
//! credential is allowed to play.

use std::sync::Arc;

use playmark_core::{
    crdt::TitleId,
    playback::{Claims, Heartbeat, RejectReason, Sender, SessionId},
};

use crate::{
    auth::{RequestAuth, Scope},
    problems::Problem,
    server::App,
};

/// Identifies the senders of one request's heartbeats.
pub(super) struct Senders<'a> {
    app: &'a App,
    auth: &'a RequestAuth,
    /// The previous heartbeat's token with its claims. The SDK sends up to ten heartbeats with the same one.
    verified: Option<(&'a str, Arc<Claims>)>,
}

/// An authorised sender: the owned form of [`Sender`].
pub(super) enum Identity {
    /// A token is its own credential.
    Token(Arc<Claims>),
    /// The request's credential covers the profile that the heartbeat names.
    Named { title: TitleId, session: SessionId },
}

impl<'a> Senders<'a> {
    pub(super) const fn new(app: &'a App, auth: &'a RequestAuth) -> Self {
        Self { app, auth, verified: None }
    }

    /// Returns the sender of a heartbeat, unless its token or the request's credential does not allow it.
    pub(super) fn identify(&mut self, heartbeat: &'a Heartbeat) -> Result<Identity, Problem> {
        if let Some(token) = &heartbeat.token {
            let claims = self.verify(token)?;
            // Reject a read-only token early, so that it cannot use up the profile's write limit.
            if !claims.rights.write {
                return Err(RejectReason::TokenReadOnly.into());
            }
            return Ok(Identity::Token(claims));
        }
        let (title, session) = heartbeat.title_and_session()?;
        self.auth.require_profile(&[Scope::Play], &title.profile)?;
        Ok(Identity::Named { title, session })
    }

    fn verify(&mut self, token: &'a str) -> Result<Arc<Claims>, Problem> {
        if let Some((previous, claims)) = &self.verified
            && *previous == token
        {
            return Ok(Arc::clone(claims));
        }
        let claims = Arc::new(self.app.tokens.keys().verify(token)?);
        self.verified = Some((token, Arc::clone(&claims)));
        Ok(claims)
    }
}

impl Identity {
    pub(super) fn sender(&self) -> Sender<'_> {
        match self {
            Self::Token(claims) => Sender::Signed(claims),
            Self::Named { title, session } => Sender::Unsigned { title, session: *session },
        }
    }

    pub(super) fn claims(&self) -> Option<&Claims> {
        if let Self::Token(claims) = self { Some(claims) } else { None }
    }
}
