//! Pairs of schemas and their verdicts.

use super::*;
use crate::{Conflict, Policy};

const NO_DEFAULT: &str = "READER_FIELD_MISSING_DEFAULT_VALUE";
const TYPE: &str = "TYPE_MISMATCH";
const NAME: &str = "NAME_MISMATCH";
const BRANCH: &str = "MISSING_UNION_BRANCH";
const SYMBOLS: &str = "MISSING_ENUM_SYMBOLS";
const SIZE: &str = "FIXED_SIZE_MISMATCH";

fn conflicts(reader: &str, writer: &str) -> Vec<Conflict> {
    schema(reader).conflicts(&schema(writer), Policy::Strict)
}

/// Each row: old, new, the first conflict backward, the first conflict forward.
fn assert_verdicts(rows: &[(&str, &str, &str, &str)]) {
    let first = |reader, writer| conflicts(reader, writer).first().map_or("", |it| it.kind);
    for &(old, new, backward, forward) in rows {
        assert_eq!(
            (first(new, old), first(old, new)),
            (backward, forward),
            "{old} to {new}"
        );
    }
}

#[test]
fn fields_need_a_default_or_an_alias() {
    let with = |rest: &str| holding(&format!("'int'}},{{'name':'b','type':{rest}"));
    let one = holding("'int'");
    assert_verdicts(&[
        (&one, &with("'int'"), NO_DEFAULT, ""),
        (&one, &with("['null','int']"), NO_DEFAULT, ""),
        (&one, &with("'int','default':1"), "", ""),
        (&with("'int'"), &one, "", NO_DEFAULT),
        (&with("'int','default':1"), &with("'int'"), "", ""),
        (
            &with("'int','default':1"),
            &with("'int','default':2,'doc':'d'"),
            "",
            "",
        ),
        (
            &one,
            &record("R", "{'name':'b','type':'int'}"),
            NO_DEFAULT,
            NO_DEFAULT,
        ),
        (
            &one,
            &record("R", "{'name':'b','type':'int','aliases':['a']}"),
            "",
            NO_DEFAULT,
        ),
        (&with("'int'"), &with("'int','aliases':['a']"), NAME, ""),
    ]);
}

#[test]
fn promotions_and_unions_go_one_way() {
    let decimal =
        |scale| format!("{{'type':'bytes','logicalType':'decimal','precision':9,'scale':{scale}}}");
    assert_verdicts(&[
        ("'int'", "'long'", "", TYPE),
        ("'int'", "'float'", "", TYPE),
        ("'long'", "'double'", "", TYPE),
        ("'float'", "'double'", "", TYPE),
        ("'string'", "'bytes'", "", ""),
        ("'string'", "'int'", TYPE, TYPE),
        ("'int'", "['null','int']", "", TYPE),
        ("'int'", "['null','long']", "", TYPE),
        ("['null','int']", "['null','int','string']", "", BRANCH),
        ("['null','int']", "['int','null']", "", ""),
        ("[]", "'int'", "", BRANCH),
        (
            "{'type':'map','values':'int'}",
            "{'type':'map','values':'long'}",
            "",
            TYPE,
        ),
        (
            "{'type':'map','values':'int'}",
            "{'type':'array','items':'int'}",
            TYPE,
            TYPE,
        ),
        ("'int'", "{'type':'int','logicalType':'date'}", "", ""),
        (&decimal(2), &decimal(3), "", ""),
    ]);
}

#[test]
fn named_types_are_matched_by_simple_name_or_alias() {
    let enumeration = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let fixed = |size| format!("{{'type':'fixed','name':'F','size':{size}}}");
    let (old, new) = (record("n.Old", ""), record("n.New", ""));
    let aliased = "{'type':'record','name':'n.New','aliases':['Old'],'fields':[]}";
    assert_verdicts(&[
        (&old, &new, NAME, NAME),
        (&old, aliased, "", NAME),
        (&holding(&old), &holding(&new), NAME, NAME),
        (&holding(&old), &holding(aliased), "", NAME),
        (&old, &record("m.Old", ""), "", ""),
        (&format!("[{old}]"), &format!("[{new},{old}]"), "", BRANCH),
        (
            &enumeration("['A']"),
            &enumeration("['B','A']"),
            "",
            SYMBOLS,
        ),
        (
            &enumeration("['A'],'default':'A'"),
            &enumeration("['A','B']"),
            "",
            "",
        ),
        (&fixed(1), &fixed(2), SIZE, SIZE),
    ]);
}

#[test]
fn recursive_types_are_compared() {
    let list = |item| holding(&format!("['null','R']}},{{'name':'b','type':'{item}'"));
    assert_verdicts(&[(&list("int"), &list("long"), "", TYPE)]);
}

#[test]
fn conflict_names_the_path_and_the_remedy() {
    let order = |fields| {
        holding(&format!(
            "{{'type':'array','items':['null',{}]}}",
            record("Line", fields)
        ))
    };
    let found = conflicts(
        &order("{'name':'note','type':['null','string']}"),
        &order(""),
    );
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| it.kind)),
        [BRANCH, NO_DEFAULT]
    );
    let (problem, advice) = found[1].explained("new", "old");
    assert_eq!(
        problem,
        "The field 'a[].note' in the new schema has no default value and is missing in the old schema"
    );
    assert!(advice.contains("\"default\":null"), "{advice}");
}

#[test]
fn shared_types_are_compared_and_reported_once() {
    let of = |item| {
        chained(&doubling(
            1000,
            &format!("{{'name':'x','type':'{item}'}}"),
            "",
        ))
    };
    let (narrow, wide) = (of("int"), of("long"));
    assert_eq!(wide.conflicts(&narrow, Policy::Strict), []);
    let found = narrow.conflicts(&wide, Policy::Strict);
    assert_eq!(found.len(), 1);
    assert!(found[0].problem.contains(".a.a.x'") && found[0].problem.len() < 500);
}

#[test]
fn comparison_stops_at_its_limit() {
    let branches = Vec::from_iter((0..800).map(|space| record(&format!("n{space}.R"), "")));
    let union = format!("[{}]", branches.join(","));
    assert_eq!(conflicts(&union, &union)[0].kind, "SCHEMA_TOO_COMPLEX");
}
