//! The values of fields in requests: how they are read, and what the `OpenAPI` document says.
//!
//! Values that have a meaning are accepted: whole numbers as ids, numbers as text, and fractions of
//! milliseconds, which players compute from seconds.

use std::{borrow::Cow, fmt, ops::RangeInclusive, sync::Arc};

use serde::{
    Deserialize, Deserializer,
    de::{Error, Visitor},
};
use strum::VariantNames;
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{KnownFormat, ObjectBuilder, RefOr, Schema, SchemaFormat, schema::Type},
};

use super::json::Ignored;
use crate::{
    crdt::{CONTENT_BYTES_MAX, ContentId, IdError, PROFILE_BYTES_MAX, ProfileId},
    playback::{
        self, DEVICE_CHARS_MAX, POSITION_MS_MAX, SERIES_BYTES_MAX, SPAN_MS_MAX, STATE_BYTES_MAX, SessionId,
        TIME_MS_MAX, TOKEN_CHARS_MAX, slot::SESSION_BYTES_MAX,
    },
};

/// Maximum playback rate, forwards or backwards. Faster than any jog wheel.
const RATE_MAX: f64 = 1_000.0;

/// Creates a type for each kind of value, with its schema, a function that reads it, and a description.
macro_rules! fields {
    ($($name:ident($value:ty): $schema:expr, $read:expr, $description:literal;)*) => {$(
        #[doc = $description]
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct $name(pub $value);

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let read: fn(&Scalar<'_>) -> Result<$value, String> = $read;
                read(&Scalar::deserialize(from)?).map(Self).map_err(D::Error::custom)
            }
        }

        impl From<$name> for $value {
            fn from(field: $name) -> Self {
                field.0
            }
        }

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                $schema.description(Some($description)).into()
            }
        }

        impl ToSchema for $name {}
    )*

        /// The schemas of all values, by name.
        pub fn schemas() -> Vec<(String, RefOr<Schema>)> {
            vec![$((stringify!($name).to_owned(), $name::schema())),*]
        }
    };
}

fields! {
    Profile(ProfileId): name(PROFILE_BYTES_MAX), |value| value.id(ProfileId::parse_normalized),
        "A viewer within an account. The length limit is in UTF-8 bytes.";
    Content(ContentId): name(CONTENT_BYTES_MAX), |value| value.id(ContentId::parse_normalized),
        "A title, such as a film, episode or recording. The length limit is in UTF-8 bytes.";
    Session(SessionId): name(SESSION_BYTES_MAX), |value| value.id(SessionId::parse),
        "One playback of a title on one screen. A UUID, or a string that nodes convert to one.";
    Device(playback::Device): name(DEVICE_CHARS_MAX), |value| value.id(playback::Device::parse),
        "Device name shown to viewers.";
    Series(playback::Series): name(SERIES_BYTES_MAX), |value| value.id(playback::Series::parse),
        "The title's series key. The length limit is in UTF-8 bytes.";
    State(Arc<str>): text(0, STATE_BYTES_MAX), |value| Ok(value.text(STATE_BYTES_MAX)?.into()),
        "Opaque player state. The length limit is in UTF-8 bytes.";
    Token(String): text(0, TOKEN_CHARS_MAX), |value| Ok(value.text(TOKEN_CHARS_MAX)?.into()),
        "A session token, exactly as issued. The session's heartbeats need no other credential.";
    Milliseconds(u64): integer(0, SPAN_MS_MAX), |value| value.whole(0..=SPAN_MS_MAX),
        "Milliseconds, at most a year.";
    Length(Option<u64>): integer(0, SPAN_MS_MAX), read_length,
        "Milliseconds. Players that do not know the length may send any number.";
    Playhead(u64): integer(0, POSITION_MS_MAX), read_playhead,
        "Milliseconds from the start of the title, or since 1970 for live streams that use Unix time.";
    Timestamp(u64): integer(0, TIME_MS_MAX), |value| value.whole(0..=TIME_MS_MAX), "Milliseconds since 1970.";
    Count(u32): integer(0, u32::MAX.into()), |value| value.whole(0..=u32::MAX),
        "Sequence number that increases with each heartbeat or command in the session.";
    Percent(u8): integer(1, 100), |value| value.whole(1..=100), "A percentage of a title's length.";
    Rate(i32): rate(), read_rate, "Playback speed.";
    Event(playback::Event): one_of(playback::Event::VARIANTS.iter().copied()), read_event,
        "The player's state or action.";
}

#[expect(clippy::derivable_impls, reason = "the macro derives the same traits for all fields")]
impl Default for Playhead {
    fn default() -> Self {
        Self(0)
    }
}

/// The field `incognito` where it cannot be honoured. Ignoring `true` would record a private viewing.
#[derive(Debug)]
pub struct NotIncognito;

impl<'de> Deserialize<'de> for NotIncognito {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if bool::deserialize(from)? {
            let fix = "only works in `POST /v1/sessions`: use an incognito session's token, or send nothing";
            return Err(Error::custom(fix));
        }
        Ok(Self)
    }
}

/// Minimum length of a title, in percent of the position. A shorter one belongs to something else,
/// such as an advertisement.
const LENGTH_PERCENT_MIN: u64 = 95;

impl Length {
    /// Returns the length of a title, if it is known and fits the position.
    pub fn of_title(duration: Option<&Self>, position_ms: u64) -> Option<u64> {
        let length = duration?.0?;
        if length * 100 >= position_ms * LENGTH_PERCENT_MIN { Some(length) } else { None }
    }

    /// Reports a known length that [`Self::of_title`] drops.
    pub fn report_misfit(duration: Option<&Self>, position_ms: u64) -> Option<Ignored> {
        let is_dropped = duration?.0.is_some() && Self::of_title(duration, position_ms).is_none();
        let reason = "is less than `position_ms`: send the title's length in milliseconds";
        is_dropped.then(|| Ignored::new("duration_ms", reason))
    }
}

/// Reads the length of a title, or where its credits begin. Players report an unknown one as 0, -1, 2^32
/// seconds or infinite.
fn read_length(value: &Scalar<'_>) -> Result<Option<u64>, String> {
    value.number()?;
    Ok(value.whole(1..=SPAN_MS_MAX).ok())
}

/// Reads a playhead. It is 0 if it is negative.
fn read_playhead(value: &Scalar<'_>) -> Result<u64, String> {
    if value.number()? < 0.0 { Ok(0) } else { value.whole(0..=POSITION_MS_MAX) }
}

/// Reads a playback rate in thousandths.
fn read_rate(value: &Scalar<'_>) -> Result<i32, String> {
    let rate = value.number()?;
    if rate.abs() > RATE_MAX {
        return Err(format!("must be a number from -{RATE_MAX} to {RATE_MAX}"));
    }
    #[expect(clippy::cast_possible_truncation, reason = "at most a million either way")]
    Ok((rate * 1_000.0).round() as i32)
}

fn read_event(value: &Scalar<'_>) -> Result<playback::Event, String> {
    let name = value.text(usize::MAX)?;
    name.parse().map_err(|_| {
        // The response repeats the name, so a long one is cut.
        let name: String = name.chars().take(32).collect();
        let nearest = playback::Event::nearest_to(&name).as_str();
        let names = playback::Event::VARIANTS.join(", ");
        format!("`{name}` is not an event; did you mean `{nearest}`? Valid events: {names}")
    })
}

/// A text or a number. Text is borrowed if the format allows it.
enum Scalar<'a> {
    Text(Cow<'a, str>),
    Integer(u64),
    Number(f64),
}

/// Doubles represent all whole numbers up to this one exactly.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

impl Scalar<'_> {
    /// Parses an id. Many systems number theirs.
    fn id<T>(&self, parse: fn(&str) -> Result<T, IdError>) -> Result<T, String> {
        let parsed = match self {
            Self::Text(text) => parse(text),
            Self::Integer(number) => parse(&number.to_string()),
            Self::Number(_) => return Err("must be a string".into()),
        };
        parsed.map_err(|error| error.to_string())
    }

    fn text(&self, bytes_max: usize) -> Result<&str, String> {
        match self {
            Self::Text(text) if text.len() <= bytes_max => Ok(text),
            Self::Text(_) | Self::Integer(_) | Self::Number(_) => {
                Err(format!("must be a string of at most {bytes_max} bytes"))
            }
        }
    }

    /// A finite number. Some clients send numbers as text.
    fn number(&self) -> Result<f64, String> {
        let number = match self {
            #[expect(clippy::cast_precision_loss, reason = "all limits are at most 2^53")]
            Self::Integer(number) => *number as f64,
            Self::Number(number) => *number,
            Self::Text(text) => text.trim().parse().unwrap_or(f64::NAN),
        };
        if number.is_finite() { Ok(number) } else { Err("must be a number".into()) }
    }

    /// A whole number, rounded if necessary.
    fn whole<T: TryFrom<u64> + PartialOrd + fmt::Display>(
        &self,
        range: RangeInclusive<T>,
    ) -> Result<T, String> {
        let whole = match self {
            Self::Integer(number) => Some(*number),
            Self::Text(_) | Self::Number(_) => round(self.number()?),
        };
        if let Some(whole) = whole
            && let Ok(number) = T::try_from(whole)
            && range.contains(&number)
        {
            return Ok(number);
        }
        Err(format!("must be a number from {} to {}", range.start(), range.end()))
    }
}

fn round(number: f64) -> Option<u64> {
    let number = number.round();
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "whole, and in range")]
    if (0.0..=WHOLE_MAX).contains(&number) { Some(number as u64) } else { None }
}

impl<'de: 'a, 'a> Deserialize<'de> for Scalar<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct ScalarVisitor;

        impl<'de> Visitor<'de> for ScalarVisitor {
            type Value = Scalar<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string or a number")
            }

            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Scalar<'de>, E> {
                Ok(Scalar::Text(text.into()))
            }

            fn visit_str<E>(self, text: &str) -> Result<Scalar<'de>, E> {
                Ok(Scalar::Text(text.to_owned().into()))
            }

            fn visit_u64<E>(self, number: u64) -> Result<Scalar<'de>, E> {
                Ok(Scalar::Integer(number))
            }

            fn visit_i64<E>(self, number: i64) -> Result<Scalar<'de>, E> {
                #[expect(clippy::cast_precision_loss, reason = "only the playback rate can be negative")]
                Ok(Scalar::Number(number as f64))
            }

            fn visit_f64<E>(self, number: f64) -> Result<Scalar<'de>, E> {
                Ok(Scalar::Number(number))
            }
        }

        from.deserialize_any(ScalarVisitor)
    }
}

/// Text without control characters.
const NAME: &str = r"^[^\u0000-\u001f\u007f-\u009f]+$";

fn text(min: usize, max: usize) -> ObjectBuilder {
    let min = if min > 0 { Some(min) } else { None };
    ObjectBuilder::new().schema_type(Type::String).min_length(min).max_length(Some(max))
}

fn name(max: usize) -> ObjectBuilder {
    text(1, max).pattern(Some(NAME))
}

fn integer(min: u64, max: u64) -> ObjectBuilder {
    let [min, max] = [min, max].map(|bound| i64::try_from(bound).expect("a bound is at most 2^53"));
    ObjectBuilder::new()
        .schema_type(Type::Integer)
        .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)))
        .minimum(Some(min))
        .maximum(Some(max))
}

fn rate() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::Number).minimum(Some(-RATE_MAX)).maximum(Some(RATE_MAX))
}

fn one_of(names: impl IntoIterator<Item = &'static str>) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String).enum_values(Some(names))
}
