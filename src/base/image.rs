//! What the container image sets. Its values are no choice of the user.

/// A variable with its value in packaging/docker/Dockerfile.
type Variable = (&'static str, &'static str);

pub const LISTENERS: Variable = ("KLAMM_LISTENERS", "PLAINTEXT://0.0.0.0:9092");
pub const DATA: Variable = ("KLAMM_LOG_DIRS", "/var/lib/klamm");
const HTTP: Variable = ("KLAMM_HTTP_LISTENER", "0.0.0.0:8080");

/// Whether this is the environment of the image, in which the user may have replaced some values.
pub fn is_in(environment: &[(String, String)]) -> bool {
    has(environment, LISTENERS) || (has(environment, DATA) && has(environment, HTTP))
}

/// Like [`is_in`], for this process.
pub fn is_current() -> bool {
    let variables = [LISTENERS, DATA, HTTP].into_iter();
    let own = variables.filter_map(|(name, _)| Some((name.to_owned(), std::env::var(name).ok()?)));
    is_in(&Vec::from_iter(own))
}

pub fn has(environment: &[(String, String)], variable: Variable) -> bool {
    environment
        .iter()
        .any(|(name, value)| (name.as_str(), value.as_str()) == variable)
}

/// Removes a variable if it has the value of the image.
pub fn forget(environment: &mut Vec<(String, String)>, variable: Variable) {
    environment.retain(|(name, value)| (name.as_str(), value.as_str()) != variable);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_those_of_the_dockerfile() {
        let dockerfile = include_str!("../../packaging/docker/Dockerfile");
        for (name, value) in [LISTENERS, DATA, HTTP] {
            let assignment = format!("{name}={value}");
            assert!(
                dockerfile.split_whitespace().any(|word| word == assignment),
                "{name}"
            );
        }
    }
}
