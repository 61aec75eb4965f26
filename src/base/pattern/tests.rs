//! RE2's syntax by example, matching against the `regex` crate, and the limits.

use proptest::prelude::*;

use super::*;

fn matches(pattern: &str, name: &str) -> bool {
    let compiled = Pattern::new(pattern, Alphabet::Unicode);
    let compiled = compiled.unwrap_or_else(|error| panic!("{pattern}: {error}"));
    compiled.matcher().matches(name).unwrap()
}

#[test]
fn syntax_and_classes_are_those_of_re2() {
    for (pattern, matching, other) in [
        ("a|b", "b", "ab"),
        ("a|ab|", "ab", "abc"),
        (r"\Qorders.eu\E-.*", "orders.eu-1", "orders-eu-1"),
        (r"\Qa.\E+", "a..", "a.a."),
        (r"\Q(a", "(a", "a"),
        (r"orders[\w-.]+", "orders-a.b", "orders/"),
        (r"orders\.\w{1,200}", "orders.a_1", "orders.ä"),
        ("orders-{region}", "orders-{region}", "orders-"),
        ("a{,2}b{01}c{1", "a{,2}b{01}c{1", "abc"),
        ("a{2}b{1,}?", "aabb", "ab"),
        ("[^[]+", "a]", "a["),
        ("[]a]+[a-]", "]a-", "ab"),
        ("[a&&b~~c]", "&", "d"),
        (r"\d\s\W", "1 ä", "٣ ä"),
        (r"[[:^alpha:]][[:punct:]]", "ä!", "a!"),
        (r"\pL\p{Greek}\P{Lu}\p{^N}", "äαaa", "äαAa"),
        (r"\101\0\x41\x{e4}\<\_", "A\0Aä<_", "A"),
        (r"[\x{D800}-\x{DFFF}a]", "a", "\u{e000}"),
        (r"ä\ba\Bb", "äab", "ab"),
        ("(?i)ä[^a](?-i:b)k", "ÄBb\u{212a}", "äAbk"),
        (r"(?i)\p{Lu}\W", "ä!", "äa"),
        ("(a(?i)b|c)d", "Cd", "CD"),
        ("(?P<x>a)(?<y>b)(?U)", "ab", "a"),
        ("(?s:.).", "\na", "a\n"),
        (r"(?m)\Aa$\n^b\z", "a\nb", "ab"),
    ] {
        assert!(matches(pattern, matching), "{pattern} {matching}");
        assert!(!matches(pattern, other), "{pattern} {other}");
    }
}

#[test]
fn what_re2_rejects_is_rejected() {
    let wrong = r"( a)|(b [a [] [b-a] [a-\d] * a** a*+ a{2}{3} a{1001} a{2,1} a{99999999999} \ \1 \8 \e \Z \E
        \xg \x{} \x{110000} \u0041 \p \p{L \p{Nonsense} \p{Alphabetic} [[:nonsense:]] [\b]
        (?=a) (?!a) (?<=a) (?x)a (?u)a (?-)a (?P<>a) (?<a>a)(?<a>b)";
    for pattern in wrong.split_whitespace() {
        let result = Pattern::measure(pattern, Alphabet::Unicode);
        assert!(matches!(result, Err(Invalid::Syntax { .. })), "{pattern}");
    }
}

#[test]
fn large_patterns_are_rejected_before_they_are_compiled() {
    for pattern in [
        "(a{1000}){1000}".to_owned(),
        "((){1000}){1000}".to_owned(),
        "a{1000}".repeat(100),
        r"\pL".repeat(1000),
        r"(?i)[b-\x{FFFF}]".repeat(100),
        format!("[{}]", r"\pL".repeat(1000)),
    ] {
        let result = Pattern::measure(&pattern, Alphabet::Ascii);
        assert_eq!(result, Err(Invalid::TooLarge), "{pattern:.30}");
    }
    let nested = |depth| "(a|b".repeat(depth) + &")*".repeat(depth);
    assert!(matches(&nested(32), "bba"));
    let result = Pattern::measure(&nested(33), Alphabet::Ascii);
    assert_eq!(result, Err(Invalid::TooDeep));
}

#[test]
fn long_lists_of_topics_are_within_the_limits() {
    let names: Vec<_> = (0..1200_u32)
        .map(|n| format!("{:08x}-orders.europe", n.wrapping_mul(2_654_435_761)))
        .collect();
    for separator in ["|", ".*|"] {
        let pattern = Pattern::new(&names.join(separator), Alphabet::Ascii).unwrap();
        let mut matcher = pattern.matcher();
        assert!(names.iter().all(|name| matcher.matches(name) == Ok(true)));
    }
    assert!(Pattern::new(r"(?i)[\pL\d]{1,249}", Alphabet::Ascii).is_ok());
}

#[test]
fn searching_many_topics_for_many_words_is_within_the_limits() {
    let word = |n: u64| -> String {
        let bytes = n.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
        bytes.iter().map(|it| char::from(b'a' + it % 26)).collect()
    };
    let words: Vec<_> = (1..=50).map(|n| format!(".*{}.*", word(n))).collect();
    let pattern = Pattern::new(&words.join("|"), Alphabet::Ascii).unwrap();
    let mut matcher = pattern.matcher();
    let names = (0..10_000).map(|n| format!("{}.{}-v{}", word(1000 + n % 77), word(n), n % 10));
    assert_eq!(names.filter(|it| matcher.matches(it).unwrap()).count(), 50);
}

#[test]
fn matching_stops_at_the_limit_of_steps() {
    // Each name leads to new states, with hundreds of positions each.
    let pattern = Pattern::new(&[".*0.{200}"; 10].join("|"), Alphabet::Ascii).unwrap();
    let mut matcher = pattern.matcher();
    let mut names = (1..1000_u128).map(|n| format!("{:b}", u128::MAX / (2 * n + 1001)));
    assert!(names.any(|name| matcher.matches(&name).is_err()));
    assert!(matcher.steps > STEPS_MAX && matcher.steps < STEPS_MAX + SIZE_MAX);
}

proptest! {
    #[test]
    fn common_syntax_matches_as_in_the_regex_crate(
        pattern in r"(\(\?i\))?((a|B|ä|\.|\[\^a\]|\[a-c\]|\(a\|b\*\)|\(\$\|\^a\|\))(\*|\+|\?|\{1,2\})?\|?){0,5}",
        names in proptest::collection::vec("[abBÄä\n]{0,4}", 20),
    ) {
        let expected = regex::Regex::new(&format!("^(?:{pattern})$")).unwrap();
        let compiled = Pattern::new(&pattern, Alphabet::Unicode).unwrap();
        let mut matcher = compiled.matcher();
        for name in names {
            prop_assert_eq!(matcher.matches(&name), Ok(expected.is_match(&name)), "{}", name);
        }
    }

    #[test]
    fn no_text_panics(text in r"[\\\[\](){}^$|*+?.,:<>PQEpxbiwä0-9-]{0,12}") {
        if let Ok(pattern) = Pattern::new(&text, Alphabet::Unicode) {
            prop_assert!(pattern.matcher().matches(&text).is_ok());
        }
    }
}
