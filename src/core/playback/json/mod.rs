//! Parses the JSON objects of requests.
//!
//! A type declares the fields of each object, and [`fields`](super::fields) their values. Both also
//! describe them in the `OpenAPI` document.

mod known_fields;

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error, MapAccess, Visitor},
};
use serde_json::{Map, Value};
use serde_path_to_error::Segment;

use known_fields::KnownFields;

/// A JSON object of a request.
pub trait Request: DeserializeOwned {
    /// Whether an invalid value of this field is ignored, because the request is useful without it.
    fn is_lenient(_field: &str) -> bool {
        false
    }

    /// The valid fields that have no effect in combination with the others.
    fn unused_fields(&self) -> Vec<Ignored> {
        Vec::new()
    }
}

/// Maximum number of unknown names that are reported for one object or query.
pub const UNKNOWN_NAMES_MAX: usize = 4;

/// Maximum length of such a name in a report.
const NAME_CHARS_MAX: usize = 32;

/// Maximum number of edits by which a misspelt name differs from the right one.
const EDITS_MAX: usize = 2;

/// A field or parameter that was ignored, because it has no meaning or no effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ignored {
    /// The name, shortened and sanitised for use in a header.
    pub name: String,
    /// What to send instead.
    pub reason: String,
}

impl Ignored {
    /// Reports a field of the request. `reason` says what to send instead.
    pub fn new(name: &'static str, reason: &str) -> Self {
        Self { name: name.to_owned(), reason: reason.to_owned() }
    }

    /// Reports a name that is none of the `known` ones.
    pub fn unknown(name: &str, known: &[impl AsRef<str>]) -> Self {
        let is_plain = |char: char| char.is_ascii_alphanumeric() || matches!(char, '_' | '-' | '.');
        let chars = name.chars().take(NAME_CHARS_MAX);
        let mut name: String = chars.map(|char| if is_plain(char) { char } else { '?' }).collect();
        if name.is_empty() {
            name.push('?');
        }
        let reason = match find_meant(&name.to_ascii_lowercase(), known) {
            Some(meant) => format!("unknown name; did you mean `{meant}`?"),
            None => "unknown name".to_owned(),
        };
        Self { name, reason }
    }
}

/// Finds the name that a client has probably meant.
fn find_meant<'a>(name: &str, known: &'a [impl AsRef<str>]) -> Option<&'a str> {
    let mut best = None;
    for known in known.iter().map(AsRef::as_ref) {
        if known.strip_suffix("_ms") == Some(name) {
            return Some(known);
        }
        if known.len().abs_diff(name.len()) > EDITS_MAX {
            continue;
        }
        // Any two short names are within two edits.
        let edits = strsim::osa_distance(name, known);
        if edits <= EDITS_MAX.min(known.len() / 3) && best.is_none_or(|(fewest, _)| edits < fewest) {
            best = Some((edits, known));
        }
    }
    best.map(|(_, known)| known)
}

/// Parses a JSON object. Also returns the ignored fields.
///
/// # Errors
/// See [`InvalidRequest`].
pub fn parse<T: Request>(json: &[u8]) -> Result<(T, Vec<Ignored>), InvalidRequest> {
    let (request, mut ignored) = parse_fields::<T>(json)?;
    ignored.extend(request.unused_fields());
    Ok((request, ignored))
}

fn parse_fields<T: Request>(json: &[u8]) -> Result<(T, Vec<Ignored>), InvalidRequest> {
    // A derived implementation would also accept a list of values.
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(InvalidRequest { field: None, reason: "expected a JSON object".into() });
    }
    // One check of the whole text is faster than one of each name and value.
    if let Ok(text) = str::from_utf8(json) {
        let mut unknown = Vec::new();
        let mut parser = serde_json::Deserializer::from_str(text);
        if let Ok(request) = T::deserialize(KnownFields::new(&mut parser, &mut unknown))
            && parser.end().is_ok()
        {
            return Ok((request, unknown));
        }
    }
    // Finds the invalid field. Only invalid requests pay for that.
    let UniqueFields(mut fields) = serde_json::from_slice(json)
        .map_err(|error| InvalidRequest { field: None, reason: format!("not JSON: {error}") })?;
    let mut ignored = Vec::new();
    loop {
        let mut unknown = Vec::new();
        let object = Value::Object(fields.clone());
        let error = match serde_path_to_error::deserialize(KnownFields::new(&object, &mut unknown)) {
            Ok(request) => return Ok((request, [ignored, unknown].concat())),
            Err(error) => InvalidRequest::from(error),
        };
        let lenient = error.field().filter(|field| T::is_lenient(field));
        let Some((name, _)) = lenient.and_then(|field| fields.remove_entry(field)) else {
            return Err(error);
        };
        ignored.push(Ignored { name, reason: error.reason });
    }
}

/// Why a request is invalid. A retry helps only after the client fixes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InvalidRequest {
    field: Option<String>,
    reason: String,
}

impl InvalidRequest {
    /// An invalid field. `reason` says what to send instead.
    pub fn new(field: &str, reason: impl Into<String>) -> Self {
        Self { field: Some(field.into()), reason: reason.into() }
    }

    /// The invalid field. `None` if the whole text is invalid.
    pub fn field(&self) -> Option<&str> {
        self.field.as_deref()
    }
}

impl fmt::Display for InvalidRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.field {
            Some(field) => write!(f, "`{field}`: {}", self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

impl std::error::Error for InvalidRequest {}

impl<E: fmt::Display> From<serde_path_to_error::Error<E>> for InvalidRequest {
    fn from(error: serde_path_to_error::Error<E>) -> Self {
        let reason = error.inner().to_string();
        if let Some(Segment::Map { key }) = error.path().iter().next() {
            return Self::new(key, reason);
        }
        // The path of a missing field is that of its object.
        let missing = reason.strip_prefix("missing field `").and_then(|rest| rest.strip_suffix('`'));
        match missing {
            Some(field) => Self::new(field, "is missing"),
            None => Self { field: None, reason },
        }
    }
}

/// The fields of an object that names each of them once.
///
/// Parsers disagree about duplicate fields: some take the first value, others the last (RFC 8259, 4).
/// A gateway could check one value, and the node store the other.
struct UniqueFields(Map<String, Value>);

impl<'de> Deserialize<'de> for UniqueFields {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct FieldsVisitor;

        impl<'de> Visitor<'de> for FieldsVisitor {
            type Value = UniqueFields;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<UniqueFields, A::Error> {
                let mut fields = Map::new();
                while let Some((name, value)) = entries.next_entry::<String, Value>()? {
                    if fields.contains_key(&name) {
                        return Err(A::Error::custom(format_args!("duplicate field `{name}`")));
                    }
                    fields.insert(name, value);
                }
                Ok(UniqueFields(fields))
            }
        }

        from.deserialize_map(FieldsVisitor)
    }
}
