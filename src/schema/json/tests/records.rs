//! Encoding, decoding and examples.

use super::{encoded, json, rows, schema};

/// Schema | a record that fits | a record that does not | part of the error.
const RECORDS: &str = "
{'type':'integer'} | 1.0 | 1.5 | the record must be of type integer, not number
{'items':{'properties':{'a':{'type':'null'}}}} | [{}] | [{},{'a':1}] | the value at '/1/a' must be
{'required':['a','b']} | {'b':1,'a':1} | {'a':1} | lacks the required property 'b'
{'additionalProperties':false,'patternProperties':{'^x':{}}} | {'x1':1} | {'y':1} | '/y' is not allowed
{'propertyNames':{'maxLength':1}} | {'é':1} | {'ab':1} | the property 'ab'
{'dependencies':{'a':['b']}} | {'b':1} | {'a':1} | property 'b'
{'enum':[{'a':1,'b':2}]} | {'b':2.0,'a':1} | {'a':1} | must be one of
{'maximum':9007199254740992} | 9007199254740992 | 9007199254740993 | violates maximum
{V4,'minimum':1,'exclusiveMinimum':true} | 2 | 1 | exclusive limit 1
{'multipleOf':0.01} | 19.99 | 19.999 | multiple of 0.01
{'pattern':'^(?!a)[a-z]+$'} | 'ba' | 'ab' | must match the pattern
{'format':'date'} | '2024-02-29' | '2023-02-29' | format date
{V2020,'format':'date','type':'string'} | 'soon' | 1 | type string
{'uniqueItems':true} | [1,'1'] | [1,2,1.0] | '/2' repeats
{'items':[{}],'additionalItems':false} | [1] | [1,2] | '/1' is not allowed
{V2020,'contains':{'const':1},'maxContains':1} | [1,2] | [1,1] | maxContains 1
{'oneOf':[{'type':'null'},{'type':'object','required':['a']}]} | null | {} | property 'a'
{'oneOf':[{'type':'number'},{'type':'integer'}]} | 1.5 | 1 | more than one branch
{'if':{'type':'string'},'then':{'minLength':1},'else':{'const':0}} | 0 | '' | minLength 1
{V2019,'anyOf':[{'properties':{'a':{'const':1}}},{}],'unevaluatedProperties':false} | {'a':1} | {'a':2} | '/a' is not
{V2020,'$ref':'#/$defs/l','$dynamicAnchor':'n','maxItems':1,'$defs':{'l':{'$id':'l','$dynamicAnchor':'n','items':{'$dynamicRef':'#n'}}}} | [[1]] | [[1,2]] | '/0' violates
{'required':['a'],'properties':{'a':{'$ref':'http://json-schema.org/draft-07/schema#'}}} | {'a':{'type':'null'}} | {} | property 'a'
{} | 1 | {'a':} | not valid JSON
";

#[test]
fn encode_accepts_fitting_records_and_names_the_place_of_a_misfit() {
    for [text, good, bad, expected] in rows(RECORDS) {
        let schema = schema(text);
        assert_eq!(encoded(&schema, good), Ok(json(good)), "{text}");
        let error = encoded(&schema, bad).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn records_lose_only_their_whitespace() {
    let spaced = "{ 'z' : [1e3, 1.50, -0, 123456789012345678901234567890],\n 'a': ' \\' \\\\' }";
    let compact = json("{'z':[1e3,1.50,-0,123456789012345678901234567890],'a':' \\' \\\\'}");
    assert_eq!(encoded(&schema("{}"), spaced).unwrap(), compact);
    let mut out = Vec::new();
    schema("false")
        .decode(json(spaced).as_bytes(), &mut out)
        .unwrap();
    assert_eq!(out, compact.as_bytes());
}

#[test]
fn encode_writes_only_the_checked_value_of_a_repeated_key() {
    let schema = schema("{'properties':{'a':{'type':'integer'}}}");
    assert_eq!(encoded(&schema, "{'a':'x','a':1}"), Ok(json("{'a':1}")));
}

#[test]
fn decode_rejects_what_is_not_json() {
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    for payload in [
        &b""[..],
        b"{",
        b"1 2",
        b"\"\xff\"",
        b"\"\n\"",
        deep.as_bytes(),
    ] {
        assert!(schema("{}").decode(payload, &mut Vec::new()).is_err());
    }
}

#[test]
fn example_has_every_property_and_fits() {
    let schema = schema(
        "{'type':'object','allOf':[{'properties':{'extra':{'type':'boolean'}}}],'properties':{
            'id':{'type':'integer','exclusiveMinimum':10,'multipleOf':5},
            'share':{'type':'number','exclusiveMinimum':0,'exclusiveMaximum':1},
            'at':{'type':'string','format':'date'},
            'state':{'enum':['open','done']},
            'note':{'oneOf':[{'type':'null'},{'type':'string','minLength':2}]},
            'tags':{'type':'array','items':{'default':'new'}},
            'parent':{'$ref':'#'},
            'children':{'type':'array','items':{'$ref':'#'}}}}",
    );
    let expected = "{'id':15,'share':0.5,'at':'2000-01-01','state':'open','note':'xx','tags':['new'],'children':[],'extra':false}";
    assert_eq!(encoded(&schema, &schema.example()), Ok(json(expected)));
}
