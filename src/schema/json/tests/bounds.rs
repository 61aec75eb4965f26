//! Hostile schemas end with an answer, within the stack of a test thread (2 MiB).

use super::{Schema, encoded, json, kinds, schema};
use crate::description::Policy;
use crate::limits;

/// `length` definitions of the form `link`, in which `NEXT` refers to the following one, and `last`.
fn chain(length: usize, link: &str, last: &str) -> Schema {
    let mut text = String::from("{'$ref':'#/definitions/0','definitions':{");
    for index in 0..length {
        let next = format!("{{'$ref':'#/definitions/{}'}}", index + 1);
        text += &format!("'{index}':{},", link.replace("NEXT", &next));
    }
    schema(&format!("{text}'{length}':{last}}}}}"))
}

fn assert_too_much_work(schema: &Schema, record: &str) {
    let error = encoded(schema, record).unwrap_err();
    assert!(error.contains("complexity limit"), "{error}");
}

#[test]
fn cycles_that_consume_nothing_accept_no_record() {
    for text in [
        "{'$ref':'#'}",
        "{'allOf':[{'$ref':'#'}]}",
        "{'not':{'$ref':'#'}}",
        "{'if':{'$ref':'#'}}",
        "{V2020,'anyOf':[{'$ref':'#'}],'unevaluatedProperties':false}",
        "{V2020,'dependentSchemas':{'a':{'$ref':'#'}},'unevaluatedProperties':false}",
    ] {
        assert_too_much_work(&schema(text), "{'a':1}");
        assert_eq!(kinds(&schema(text), &schema(text), Policy::Strict), "");
        assert!(schema(text).example().len() < 10);
    }
}

#[test]
fn exponential_fan_out_is_compared_exactly_and_stops_a_record() {
    for link in [
        "{'allOf':[NEXT,{'allOf':[NEXT]}]}",
        "{'oneOf':[NEXT,{'anyOf':[NEXT]}]}",
    ] {
        let [numbers, integers] =
            ["{'type':'number'}", "{'type':'integer'}"].map(|it| chain(40, link, it));
        assert_eq!(kinds(&numbers, &integers, Policy::Strict), "");
        assert!(kinds(&integers, &numbers, Policy::Strict).starts_with("COMBINED_TYPE_SUB"));
        assert_too_much_work(&numbers, "1");
    }
    let tree = chain(60, "{'properties':{'a':NEXT,'b':NEXT}}", "{}");
    assert!(tree.example().len() < limits::SCHEMA_BYTES);
}

#[test]
fn conflict_at_the_end_of_a_long_chain_is_found() {
    for link in ["NEXT", "{'properties':{'a':NEXT}}"] {
        let [old, new] = ["{'type':'null'}", "{'type':'string'}"].map(|it| chain(2000, link, it));
        assert_eq!(kinds(&new, &old, Policy::Strict), "TYPE_CHANGED");
        assert_eq!(kinds(&new, &new, Policy::Strict), "");
    }
}

#[test]
fn comparison_that_reaches_the_limit_is_a_conflict() {
    let union = |numbers: &mut dyn Iterator<Item = usize>| {
        let long = "x".repeat(1600);
        let branches: Vec<_> = numbers
            .map(|n| format!("{{'const':'{n}{long}'}}"))
            .collect();
        schema(&format!("{{'oneOf':[{}]}}", branches.join(",")))
    };
    let (old, reversed) = (union(&mut (0..500)), union(&mut (0..500).rev()));
    assert_eq!(kinds(&union(&mut (0..501)), &old, Policy::Strict), "");
    assert_eq!(kinds(&reversed, &old, Policy::Strict), "SCHEMA_TOO_COMPLEX");
}

#[test]
fn deepest_schema_and_record_work_and_deeper_ones_are_rejected() {
    let nested =
        |depth: usize| "{'items':".repeat(depth - 1) + "{'type':'null'}" + &"}".repeat(depth - 1);
    let deepest = schema(&nested(limits::DEPTH));
    assert_eq!(kinds(&deepest, &deepest, Policy::Strict), "");
    assert!(Schema::parse(&json(&nested(limits::DEPTH + 1)), &[]).is_err());

    // Both branches descend before one fails, which doubles the work at every level.
    let recursive = schema(
        "{'oneOf':[{'properties':{'a':{'$ref':'#'}},'not':{}},{'properties':{'a':{'$ref':'#'}}}]}",
    );
    let record = |depth| "{'a':".repeat(depth) + "1" + &"}".repeat(depth);
    assert_eq!(
        encoded(&recursive, &record(limits::DEPTH)),
        Ok(json(&record(limits::DEPTH)))
    );
    assert!(encoded(&recursive, &record(limits::DEPTH + 1)).is_err());
}

#[test]
fn large_count_in_a_simple_pattern_is_not_too_much_work() {
    let record = format!("'{}'", "é".repeat(1000));
    assert_eq!(
        encoded(&schema("{'pattern':'^.{1,1000}$'}"), &record).err(),
        None
    );
}

#[test]
fn catastrophic_patterns_end() {
    let record = format!("'{}!'", "a".repeat(200));
    let error = encoded(&schema("{'pattern':'^(a+)+$'}"), &record).unwrap_err();
    assert!(error.contains("must match"), "{error}");
    assert_too_much_work(&schema(r"{'not':{'pattern':'^(a*)*\\1b$'}}"), &record);
    let nested = "(".repeat(3000) + &")".repeat(3000);
    for pattern in [
        &nested,
        &format!("(?=a){nested}"),
        "((a{1000}){1000}){1000}",
    ] {
        assert!(
            schema(&format!("{{'pattern':'{pattern}'}}"))
                .validate()
                .is_err()
        );
    }
}
