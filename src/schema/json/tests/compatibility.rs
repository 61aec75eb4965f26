//! The verdicts for changes of a schema.

use super::{kinds, rows, schema};
use crate::description::Policy;

/// Old schema | new schema | conflicts if the new one reads | conflicts if the old one reads.
const STRICT: &str = "
{'type':'integer'} | {'type':'number'} | - | TYPE_NARROWED
{'type':'string'} | {'type':'boolean'} | TYPE_CHANGED | TYPE_CHANGED
{'type':'string'} | {'type':['string','null']} | - | TYPE_CHANGED
{'type':'string'} | {} | - | TYPE_CHANGED
false | {'type':'string'} | - | TYPE_CHANGED
{'type':'string','connect.type':'bytes'} | {'type':'number','connect.type':'bytes'} | - | -
{'type':'string','title':'a','format':'date'} | {'type':'string','title':'b','default':''} | - | -
{'type':'integer'} | {'type':'integer','format':'int32'} | - | -
{'type':'string'} | {'$ref':'#/definitions/s','definitions':{'s':{'type':'string'}}} | - | -
{'type':'string'} | {'type':'string','maxLength':3} | MAX_LENGTH_ADDED | -
{'minLength':1} | {'minLength':2} | MIN_LENGTH_INCREASED | -
{'type':'string'} | {'type':'string','pattern':'a'} | PATTERN_ADDED | -
{'pattern':'a'} | {'pattern':'b'} | PATTERN_CHANGED | PATTERN_CHANGED
{'maximum':9007199254740993} | {'maximum':9007199254740992} | MAXIMUM_DECREASED | -
{'minimum':-1.5} | {'minimum':-15e-1} | - | -
{'exclusiveMinimum':-2} | {'exclusiveMinimum':-1} | EXCLUSIVE_MINIMUM_INCREASED | -
{'exclusiveMaximum':2} | {'maximum':2} | MAXIMUM_ADDED | EXCLUSIVE_MAXIMUM_ADDED
{'multipleOf':0.1} | {'multipleOf':0.3} | MULTIPLE_OF_EXPANDED | -
{'multipleOf':2} | {'multipleOf':3} | MULTIPLE_OF_CHANGED | MULTIPLE_OF_CHANGED
{'enum':[1,'a']} | {'enum':['b','a',1.0]} | - | ENUM_ARRAY_NARROWED
{'const':1} | {'const':2} | ENUM_ARRAY_CHANGED | ENUM_ARRAY_CHANGED
{'type':'string','enum':['a']} | {'type':'string'} | - | TYPE_CHANGED
{'not':{'type':'number'}} | {'not':{'type':'integer'}} | - | NOT_TYPE_EXTENDED
{'type':'object'} | {'properties':{'a':{'type':'null'}}} | OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL | -
{'type':'object'} | {'properties':{'a':{'type':'null','default':null}},'required':['a']} | REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL | -
{'type':'object'} | {'properties':{'a':true,'b':{}}} | - | -
{'additionalProperties':false} | {'additionalProperties':false,'properties':{'a':{}}} | - | PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL
{'additionalProperties':false} | {'additionalProperties':false,'properties':{'a':false}} | - | -
{'additionalProperties':false} | {'properties':{'a':{}},'required':['a']} | REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL | PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL ADDITIONAL_PROPERTIES_REMOVED
{'properties':{'a':{}}} | {'properties':{'a':{}},'required':['a']} | REQUIRED_ATTRIBUTE_ADDED | -
{'properties':{'a':{}}} | {'properties':{'a':{'default':1}},'required':['a']} | - | -
{'additionalProperties':{'type':'null'}} | {'properties':{'a':{'type':'null'}}} | - | ADDITIONAL_PROPERTIES_NARROWED
{'patternProperties':{'^n':{'type':'number'}}} | {'properties':{'n1':{'type':'integer'}}} | TYPE_NARROWED PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL | -
{V2020,'unevaluatedProperties':false} | {V2020,'properties':{'a':{'type':'null'}}} | - | PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL UNEVALUATED_PROPERTIES_REMOVED
{'dependencies':{'a':['b']}} | {V2019,'dependentRequired':{'a':['b','c']}} | DEPENDENCY_ARRAY_EXTENDED | -
{'type':'object'} | {'dependencies':{'a':{'minProperties':2}}} | DEPENDENCY_SCHEMA_ADDED | -
{'type':'array'} | {'items':{'type':'null'},'uniqueItems':true} | SCHEMA_ADDED UNIQUE_ITEMS_ADDED | -
{'items':[{}]} | {'items':[{},{'type':'null'}]} | ITEM_ADDED_TO_OPEN_CONTENT_MODEL | -
{'items':[{}],'additionalItems':false} | {V2020,'prefixItems':[{},{}],'items':false} | - | ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL
{V2020,'contains':{}} | {V2020,'contains':{},'minContains':2} | MIN_CONTAINS_INCREASED | -
{'oneOf':[{'const':1},{'const':2}]} | {'oneOf':[{'const':3},{'const':2},{'const':1}]} | - | SUM_TYPE_NARROWED
{'oneOf':[{'const':1},{'const':2}]} | {'anyOf':[{'const':1},{'const':2},{'const':2}]} | - | COMBINED_TYPE_CHANGED
{'allOf':[{'minimum':1},{'maximum':2}]} | {'allOf':[{'maximum':2}]} | - | PRODUCT_TYPE_EXTENDED
{'anyOf':[{'maximum':1},{'maximum':5}]} | {'anyOf':[{'maximum':5},{'maximum':2}]} | - | COMBINED_TYPE_SUBSCHEMAS_CHANGED MAXIMUM_DECREASED
{'properties':{'a':{'$ref':'#'},'n':{'type':'integer'}}} | {'properties':{'a':{'$ref':'#'},'n':{'type':'number'}}} | - | TYPE_NARROWED
{'$ref':'a.json'} | {'type':'string'} | UNRESOLVED_REFERENCE | UNRESOLVED_REFERENCE
";

const LENIENT: &str = "
{'type':'object'} | {'properties':{'a':{'type':'null'}}} | - | -
{'type':'object'} | {'properties':{'a':{'type':'null'}},'required':['a']} | REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL | -
{'type':'object'} | {'properties':{'a':{'type':'null','default':null}},'required':['a']} | - | -
{'properties':{'a':{}}} | {'additionalProperties':false} | - | -
{'properties':{'a':{'type':'null'}}} | {'properties':{'a':{'type':'string'}}} | TYPE_CHANGED | TYPE_CHANGED
{'items':[{}]} | {'items':[{}],'additionalItems':false} | ADDITIONAL_ITEMS_REMOVED | -
";

#[test]
fn changes_have_the_documented_verdicts() {
    for (table, policy) in [(STRICT, Policy::Strict), (LENIENT, Policy::Lenient)] {
        for row @ [old, new, backward, forward] in rows(table) {
            let (old, new) = (schema(old), schema(new));
            let found = [kinds(&new, &old, policy), kinds(&old, &new, policy)];
            let expected = [backward, forward].map(|it| it.trim_matches('-'));
            assert_eq!(found, expected, "{row:?}");
        }
    }
}

#[test]
fn conflict_inside_a_union_has_its_path_and_advice() {
    let nullable = |properties| {
        let object = format!("{{'type':'object','properties':{{{properties}}}}}");
        schema(&format!(
            "{{'items':{{'oneOf':[{{'type':'null'}},{object}]}}}}"
        ))
    };
    let new = nullable("'a/{reader}':{'type':'string'}");
    let conflicts = new.conflicts(&nullable(""), Policy::Strict);
    let (problem, advice) = conflicts.last().unwrap().explained("new", "old");
    let start = "At path '#/items/oneOf/1/properties/a~1%7Breader}', the new schema has";
    assert!(problem.starts_with(start), "{problem}");
    assert!(advice.contains("LENIENT") && advice.contains("\"additionalProperties\": false"));
}

#[test]
fn conflict_is_found_in_a_definition_that_was_assumed_compatible() {
    // The first branch of anyOf fails only after `b` was compared under the assumption that it holds.
    let version = |id| {
        schema(&format!(
            "{{'properties':{{
                'x':{{'anyOf':[{{'$ref':'#/definitions/a'}}{}]}},
                'y':{{'$ref':'#/definitions/b'}}}},
              'definitions':{{
                'a':{{'properties':{{'b':{{'$ref':'#/definitions/b'}},'id':{{'type':'{id}'}}}}}},
                'b':{{'properties':{{'a':{{'$ref':'#/definitions/a'}}}}}}}}}}",
            if id == "null" { ",{}" } else { "" }
        ))
    };
    let conflicts = version("null").conflicts(&version("string"), Policy::Strict);
    assert_eq!(conflicts.len(), 1);
    assert!(
        conflicts[0]
            .problem
            .contains("'#/properties/y/properties/a/properties/id'")
    );
}
