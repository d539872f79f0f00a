//! Admission: validates heartbeats against the stored state and earlier ones of the request.

use std::{collections::HashMap, sync::Arc};

use playmark_core::{
    crdt::{TitleId, WallTime},
    playback::{
        self, Accepted, Claims, Heartbeat, RejectReason, Sender, TitleState, TokenKeys, Write, accept,
    },
};
use playmark_node::ReadError;

use crate::{
    api::{
        generation::{check_not_overtaken, find_open_generation},
        title_quota::TitleQuota,
    },
    auth::{RequestAuth, Scope},
    problems::Problem,
    server::App,
};

/// A valid heartbeat.
pub(super) struct Admitted<'a> {
    pub(super) heartbeat: &'a Heartbeat,
    /// Without its writes, which have joined those of the request.
    pub(super) accepted: Accepted,
    /// The index of its position among the writes of the request. `None` if it has nothing to write.
    pub(super) last_write: Option<usize>,
    /// The claims of its token, if it has one.
    pub(super) claims: Option<Arc<Claims>>,
    /// The tombstone and the settings of its profile.
    pub(super) profile: playback::ProfileState,
}

impl Admitted<'_> {
    pub(super) fn is_same_session(&self, other: &Self) -> bool {
        self.accepted.session == other.accepted.session && self.accepted.title == other.accepted.title
    }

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
    keys: Arc<TokenKeys>,
    /// The previous heartbeat's token with its claims. The SDK sends up to ten heartbeats with the same one.
    verified: Option<(&'a str, Arc<Claims>)>,
    /// What the valid heartbeats write, in their order.
    writes: Vec<Write>,
}

impl<'a> Admission<'a> {
    pub(super) fn new(app: &'a App, auth: &'a RequestAuth, now: WallTime, heartbeats: usize) -> Self {
        let writes = Vec::with_capacity(heartbeats);
        Self {
            app,
            auth,
            now,
            changed: HashMap::new(),
            quota: TitleQuota::default(),
            keys: app.tokens.keys(),
            verified: None,
            writes,
        }
    }

    pub(super) fn into_writes(self) -> Vec<Write> {
        self.writes
    }

    pub(super) async fn admit(&mut self, heartbeat: &'a Heartbeat) -> Result<Admitted<'a>, Problem> {
        let claims = heartbeat.token.as_deref().map(|token| self.verify(token)).transpose()?;
        // A token is its own credential, and names the generation of the profile.
        let (title, session) = if let Some(claims) = &claims {
            check_not_overtaken(self.app, &claims.title.profile)?;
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
        let mut accepted =
            accepted.map_err(|error| self.reject(error, claims.as_deref(), sent_elapsed_ms))?;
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
        let has_writes = !accepted.writes.is_empty();
        self.writes.extend(std::mem::take(&mut accepted.writes));
        let last_write = has_writes.then(|| self.writes.len() - 1);
        Ok(Admitted { heartbeat, accepted, last_write, claims, profile })
    }

    fn verify(&mut self, token: &'a str) -> Result<Arc<Claims>, Problem> {
        if let Some((previous, claims)) = &self.verified
            && *previous == token
        {
            return Ok(Arc::clone(claims));
        }
        let claims = Arc::new(self.keys.verify(token)?);
        self.verified = Some((token, Arc::clone(&claims)));
        Ok(claims)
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
