//! Patterns and formats.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};
use serde_json::json;

use super::{Schema, rows};

fn with(keyword: &str, value: &str) -> Schema {
    Schema::parse(&json!({keyword: value}).to_string(), &[]).unwrap()
}

fn checked(schema: &Schema, text: &str) -> Result<(), String> {
    let encoded = schema.encode(&json!(text).to_string(), &mut Vec::new());
    encoded.map_err(|it| it.0)
}

/// Each row has the value of the keyword, texts that fit, and texts that do not.
fn assert_verdicts(keyword: &str, table: &str, error: &str) {
    for [value, good, bad] in rows(table) {
        let schema = with(keyword, value);
        for text in good.split(' ') {
            assert_eq!(checked(&schema, text), Ok(()), "{value}: {text}");
        }
        for text in bad.split(' ') {
            let result = checked(&schema, text);
            assert!(
                result.is_err_and(|it| it.contains(error)),
                "{value}: {text}"
            );
        }
    }
}

#[test]
fn patterns_are_read_as_in_java() {
    let table = r"
        ^\d+$ | 12 | ١٢
        ^[\w-.]+$ | a-b.c | a,b
        ^[^\s\d]\S$ | a1 | 1a
        ^(?!-)[\w-.]+\Z | a- | -a
        ^\p{Alnum}\P{Alnum}\pL\p{IsGreek}$ | aééπ | éééπ aééé
        (?i)^ab[^c]$ | aBd | abC
        ^(?i:é)a$ | Éa | ÉA
        ^\Qa.\E\<\/$ | a.</ | ab</
        ^[a-z&&[^b-y]][]a-]$ | a] z- | b] ab
        ^[\x41-\u0042\uD83D\uDE00\0103]$ | A B C 😀 | D
        ^[^\uD800-\uDFFF]{2}{x}$ | ab{x} | ab
        (?x) a b # c | ab | ba
        ^(?<x>.)\k<x>\1$ | aaa | aab
        (?<=a\d+)b(?<!2b) | a11b | a12b ab
        ^(?=.*\d)(?=.*[A-Z]).{8,}$ | Passw0rd | Password Pass0
        ^a*+ab|^(?>c+)c|\bd\b | -d- | aab cc dd";
    assert_verdicts("pattern", table, "must match");
}

#[test]
fn malformed_patterns_are_rejected_with_the_reason() {
    let table = r"
        a) | unmatched bracket
        [a | unmatched bracket
        *a | nothing before it
        a{3,2} | invalid count
        [b-a] | invalid range
        \y | unknown escape
        \p{Nothing} | unknown name
        (?z) | unknown flag
        \1(a) | does not precede
        a{1,9999999} | too large";
    for [pattern, reason] in rows(table) {
        let error = with("pattern", pattern).validate().unwrap_err().0;
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn ordinary_patterns_work_on_long_texts() {
    let name = with("pattern", r"^\p{L}{1,100}( \p{L}{1,50})?$");
    assert_eq!(checked(&name, &("é".repeat(100) + " a")), Ok(()));
    let error = checked(&name, &"é".repeat(250)).unwrap_err();
    assert!(error.contains("must match"), "{error}");
    for (pattern, length) in [
        (r"^\p{L}{1,255}$", 252),
        (r"^(?!\s)[\p{L}\p{N}]{1,65535}$", 60_000),
        (r"^((?!--).)*$", 20_000),
        (r"^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==)?$", 100_000),
        (r"\w+@\w+|a$", 20_000),
    ] {
        let result = checked(&with("pattern", pattern), &"a".repeat(length));
        assert_eq!(result, Ok(()), "{pattern}");
    }
}

#[test]
fn lookarounds_count_toward_the_limit_of_work() {
    let schema = with("pattern", &("(?=a*b)".repeat(20) + "!"));
    let error = checked(&schema, &("a".repeat(2000) + "b")).unwrap_err();
    assert!(error.contains("complexity limit"), "{error}");
    let deepest = "(?>".repeat(100) + "a" + &")?+".repeat(100);
    assert_eq!(checked(&with("pattern", &deepest), "a"), Ok(()));
}

#[test]
fn formats_are_checked() {
    let table = r#"
        date-time | 2024-02-29t23:59:60.5Z 2000-01-01T00:00:00+02:00 | 2000-01-01T00:00:00 2000-01-01
        date | 2024-02-29 | 2023-02-29 2024-2-9
        time | 01:29:60+01:30 | 12:00:60Z 24:00:00Z 12:00:00.Z
        email | a.b+c@example.com "a@"@[192.0.2.1] | a..b@example.com a@ a
        hostname | a-1.example | -a.example a..b a_b
        ipv4 | 192.0.2.1 | 192.0.2 192.0.2.01
        ipv6 | ::ffff:192.0.2.1 | :::1
        uri | https://u:p@[::1]:80/a%20?b#c urn:a:b | /a 1a:b http://a/%2 http://a:b/ a:é a:#b#
        uri-reference | ../a?b:c #a | \a
        uri-template | /a/{b}{?c,d*} | /{a /a} /{}
        json-pointer | /a~0/~1 | a /~2
        relative-json-pointer | 0# 10/a | 01 /a 1a"#;
    assert_verdicts("format", table, "must have the format");
}

fn patterns() -> BoxedStrategy<String> {
    let atoms = [
        "a", "b", "é", ".", "[ab]", "[^a]", "\\d", "(?<=a)", "(?<!b.)", "^", "$",
    ];
    let counts = ["", "", "", "*", "+", "?", "{2}", "{0,2}", "*?", "{2,}"];
    let forms = ["@#", "@#", "@#", "(@|#)", "(?=@)#", "(?!@)#"];
    let mut patterns = select(atoms.to_vec()).prop_map(String::from).boxed();
    for _ in 0..3 {
        let parts = (
            patterns.clone(),
            patterns,
            select(forms.to_vec()),
            select(counts.to_vec()),
        );
        patterns = parts
            .prop_map(|(a, b, form, count)| {
                format!("(?:{}){count}", form.replace('@', &a).replace('#', &b))
            })
            .boxed();
    }
    patterns
}

proptest! {
    #![proptest_config(Config {
        cases: 200,
        rng_seed: RngSeed::Fixed(7),
        failure_persistence: None,
        ..Config::default()
    })]

    #[test]
    fn patterns_get_the_verdict_of_the_jsonschema_crate(
        pattern in patterns(),
        texts in prop::collection::vec("[aabé1]{0,8}", 20),
    ) {
        let pattern = format!("^{pattern}$");
        let theirs = jsonschema::validator_for(&json!({"pattern": pattern}));
        prop_assume!(theirs.is_ok());
        let (ours, theirs) = (with("pattern", &pattern), theirs.unwrap());
        for text in texts {
            prop_assert_eq!(checked(&ours, &text).is_ok(), theirs.is_valid(&json!(text)), "{}", text);
        }
    }

    #[test]
    fn any_text_is_a_pattern_or_an_error(
        patterns in prop::collection::vec(r"([()\[\]\\{}?*+|^<>=!&,12aé-]|\\[QEuxpkc0]|\(\?){1,8}", 10),
    ) {
        for pattern in patterns {
            let schema = with("pattern", &pattern);
            let is_usable = !checked(&schema, "aéa1").is_err_and(|it| it.contains("cannot check"));
            prop_assert_eq!(is_usable, schema.validate().is_ok());
        }
    }
}
