//! The meaning of each column of a file.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};
use clap::ValueEnum;
use serde_json::Value;
use strum::{IntoStaticStr, VariantArray};

use super::values::{Fields, Unit};

/// What a column can say. Its name is that of the column, unless `--column` names another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub(super) enum Field {
    Profile,
    Content,
    Time,
    Position,
    Duration,
    Credits,
    Watched,
    Completed,
    Dismissed,
    Row,
    Series,
    Next,
    Device,
    State,
}

/// A field, and the unit that the name of its column contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Meaning {
    pub(super) field: Field,
    pub(super) unit: Option<Unit>,
}

/// A value of `--column`.
#[derive(Clone, Debug)]
pub(super) struct Mapping {
    meaning: Meaning,
    /// Empty if no column has this meaning.
    column: String,
}

/// The meanings of columns. All names are in lower case.
pub(super) struct Columns {
    meanings: BTreeMap<String, Meaning>,
    /// The columns that `--column` names.
    pub(super) mapped: BTreeMap<String, Field>,
}

/// The keys in which DynamoDB and MongoDB wrap a value, to name its type.
const TYPE_KEYS: [&str; 10] =
    ["S", "N", "BOOL", "M", "$date", "$oid", "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal"];

impl Field {
    pub(super) fn name(self) -> &'static str {
        self.into()
    }

    /// The field's name in `POST /v1/import`.
    pub(super) fn json_name(self) -> String {
        if self.has_unit() { format!("{}_ms", self.name()) } else { self.name().to_owned() }
    }

    fn has_unit(self) -> bool {
        matches!(self, Self::Time | Self::Position | Self::Duration | Self::Credits)
    }
}

/// Each name that has a meaning without `--column`.
fn standard_names() -> BTreeMap<String, Meaning> {
    let mut names = BTreeMap::new();
    for &field in Field::VARIANTS {
        names.insert(field.name().to_owned(), Meaning { field, unit: None });
        if !field.has_unit() {
            continue;
        }
        for &unit in Unit::value_variants() {
            for suffix in unit.suffixes() {
                names.insert(format!("{}_{suffix}", field.name()), Meaning { field, unit: Some(unit) });
            }
        }
    }
    names
}

impl Mapping {
    /// Parses `NAME=COLUMN`.
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        if let Some((name, column)) = text.split_once('=')
            && let Some(&meaning) = standard_names().get(name)
        {
            return Ok(Self { meaning, column: column.trim().to_lowercase() });
        }
        let names: Vec<_> = Field::VARIANTS.iter().map(|field| field.name()).collect();
        bail!("expected NAME=COLUMN, such as profile=user_id. Valid names are {}", names.join(", "))
    }
}

impl Columns {
    pub(super) fn new(mappings: &[Mapping]) -> anyhow::Result<Self> {
        let mut columns = standard_names();
        columns.retain(|_, meaning| mappings.iter().all(|mapping| mapping.meaning.field != meaning.field));
        let mut mapped = BTreeMap::new();
        for Mapping { meaning, column } in mappings.iter().filter(|mapping| !mapping.column.is_empty()) {
            let earlier = mapped.insert(column.clone(), meaning.field);
            ensure!(earlier.is_none(), "`--column` maps `{column}` twice");
            columns.insert(column.clone(), *meaning);
        }
        Ok(Self { meanings: columns, mapped })
    }

    pub(super) fn meaning(&self, column: &str) -> Option<Meaning> {
        self.meanings.get(column).copied()
    }

    /// Checks that a header has the required fields, and each column that `--column` names.
    pub(super) fn check_header(&self, header: &[String], required: &[Field]) -> anyhow::Result<()> {
        let all = header.join(", ");
        for column in self.mapped.keys() {
            ensure!(header.contains(column), "no column `{column}`; found: {all}");
        }
        for field in required {
            let name = field.name();
            ensure!(
                header.iter().any(|column| self.meaning(column).is_some_and(|found| found.field == *field)),
                "no column `{name}`; found: {all}. Map it with `--column {name}=COLUMN`, or add a header"
            );
        }
        Ok(())
    }

    /// Turns a JSON object into columns. A nested field gets its path as its name, such as `user.id`.
    pub(super) fn flatten(&self, mut object: Fields) -> Fields {
        // DynamoDB's exports have each row in this field.
        if object.len() == 1
            && let Some(Value::Object(item)) = object.get_mut("Item")
        {
            object = std::mem::take(item);
        }
        let mut columns = Fields::new();
        self.add_fields("", object, &mut columns);
        columns
    }

    fn add_fields(&self, prefix: &str, object: Fields, columns: &mut Fields) {
        for (name, value) in object {
            let name = prefix.to_owned() + &name.to_lowercase();
            let value = without_type(value);
            let Value::Object(nested) = value else {
                columns.insert(name, value);
                continue;
            };
            let prefix = format!("{name}.");
            let has_mapped_field = self.mapped.keys().any(|column| column.starts_with(&prefix));
            // `--column duration_ms=state.length` overrides the default meaning of `state`.
            let is_state = self.meaning(&name).is_some_and(|meaning| meaning.field == Field::State)
                && (self.mapped.contains_key(&name) || !has_mapped_field);
            if is_state {
                columns.insert(name, Value::Object(nested.clone()).to_string().into());
            }
            if has_mapped_field || !is_state {
                self.add_fields(&prefix, nested, columns);
            }
        }
    }
}

/// Returns `"ada"` for `{"S":"ada"}`.
fn without_type(mut value: Value) -> Value {
    while let Some(object) = value.as_object_mut()
        && object.len() == 1
    {
        if object.contains_key("NULL") {
            return Value::Null;
        }
        let Some(inner) = TYPE_KEYS.iter().find_map(|key| object.remove(*key)) else { break };
        value = inner;
    }
    value
}
