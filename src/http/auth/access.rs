//! Who may use a route, and at which address.
//!
//! `routes.rs` gives each route its access. `tests/node/http/access.txt` has the same as a table of
//! credentials and operations, and a test tries each cell.

use super::Scope;

/// What a caller needs before the handler runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// No authorization.
    Public,
    /// No authorization, and no rate limit: a gateway may send health checks.
    HealthCheck,
    /// No authorization, but only at the address for operators. The console's files contain no data.
    Console,
    /// The handler authorizes the request, because the profile is in the body.
    InHandler,
    /// One of these scopes.
    Scope(&'static [Scope]),
    /// One of these scopes, for the profile in the path.
    Profile(&'static [Scope]),
    /// One of these scopes, for all profiles.
    AllProfiles(&'static [Scope]),
    /// One of these scopes, and only at the address for operators.
    Operator(&'static [Scope]),
    /// Like `Operator`. Or the signature of another cell, also at the address for players.
    OperatorOrCell(&'static [Scope]),
}

impl Access {
    /// Whether a request needs a credential, if the node has authentication.
    pub(crate) fn needs_credential(self) -> bool {
        !matches!(self, Self::Public | Self::HealthCheck | Self::Console)
    }

    /// Whether clients find the route only at the address for operators.
    pub(crate) fn is_for_operators(self) -> bool {
        matches!(self, Self::Console | Self::Operator(_) | Self::OperatorOrCell(_))
    }
}
