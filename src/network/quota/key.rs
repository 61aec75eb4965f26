//! The names of quotas, and the values that they allow (`QuotaConfig`). Pure.

/// What a quota of a user or client id limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub enum QuotaKind {
    /// Bytes per second of produce requests.
    Produce,
    /// Bytes per second of fetch responses.
    Fetch,
    /// Time in request handlers, in percent of one processor core.
    Request,
    /// Partitions per second that are created or deleted (KIP-599).
    ControllerMutation,
}

impl QuotaKind {
    pub const ALL: [Self; 4] = [
        Self::Produce,
        Self::Fetch,
        Self::Request,
        Self::ControllerMutation,
    ];

    /// Kafka's name of the quota.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
        }
    }

    /// The largest value, if only whole numbers are allowed, with the name of its type.
    const fn whole_up_to(self) -> Option<(f64, &'static str)> {
        match self {
            Self::Produce | Self::Fetch => Some((i64::MAX as f64, "a LONG")),
            Self::Request | Self::ControllerMutation => None,
        }
    }
}

/// The quota of an address: new connections per second.
pub const CONNECTION_CREATION_RATE: &str = "connection_creation_rate";

/// Checks a new quota of an address, or of a user or client id.
///
/// # Errors
/// The message for the client.
pub fn check(of_address: bool, key: &str, value: f64) -> Result<(), String> {
    let whole_up_to = if of_address {
        (key == CONNECTION_CREATION_RATE).then_some(Some((f64::from(i32::MAX), "an INT")))
    } else {
        let kind = QuotaKind::ALL.into_iter().find(|kind| kind.key() == key);
        kind.map(QuotaKind::whole_up_to)
    };
    let Some(whole_up_to) = whole_up_to else {
        return Err(format!("Invalid configuration key {key}"));
    };
    if value.is_nan() || value <= 0.0 {
        return Err(format!("Quota {key} must be greater than 0"));
    }
    match whole_up_to {
        Some((most, what)) if value > most => {
            Err(format!("Proposed value for {key} is too large for {what}."))
        }
        Some(_) if value % 1.0 > 1e-6 => Err(format!("{key} cannot be a fractional value.")),
        None if value.is_infinite() => Err(format!("Quota {key} must be a finite number")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_checked_like_in_kafka() {
        for (of_address, key, value, refusal) in [
            (false, "producer_byte_rate", 1.0, None),
            (false, "producer_byte_rate", 0.0, Some("greater than 0")),
            (false, "consumer_byte_rate", -1.0, Some("greater than 0")),
            (
                false,
                "consumer_byte_rate",
                f64::NAN,
                Some("greater than 0"),
            ),
            (false, "consumer_byte_rate", 1.5, Some("fractional")),
            (
                false,
                "consumer_byte_rate",
                1e300,
                Some("too large for a LONG"),
            ),
            (false, "request_percentage", 12.5, None),
            (false, "request_percentage", f64::INFINITY, Some("finite")),
            (false, "controller_mutation_rate", 0.1, None),
            (
                false,
                "connection_creation_rate",
                1.0,
                Some("Invalid configuration key"),
            ),
            (true, "connection_creation_rate", 10.0, None),
            (
                true,
                "connection_creation_rate",
                3e9,
                Some("too large for an INT"),
            ),
            (
                true,
                "producer_byte_rate",
                1.0,
                Some("Invalid configuration key"),
            ),
        ] {
            let checked = check(of_address, key, value);
            match refusal {
                None => assert_eq!(checked, Ok(()), "{key}={value}"),
                Some(part) => {
                    let message = checked.expect_err(key);
                    assert!(message.contains(part), "{key}={value}: {message}");
                }
            }
        }
    }
}
