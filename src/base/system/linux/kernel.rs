//! The version of the Linux kernel, for features that older versions lack.

/// The oldest supported kernel, major and minor version.
pub(super) const OLDEST: (u32, u32) = (4, 18);

/// The running kernel's major and minor version.
pub(super) fn version() -> (u32, u32) {
    parse(&rustix::system::uname().release().to_string_lossy())
}

/// Parses a release such as `4.18.0-553.el8_10.x86_64`. An unknown format counts as the oldest
/// version, because newer features are used only if they exist for certain.
fn parse(release: &str) -> (u32, u32) {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    let mut next = || numbers.next()?.parse().ok();
    next().zip(next()).unwrap_or(OLDEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_of_distributions_are_parsed() {
        for (release, version) in [
            ("4.18.0-553.el8_10.x86_64", (4, 18)),
            ("5.4.0-216-generic", (5, 4)),
            ("6.18.44-fc-v2836", (6, 18)),
            ("6.12-rc3", (6, 12)),
            ("strange", OLDEST),
        ] {
            assert_eq!(parse(release), version, "{release}");
        }
    }
}
