//! Descriptions of headers and fields that mean the same everywhere.

use utoipa::openapi::{
    Header, Ref, RefOr,
    response::Response,
    schema::{Object, ObjectBuilder, Schema, Type},
};

/// Schema and description of each response header. Headers without a schema are strings.
const HEADERS: &[(&str, Option<&str>, &str)] = &[
    (
        "Playmark-Cell",
        None,
        "The responding cell, if the service has cells. Pass it as `?cell=` in later requests so a load \
         balancer can route them. A wrong value is harmless.",
    ),
    ("Playmark-Cursor", Some("Cursor"), "Cursor for the next page."),
    ("Playmark-Dot", Some("Dot"), "Id of the current write."),
    ("Playmark-Durability", Some("Durability"), "What the acknowledged write survives."),
    ("Content-Location", None, "This version's path."),
    ("ETag", None, "Entity tag of the current state, for `If-None-Match`."),
    ("Playmark-Heartbeat-Interval-Ms", Some("Milliseconds"), "How often the player should send heartbeats."),
    ("Playmark-Ignored", None, "Fields and parameters ignored because of an unknown name or invalid value."),
    ("Location", None, "Path that shows which replicas have confirmed the erasure."),
    ("RateLimit", None, "Remaining requests (none), and seconds until the next one is allowed."),
    ("RateLimit-Policy", None, "Maximum number of requests, and the window in seconds."),
    ("Retry-After", Some("Seconds"), "How long to wait before retrying."),
    ("Playmark-Stale", None, "`true` if this node may be missing recent writes, or is behind the cursor."),
    (
        "Playmark-Unreachable",
        None,
        "Regions this node cannot reach and since when, such as `\"eu\";since_ms=1798500000000`.",
    ),
    ("WWW-Authenticate", None, "The required authentication scheme."),
];

/// Descriptions of fields that have none where they are declared.
const FIELDS: &[(&str, &str)] = &[
    ("anchor_ms", "Time from which this token's `elapsed_ms` is measured."),
    ("commands", "Commands, each with the token in use when it was issued."),
    ("completed", "Whether the title was finished or marked as watched and has not been played since."),
    ("completed_percent", "Percentage at which a title counts as completed."),
    ("content", "The title's id."),
    ("contents", "Ids of the requested titles."),
    ("counter", "Order within the millisecond."),
    ("credits_ms", "Where the credits start."),
    ("cursor", "Cursor to continue from."),
    ("device", "Device name shown to viewers."),
    ("dismissed", "Whether the title was dismissed and not played since."),
    ("dot", "Id of the write that set it."),
    ("duration_ms", "The title's length."),
    ("elapsed_ms", "Time from requesting the token to taking the sample."),
    ("end", "Always true. The export is complete."),
    ("erased", "Whether the title was erased and not played since."),
    ("erasure", "Id for checking progress."),
    ("event", "The player's state or action."),
    ("expires_ms", "Samples taken after this time are rejected."),
    ("heartbeats", "Heartbeats, each with its `token` and `elapsed_ms`."),
    ("length_ms", "The title's length when it ended."),
    ("name", "The node's name."),
    ("is_local", "Whether this is the responding node."),
    ("confirmed", "Whether the replica has confirmed that the erasure is synced to disk."),
    ("next", "The next title's id."),
    ("positions", "The positions, newest first."),
    ("played_ms", "Playing time since the player last asked for the resume point."),
    ("plays", "Number of completed viewings."),
    ("position_ms", "Playhead position."),
    ("profile", "The profile's id."),
    ("rate", "Playback speed."),
    ("recording", "If false, nodes acknowledge heartbeats but store only commands."),
    ("region", "The node's region."),
    ("registers", "The stored registers."),
    ("replica", "The node's replica id, if known."),
    ("replicas", "This node and every configured or previously connected peer."),
    ("resume_position_ms", "Where to start: the position, or 0 if the title starts over."),
    ("row", "Continue watching: `shown`, `not-started`, `completed`, `dismissed` or `hidden`."),
    ("seq", "Sequence number of the session's heartbeats and commands."),
    ("series", "The title's series key."),
    ("session", "The session's id."),
    ("sessions", "Sessions that started without a token and need one."),
    ("slot", "The kind of register."),
    ("state_position_ms", "Position at which the player stored the `state`."),
    ("status", "The HTTP status."),
    ("titles", "The titles on this page."),
    ("token", "Token for the session's heartbeats."),
    ("value_base64url", "The raw value of a slot that has no fields of its own."),
    ("verdict", "Why the session won or lost."),
    ("watched", "Whether the viewer has watched the title."),
    ("whole_profile", "Always true. Reload the whole profile."),
];

/// Adds the schemas and descriptions of response headers.
///
/// # Panics
/// If a header is missing from the table.
pub(super) fn describe_headers(response: &mut RefOr<Response>) {
    let RefOr::T(response) = response else { return };
    for (name, header) in &mut response.headers {
        let found = HEADERS.iter().find(|(candidate, ..)| candidate == name);
        let &(_, kind, description) = found.unwrap_or_else(|| panic!("the header {name} has no description"));
        let schema: RefOr<Schema> = match kind {
            Some(kind) => Ref::from_schema_name(kind).into(),
            None => ObjectBuilder::new().schema_type(Type::String).into(),
        };
        let mut described = Header::new(schema);
        described.description = Some(description.into());
        *header = RefOr::T(described);
    }
}

/// Adds the missing descriptions of fields.
pub(super) fn describe_fields(object: &mut Object) {
    for (name, field) in &mut object.properties {
        if let (Some(description), Some((_, default))) =
            (description_mut(field), FIELDS.iter().find(|item| item.0 == name))
        {
            description.get_or_insert_with(|| (*default).to_owned());
        }
    }
}

/// The description of a field, or `None` if the field refers to a type with its own description.
fn description_mut(field: &mut RefOr<Schema>) -> Option<&mut Option<String>> {
    let RefOr::T(schema) = field else { return None };
    match schema {
        Schema::Object(item) => Some(&mut item.description),
        Schema::Array(item) => Some(&mut item.description),
        Schema::OneOf(_) | Schema::AllOf(_) | Schema::AnyOf(_) | _ => None,
    }
}
