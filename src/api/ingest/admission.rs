//! Admission: validates heartbeats against the stored state and earlier ones of the request.

use std::{collections::HashMap, sync::Arc};

use crate::{
    api::{generation::find_open_generation, title_quota::TitleQuota},
    crdt::{TitleId, WallTime},
    node::ReadError,
    playback::{self, Accepted, Claims, Heartbeat, RejectReason, Sender, TitleState, accept, json::Ignored},
    server::{
        App, Problem,
        auth::{RequestAuth, Scope},
    },
};

/// A valid heartbeat.
pub(super) struct Admitted {
    pub(super) accepted: Accepted,
    /// The claims of its token, if it has one.
    pub(super) claims: Option<Arc<Claims>>,
    /// The player's clock at the time of sending.
    pub(super) sent_elapsed_ms: u64,
    /// The tombstone and the settings of its profile.
    pub(super) profile: playback::ProfileState,
    /// Its members without a meaning, which the result explains.
    pub(super) ignored: Vec<Ignored>,
}

impl Admitted {
    /// Reads the current state of its title.
    pub(super) fn title(&self, app: &App) -> Result<TitleState, ReadError> {
        app.node.title_with_profile(&self.accepted.title, &self.profile)
    }
}

/// Validates the heartbeats of a request one by one, all with the same current time.
pub(super) struct Admission<'a> {
    app: &'a App,
    auth: &'a RequestAuth,
    now: WallTime,
    /// Titles with heartbeats that the node dates itself, as earlier ones of this request leave them.
    changed: HashMap<TitleId, TitleState>,
    quota: TitleQuota,
}

impl<'a> Admission<'a> {
    pub(super) fn new(app: &'a App, auth: &'a RequestAuth, now: WallTime) -> Self {
        Self { app, auth, now, changed: HashMap::new(), quota: TitleQuota::default() }
    }

    pub(super) async fn admit(&mut self, heartbeat: &Heartbeat) -> Result<Admitted, Problem> {
        let claims = heartbeat.token.as_deref().map(|token| self.app.tokens.verify(token)).transpose()?;
        // A token is its own credential, and names the generation of the profile.
        let (title, session) = if let Some(claims) = &claims {
            (claims.title.clone(), claims.session)
        } else {
            let (TitleId { profile, content }, session) = heartbeat.title_and_session()?;
            self.auth.require_profile(&[Scope::Play], &profile)?;
            (TitleId { profile: find_open_generation(self.app, profile)?, content }, session)
        };
        let state = match self.changed.get(&title) {
            Some(changed) => changed.clone(),
            None => self.app.node.title(&title)?,
        };
        let sender = match &claims {
            Some(claims) => Sender::Signed(claims),
            None => Sender::Unsigned { title: &title, session },
        };
        let accepted = accept(heartbeat, sender, &state, self.now, &self.app.policy);
        let sent_elapsed_ms = heartbeat.sent_elapsed_ms.unwrap_or_default();
        let accepted = accepted.map_err(|error| self.reject(error, claims.as_deref(), sent_elapsed_ms))?;
        // All writes of a heartbeat have the same time, so the last one decides for all.
        if let Some(position) = accepted.writes.last() {
            if state.profile.deletions.covers(&state.registers, position) {
                return Err(RejectReason::Erased.into());
            }
            self.quota.reserve(self.app, &title, &state, position.stamp).await?;
        }
        let profile = state.profile.clone();
        // The node has dated this one itself. The next one of the request must get a later date, so it must see it.
        if heartbeat.elapsed_ms.is_none() || claims.is_none() {
            let mut changed = state;
            changed.apply(&accepted.writes);
            self.changed.insert(title, changed);
        }
        Ok(Admitted { accepted, claims, sent_elapsed_ms, profile, ignored: heartbeat.ignored.clone() })
    }

    /// Creates the error. If the player's clock is ahead, it includes a fresh token.
    fn reject(&self, error: RejectReason, claims: Option<&Claims>, sent_elapsed_ms: u64) -> Problem {
        let problem = Problem::from(error);
        let (RejectReason::ClientClockAhead { .. }, Some(claims)) = (error, claims) else { return problem };
        let Ok(state) = self.app.node.title(&claims.title) else { return problem };
        match claims.renew(sent_elapsed_ms, &state, self.now) {
            Some(renewed) => {
                problem.with("token", self.app.sign(&renewed)).with("anchor_ms", renewed.anchor.as_ms())
            }
            None => problem,
        }
    }
}
