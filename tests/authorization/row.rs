//! A row of the table: a request and the rights that it needs.

use std::collections::BTreeMap;
use std::fmt::Debug;

use klamm_protocol::ApiRequest;
use uuid::Uuid;

use crate::support::Client;

/// The ids of all topics.
pub struct World(pub BTreeMap<String, Uuid>);

type Ask = Box<dyn Fn(&mut Client, &World) -> String>;

pub struct Row {
    pub name: &'static str,
    /// In the order in which the broker checks them.
    pub rights: Vec<&'static str>,
    /// Sends the request and returns the interesting part of the response.
    pub ask: Ask,
}

/// A row whose result is the error codes of the response. `rights` are separated by commas.
pub fn row<R: ApiRequest<Response: Debug> + 'static>(
    name: &'static str,
    rights: &'static str,
    request: impl Fn(&World) -> R + 'static,
) -> Row {
    shown(name, rights, request, codes)
}

/// A row with another result.
pub fn shown<R: ApiRequest + 'static>(
    name: &'static str,
    rights: &'static str,
    request: impl Fn(&World) -> R + 'static,
    show: impl Fn(&R::Response) -> String + 'static,
) -> Row {
    let version = name
        .split(' ')
        .nth(1)
        .and_then(|version| version.parse().ok());
    let version = version.unwrap_or_else(|| panic!("{name}: no version"));
    Row {
        name,
        rights: rights.split(", ").collect(),
        ask: Box::new(move |client, world| show(&client.call(version, &request(world)))),
    }
}

/// All error codes in a response, in order.
pub fn codes<T: Debug>(response: &T) -> String {
    let text = format!("{response:?}");
    let codes = text.split("error_code: ").skip(1);
    let codes = codes.map(|rest| rest.split([',', ' ']).next().unwrap_or_default());
    codes.collect::<Vec<_>>().join(" ")
}

/// Creates a message with these fields.
macro_rules! new {
    ($type:ident $($field:ident: $value:expr),* $(,)?) => {{
        #[allow(unused_mut)]
        let mut new = $type::default();
        $(new.$field = $value;)*
        new
    }};
}

pub(crate) use new;
