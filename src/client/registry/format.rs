//! Recognizes the format of a schema by the name of its file or by its text. Pure.

use std::path::Path;

use serde_json::Value;

use klamm_schema::Format;

const UNCLEAR: &str = "cannot tell the format of this schema";

/// Both Avro and JSON Schema are saved as `.json`, so that extension says nothing.
pub fn recognize(path: &Path, text: &str) -> Result<Format, String> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    match extension.to_str().unwrap_or_default() {
        "avsc" | "avro" => return Ok(Format::Avro),
        "proto" => return Ok(Format::Protobuf),
        "avdl" => return Err("a registry does not read Avro IDL; convert it to .avsc".into()),
        _ => {}
    }
    let is_declaration = |line: &str| {
        let word = line.trim_start().split([' ', '\t', '=']).next();
        matches!(word, Some("syntax" | "edition" | "message" | "enum"))
    };
    match serde_json::from_str(text) {
        Ok(json) => of_json(&json).ok_or_else(|| UNCLEAR.into()),
        Err(error) if text.trim_start().starts_with(['{', '[']) => {
            Err(format!("this is not valid JSON: {error}"))
        }
        Err(_) if text.lines().any(is_declaration) => Ok(Format::Protobuf),
        Err(_) => Err(UNCLEAR.into()),
    }
}

fn of_json(json: &Value) -> Option<Format> {
    const KEYWORDS: [&str; 9] = [
        "$schema",
        "$id",
        "$ref",
        "$defs",
        "definitions",
        "properties",
        "oneOf",
        "anyOf",
        "allOf",
    ];
    let object = match json {
        Value::String(_) | Value::Array(_) => return Some(Format::Avro),
        Value::Bool(_) => return Some(Format::Json),
        other => other.as_object()?,
    };
    match object.get("type").and_then(Value::as_str) {
        Some(
            "record" | "enum" | "fixed" | "map" | "int" | "long" | "float" | "double" | "bytes",
        ) => Some(Format::Avro),
        Some("object" | "integer" | "number") => Some(Format::Json),
        _ if KEYWORDS.iter().any(|it| object.contains_key(*it)) => Some(Format::Json),
        // `{"type":"string"}` is valid in both, and gives different bytes.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_never_guessed() {
        use Format::*;
        for (name, text, format) in [
            ("a.AVSC", r#"{"type":"string"}"#, Some(Avro)),
            ("a.json", r#"{"type":"record"}"#, Some(Avro)),
            ("a.json", r#"["null","int"]"#, Some(Avro)),
            ("a.json", r#"{"type":"object"}"#, Some(Json)),
            ("-", r#"{"$schema":"x","type":"string"}"#, Some(Json)),
            ("-", "// Orders\nsyntax=\"proto3\";", Some(Protobuf)),
            ("a.json", r#"{"type":"string"}"#, None),
            ("a.json", r#"{"schema":"\"int\""}"#, None),
            ("a.avdl", "enum A { B }", None),
        ] {
            assert_eq!(recognize(Path::new(name), text).ok(), format, "{text}");
        }
    }
}
