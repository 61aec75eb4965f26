//! Properties of generated schemas and records, and fuzzing.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};

use super::{Schema, encoded, json, kinds, schema};
use crate::description::Policy;
use crate::value::Value;

const ASSERTIONS: &[&str] = &[
    "'type':'integer'",
    "'type':'object'",
    "'type':['string','array']",
    "'enum':[1,'a',[]]",
    "'const':{}",
    "'minimum':1.5",
    "'exclusiveMaximum':2",
    "'multipleOf':0.5",
    "'maxLength':1",
    "'pattern':'^a'",
    "'required':['a']",
    "'minProperties':2",
    "'maxItems':1",
    "'uniqueItems':true",
    "'dependentRequired':{'a':['b']}",
    "'minContains':2",
    "'properties':{'b':{'$ref':'#'}}",
];

/// `@` stands for a subschema.
const APPLICATORS: &[&str] = &[
    "'properties':{'a':@}",
    "'patternProperties':{'^b':@}",
    "'additionalProperties':@",
    "'unevaluatedProperties':@",
    "'propertyNames':@",
    "'dependentSchemas':{'a':@}",
    "'items':@",
    "'prefixItems':[@]",
    "'unevaluatedItems':@",
    "'contains':@",
    "'allOf':[@,@]",
    "'anyOf':[@,@]",
    "'oneOf':[@,@]",
    "'not':@",
    "'if':@,'then':@",
    "'if':@,'else':@",
];

/// Replaces each `@` in one of `forms`.
fn filled(forms: &'static [&str], inner: BoxedStrategy<String>) -> BoxedStrategy<String> {
    let fill =
        |(form, a, b): (&str, String, String)| form.replacen('@', &a, 1).replacen('@', &b, 1);
    (select(forms), inner.clone(), inner).prop_map(fill).boxed()
}

fn schemas() -> BoxedStrategy<String> {
    let assertion = select(ASSERTIONS).prop_map(String::from).boxed();
    let mut schemas = filled(&["true", "false", "{@}", "{@}"], assertion.clone());
    let mut keyword = assertion.clone();
    for _ in 0..3 {
        keyword = prop_oneof![1 => assertion.clone(), 2 => filled(APPLICATORS, schemas)].boxed();
        schemas = filled(&["{@}", "{@,@}"], keyword.clone());
    }
    filled(&["{V2020,@}", "{V2020,@,@}"], keyword)
}

fn records() -> BoxedStrategy<String> {
    let scalars = select(&["null", "1", "1.5", "2", "'a'", "'bc'", "[]", "{}"][..]);
    let forms = &["@", "[@]", "[@,@]", "{'a':@}", "{'a':@,'b':@}", "{'c':@}"];
    filled(forms, filled(forms, scalars.prop_map(String::from).boxed()))
}

proptest! {
    #![proptest_config(Config {
        cases: 128,
        rng_seed: RngSeed::Fixed(7),
        failure_persistence: None,
        ..Config::default()
    })]

    #[test]
    fn schema_is_compatible_with_itself_and_its_text_is_stable(text in schemas()) {
        let original = schema(&text);
        let normalized = schema(&original.normalized());
        prop_assert_eq!(schema(&original.canonical()).canonical(), original.canonical());
        prop_assert_eq!(normalized.normalized(), original.normalized());
        prop_assert_eq!(kinds(&normalized, &original, Policy::Strict), "");
    }

    #[test]
    fn lenient_policy_allows_all_that_the_strict_one_allows(old in schemas(), new in schemas()) {
        let (old, new) = (schema(&old), schema(&new));
        let is_allowed = |policy| new.conflicts(&old, policy).is_empty();
        prop_assert!(is_allowed(Policy::Lenient) >= is_allowed(Policy::Strict));
    }

    #[test]
    fn records_get_the_verdict_of_the_jsonschema_crate(
        text in schemas(),
        records in prop::collection::vec(records(), 10),
    ) {
        let parsed = |text: &str| serde_json::from_str(&json(text)).unwrap();
        let (ours, theirs) = (schema(&text), jsonschema::validator_for(&parsed(&text)).unwrap());
        for record in records {
            let fits = encoded(&ours, &record).is_ok();
            prop_assert_eq!(fits, theirs.is_valid(&parsed(&record)), "{}", record);
        }
    }

    #[test]
    fn damaged_schema_gives_an_error_or_works(text in schemas(), record in records(), at: usize) {
        let text = json(&text);
        let tokens: Vec<_> = text.split_inclusive([':', ',', '[']).collect();
        for damage in ["", "-1e-99999999999,", "null,", "[],", "\"$ref\":", "\"$id\":", "\"type\":", "\"#/%é\","] {
            for at in (at % 4..tokens.len()).step_by(4) {
                let mut tokens = tokens.clone();
                tokens[at] = damage;
                let Ok(damaged) = Schema::parse(&tokens.concat(), &[]) else { continue };
                prop_assert!(Value::parse(&damaged.example()).is_ok());
                if let Ok(written) = encoded(&damaged, &record) {
                    prop_assert_eq!(written, json(&record));
                }
                if damaged.validate().is_ok() {
                    prop_assert_eq!(kinds(&damaged, &damaged, Policy::Strict), "");
                }
            }
        }
    }
}
