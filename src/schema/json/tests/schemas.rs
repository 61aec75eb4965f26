//! The text of a schema, its validity and its references.

use super::{Schema, encoded, json, kinds, rows, schema};
use crate::description::{Import, Policy};

fn with_imports(text: &str, imports: &[(&str, &str)]) -> Schema {
    let texts: Vec<_> = imports
        .iter()
        .map(|(name, text)| (*name, json(text)))
        .collect();
    let imports: Vec<_> = texts
        .iter()
        .map(|(name, text)| Import { name, text })
        .collect();
    Schema::parse(&json(text), &imports).unwrap()
}

#[test]
fn canonical_text_keeps_the_order_and_normalized_text_sorts_it() {
    let schema = schema("{ 'title': 'T',\n 'enum': [2, {'b': 1.50, 'a': 1}] }");
    assert_eq!(
        schema.canonical(),
        json("{'title':'T','enum':[2,{'b':1.50,'a':1}]}")
    );
    assert_eq!(
        schema.normalized(),
        json("{'enum':[2,{'a':1,'b':1.50}],'title':'T'}")
    );
    assert_eq!(schema.record_names(), ["T"]);
}

#[test]
fn text_that_is_no_schema_is_rejected() {
    for text in ["", "{", "[]", "5", "\"string\"", "{} {}"] {
        assert!(Schema::parse(text, &[]).is_err(), "{text}");
    }
}

#[test]
fn malformed_keyword_is_readable_but_not_valid() {
    let table = "
        {'type':'text'} | '#/type' must be null, boolean
        {'properties':{'a':{'required':true}}} | '#/properties/a/required' must be an array
        {'properties':{'a':'string'}} | '#/properties/a' must be a schema
        {'maxLength':1.5} | '#/maxLength' must be an integer
        {'exclusiveMinimum':true} | must be a number
        {V4,'exclusiveMinimum':1} | must be true or false
        {'multipleOf':0} | other than 0
        {'oneOf':{}} | must be an array
        {'title':1} | must be a string
        {'pattern':'('} | the pattern '('
        {V2020,'$defs':{'unused':{'type':1}}} | '#/$defs/unused/type'
        {'$ref':'#/definitions/a'} | not in the schema
        {'$ref':'address.json'} | add a reference
        {'$ref':'https://example.com/address.json'} | add a reference";
    for [text, expected] in rows(table) {
        let error = schema(text).validate().unwrap_err().0;
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn unusual_schemas_are_valid() {
    for text in [
        "true",
        "{'$ref':'https://json-schema.org/draft/2020-12/meta/core#/$defs/anchorString'}",
        "{'$schema':'https://example.com/dialect','x-owner':{'type':5},'format':'own'}",
        "{'required':['a','a'],'enum':[],'default':5,'type':'string'}",
        "{'definitions':{'unused':{'type':1}}}",
        r"{'pattern':'^(?!x)\\p{L}{1,30}$','patternProperties':{'^.{1,255}$':{}}}",
    ] {
        assert_eq!(schema(text).validate(), Ok(()), "{text}");
    }
}

#[test]
fn references_reach_definitions_anchors_and_imports() {
    let imports = [
        ("n.json", "{'type':'integer'}"),
        (
            "lib/all types.json",
            "{'definitions':{'n':{'$ref':'#/definitions/i'},'i':{'$id':'#i','type':'integer'}}}",
        ),
        (
            "outer.json",
            "{'$id':'https://example.org/o.json','allOf':[{'$ref':'n.json'}]}",
        ),
        ("https://example.com/a/i.json", "{'type':'integer'}"),
    ];
    for text in [
        "{'$ref':'#/definitions/a~1b%20c','definitions':{'a/b c':{'type':'integer'}}}",
        "{'$ref':'#/$defs/n','definitions':{'n':{'type':'integer'}}}",
        "{V2020,'$ref':'#n','$defs':{'x':{'$anchor':'n','type':'integer'}}}",
        "{V4,'$ref':'urn:n','definitions':{'x':{'id':'urn:n','type':'integer'}}}",
        "{'$ref':'./n.json#'}",
        "{'$ref':'lib/all types.json#/definitions/n'}",
        "{'$ref':'lib/all types.json#i'}",
        "{'$ref':'outer.json'}",
        "{'$id':'https://example.com/b/root.json','$ref':'https://example.com/b/n.json'}",
        "{'$id':'https://example.com/b/root.json','$ref':'../a/i.json'}",
    ] {
        let found = with_imports(text, &imports);
        assert_eq!(found.validate(), Ok(()), "{text}");
        assert!(
            encoded(&found, "1").is_ok() && encoded(&found, "1.5").is_err(),
            "{text}"
        );
    }
}

#[test]
fn change_in_an_import_is_a_conflict() {
    let version = |import| with_imports("{'items':{'$ref':'a'}}", &[("a", import)]);
    let (old, new) = (version("{'type':'string'}"), version("{'type':'null'}"));
    assert_eq!(kinds(&new, &old, Policy::Strict), "TYPE_CHANGED");
}

#[test]
fn schema_with_an_unresolved_reference_decodes_but_does_not_encode() {
    let schema = schema("{'not':{'$ref':'a.json'}}");
    assert!(
        encoded(&schema, "1")
            .unwrap_err()
            .contains("add a reference")
    );
    assert_eq!(schema.decode(b"1", &mut Vec::new()), Ok(()));
}
