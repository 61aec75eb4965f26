//! Parsing, validation and the printed texts.

use super::*;

#[test]
fn canonical_text_is_that_of_confluent() {
    for (text, canonical) in [
        ("{ 'type' : 'int' }", "'int'"),
        (
            "/* a */ ['null', // b\n {'type':'long','x':'//'}]",
            "['null',{'type':'long','x':'//'}]",
        ),
        (
            "{'z':1.50,'doc':'d','a':1e3,'type':'string'}",
            "{'type':'string','z':1.5,'a':1000.0}",
        ),
        (
            "{'aliases':['a.b.G','c.H','G'],'x':1,'size':4,'doc':'d','name':'a.b.F','namespace':'no','type':'fixed'}",
            "{'type':'fixed','name':'F','namespace':'a.b','doc':'d','size':4,'x':1,'aliases':['G','c.H']}",
        ),
        (
            "{'x':1,'default':'B','symbols':['B','A'],'name':'E','type':'enum'}",
            "{'type':'enum','name':'E','symbols':['B','A'],'default':'B','x':1}",
        ),
        (
            &record(
                "R",
                "{'x':1,'aliases':['c','b'],'order':'IGNORE','default':'2','doc':'d','type':'float','name':'a'},{'name':'z','type':'int','order':'ascending'}",
            ),
            &record(
                "R",
                "{'name':'a','type':'float','doc':'d','default':2.0,'order':'ignore','aliases':['c','b'],'x':1},{'name':'z','type':'int'}",
            ),
        ),
        (
            &record(
                "n.R",
                "{'name':'a','type':['n.R',{'type':'fixed','name':'n.F','size':1},{'type':'fixed','name':'G','namespace':'','size':1}]},{'name':'b','type':{'type':'G'}}",
            ),
            "{'type':'record','name':'R','namespace':'n','fields':[{'name':'a','type':['R',{'type':'fixed','name':'F','size':1},{'type':'fixed','name':'G','namespace':'','size':1}]},{'name':'b','type':'G'}]}",
        ),
        (
            "[{'type':'map','values':'F'},{'type':'fixed','name':'F','size':1},{'type':'array','items':{'type':'fixed','name':'F','size':1}}]",
            "[{'type':'map','values':{'type':'fixed','name':'F','size':1}},'F',{'type':'array','items':'F'}]",
        ),
    ] {
        assert_eq!(schema(text).canonical(), json(canonical));
    }
}

#[test]
fn normalizing_sorts_properties_and_aliases() {
    for (text, normalized) in [
        (
            "{'type':'bytes','z':{'b':1,'a':2},'scale':2,'a':0,'precision':4,'logicalType':'decimal'}".into(),
            "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'a':0,'z':{'a':2,'b':1}}".into(),
        ),
        (
            "{'type':'int','logicalType':'unknown','a':0}".into(),
            "{'type':'int','a':0,'logicalType':'unknown'}".into(),
        ),
        (
            holding("'double','aliases':['c','b'],'default':1"),
            holding("'double','default':1.0,'aliases':['b','c']"),
        ),
        (holding("['null','string'],'default':'x'"), holding("['null','string'],'default':'x'")),
    ] {
        assert_eq!(schema(&text).normalized(), json(&normalized));
    }
}

#[test]
fn references_are_printed_by_name_unless_resolved() {
    let inner = "{'type':'enum','name':'E','namespace':'n','symbols':['A']}";
    let middle = holding("'n.E'");
    let union = parse_with("['R', 'n.E']", &[inner, &middle]).unwrap();
    assert_eq!(union.canonical(), json("['R','n.E']"));
    assert_eq!(union.normalized(), union.canonical());
    let resolved = json(&format!("[{},'n.E']", holding(inner)));
    assert_eq!(union.formatted("resolved"), Some(resolved));
    assert_eq!(union.formatted("serialized"), None);
    assert!(union.record_names().is_empty());
    assert_eq!(schema(&record("a.B", "")).record_names(), ["a.B"]);
    assert_fails(
        parse_with("'int'", &["'X'"]),
        "in the reference other: Undefined schema: X",
    );
}

#[test]
fn longest_chain_of_references_is_resolved() {
    let resolved = chained(&doubling(1000, "", ""))
        .formatted("resolved")
        .unwrap();
    assert_eq!(resolved.matches("record").count(), 1001);
}

#[test]
fn invalid_schemas_are_rejected_with_the_reason() {
    let enumeration = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    for (text, reason) in [
        ("{\n'type' 'int'}", "line 2 column 8"),
        ("'int' x", "not valid JSON"),
        ("5", "5 is not a type"),
        ("{'type':{'type':'int'}}", "'type' must be a string"),
        ("{'type':'array'}", "'items' is missing"),
        ("{'type':'record','name':'R'}", "'fields' is missing"),
        ("{'type':'fixed','name':'F','size':-1}", "the size -1"),
        ("['int',['long']]", "Nested union"),
        (
            &holding("['int',{'type':'int','logicalType':'date'}]"),
            "field R.a: Duplicate in union: int",
        ),
        (&holding("'str'"), "Undefined schema: str"),
        (&holding("'int','order':'up'"), "the order 'up'"),
        (&holding("'int','aliases':'b'"), "'aliases' must be a list"),
        (&holding(&record("R", "")), "redefine: R"),
        (
            &holding("'int'},{'name':'a','type':'int'"),
            "Duplicate field a",
        ),
        (&record("int", ""), "int is a primitive type"),
        (&record(&"n".repeat(1001), ""), "longer than 1000 bytes"),
        (&enumeration("['A','A']"), "Duplicate enum symbol: A"),
        (
            &enumeration("['A'],'default':'B'"),
            "default B is not one of its symbols",
        ),
    ] {
        assert_fails(parse_with(text, &[]), reason);
    }
}

#[test]
fn schema_is_rejected_if_its_canonical_text_could_not_be_parsed() {
    let mut records = doubling(50, "", "");
    records.reverse();
    assert_fails(
        parse_with(&format!("[{}]", records.join(",")), &[]),
        "100 levels of nesting",
    );
}

#[test]
fn only_new_schemas_need_valid_defaults_and_ascii_names() {
    for (text, reason) in [
        (
            holding("'string','default':null"),
            "use a union with 'null'",
        ),
        (
            holding("'int','default':2147483648"),
            "Invalid default for field a of R",
        ),
        (
            holding("['null','int'],'default':'null'"),
            "fits no branch of [null, int]",
        ),
        (
            holding("{'type':'array','items':'int'},'default':[1.5]"),
            "not a value of array",
        ),
        (holding("'R','default':{}"), "not a value of record R"),
        (record("my-space.R", ""), "the name 'my-space'"),
        (record("Größe", ""), "use A-Z"),
        (record("my-record", ""), "the name 'my-record'"),
        (
            record("R", "{'name':'first name','type':'int'}"),
            "the name 'first name'",
        ),
        (record("R", "{'name':'','type':'int'}"), "the name ''"),
        (
            "{'type':'enum','name':'E','symbols':['1']}".into(),
            "the name '1'",
        ),
    ] {
        assert_fails(schema(&text).validate(), reason);
    }
    for valid in [
        "['null','int'],'default':1",
        "'double','default':'NaN'",
        "['null','R'],'default':{'a':null}",
    ] {
        assert_eq!(schema(&holding(valid)).validate(), Ok(()));
    }
}

#[test]
fn defaults_that_multiply_are_rejected() {
    let schema = chained(&doubling(60, "", ",'default':{}"));
    assert_fails(schema.validate(), "expands to too many values");
    assert_fails(
        encode(&schema, "{}", Spelling::Plain),
        "too large or too ambiguous",
    );
    assert_eq!(schema.example(), "{}");
}
