//! Short forms of responses for tables of test cases.

use kafka_protocol::protocol::StrBytes;
use klamm_base::ErrorCode;

/// An error code with its message: `Code` or `Code: message`.
pub fn outcome(code: i16, message: &Option<StrBytes>) -> String {
    let code = match ErrorCode::try_from_code(code) {
        None => "ok".to_owned(),
        Some(code) => format!("{code:?}"),
    };
    match message.as_deref() {
        None | Some("") => code,
        Some(message) => format!("{code}: {message}"),
    }
}

/// An error code alone.
pub fn code(code: i16) -> String {
    outcome(code, &None)
}
