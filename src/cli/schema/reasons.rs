//! Makes the reasons for an incompatibility readable. Registries send them in a form like JSON, but
//! without escapes, and with the whole old schema. Pure.

/// One reason as a sentence. `None` for the old schema and for settings.
pub fn readable(reason: &str) -> Option<String> {
    let inner = reason.trim_start_matches('{').trim_end_matches('}');
    if inner.starts_with("oldSchema:") || inner.starts_with("validateFields:") {
        return None;
    }
    if let Some(version) = inner.strip_prefix("oldSchemaVersion:") {
        return Some(format!("The old schema is version {}", version.trim()));
    }
    let parts = inner
        .strip_prefix("errorType:")
        .and_then(|it| it.split_once(", description:"));
    let Some((kind, rest)) = parts else {
        return Some(reason.to_owned());
    };
    let (problem, more) = rest.split_once(", additionalInfo:").unwrap_or((rest, ""));
    let [kind, problem, more] = [kind, problem, more].map(|it| {
        let it = it.strip_prefix(['\'', '"']).unwrap_or(it);
        it.strip_suffix(['\'', '"']).unwrap_or(it)
    });
    Some(match more {
        "" => format!("{problem} ({kind})"),
        _ => format!("{problem}. {more} ({kind})"),
    })
}

/// Splits the message of a refused registration into its first sentence and its reasons.
pub fn split(message: &str) -> (&str, Vec<String>) {
    let Some((first, details)) = message.split_once(", details: [") else {
        return (message, Vec::new());
    };
    let details = details.split(", {oldSchema: ").next().unwrap_or(details);
    let reasons = details.trim_end_matches(']').split("}, {");
    (first, reasons.filter_map(readable).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_becomes_sentences_without_the_old_schema() {
        let message = "Incompatible, details: [{errorType:'A', description:'No field 'x'', additionalInfo:'Add it'}, \
            {errorType:\"B\", description:\"Changed'}, {oldSchemaVersion: 2}, {oldSchema: '{}, {}'}, {validateFields: 'false'}]";
        let reasons = [
            "No field 'x'. Add it (A)",
            "Changed (B)",
            "The old schema is version 2",
        ];
        assert_eq!(
            split(message),
            ("Incompatible", reasons.map(String::from).to_vec())
        );
        assert_eq!(readable("Invalid schema {}").unwrap(), "Invalid schema {}");
    }
}
