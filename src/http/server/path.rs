//! The parameters in the path of a request.

use std::convert::Infallible;

use axum::{extract::FromRequestParts, http::request::Parts};
use percent_encoding::percent_decode_str;

use crate::problems::Problem;

/// The parameters that the router has found in a path, decoded.
#[derive(Clone, Default, Debug)]
pub(crate) struct PathParameters(Vec<Parameter>);

#[derive(Clone, Debug)]
struct Parameter {
    name: Box<str>,
    /// `None` if it is not UTF-8.
    value: Option<Box<str>>,
}

impl PathParameters {
    pub(crate) fn decode(found: &matchit::Params<'_, '_>) -> Self {
        let mut parameters = Vec::new();
        for (name, encoded) in found.iter() {
            let value = percent_decode_str(encoded).decode_utf8().ok().map(Into::into);
            parameters.push(Parameter { name: name.into(), value });
        }
        Self(parameters)
    }

    /// Returns a parameter, if the route has it and it is valid text.
    pub(crate) fn find(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|parameter| *parameter.name == *name)?.value.as_deref()
    }

    /// Returns a parameter that the route has.
    ///
    /// # Errors
    /// The decoded text is not UTF-8.
    pub(crate) fn get(&self, name: &str) -> Result<&str, Problem> {
        self.find(name)
            .ok_or_else(|| Problem::invalid("path", format!("`{name}` must be percent-encoded UTF-8")))
    }
}

impl<S: Sync> FromRequestParts<S> for PathParameters {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().cloned().expect("the handler's entrance adds it"))
    }
}
