//! Builds the [`Model`] of a schema. A queue replaces recursion, so chains of references need no stack.
//!
//! A malformed keyword is ignored and reported as a flaw, because stored schemas must stay readable.

use std::collections::{BTreeSet, HashMap};

use super::decimal::Decimal;
use super::formats::FORMATS;
use super::model::{Array, Combination, Id, LIMITS, Model, Node, Object, Rule, Type};
use super::references::{Draft, Index, Place, is_meta_schema};
use super::text;
use crate::fault::excerpt;
use crate::limits::SCHEMA_STEPS;
use crate::value::Value;
use crate::work::{Exhausted, Work};

/// The target of a reference to a meta-schema, which describes any schema.
static ANY_SCHEMA: Value = Value::Bool(true);
/// The steps for one subschema. They limit a model to 250,000 nodes.
const NODE_STEPS: usize = 32;

/// Returns the model and its first flaw.
pub fn load(root: &Value, imports: &[(&str, Value)]) -> Result<(Model, Option<String>), Exhausted> {
    let mut work = Work::new(SCHEMA_STEPS);
    let (index, place) = Index::new(root, imports, &mut work)?;
    let mut loader = Loader {
        index,
        work,
        places: vec![place.clone()],
        targets: HashMap::from([(std::ptr::from_ref(root), 0)]),
        patterns: HashMap::new(),
        model: Model::default(),
        current: place,
        flaw: None,
    };
    while let Some(place) = loader.places.get(loader.model.nodes.len()) {
        loader.current = place.clone();
        let node = loader.node()?;
        loader.model.nodes.push(node);
    }
    loader.model.nodes.shrink_to_fit();
    let flaw = loader.flaw.map(|(value, problem)| {
        let mut documents = imports
            .iter()
            .map(|(name, it)| (*name, it))
            .chain([("", root)]);
        let place = documents.find_map(|(name, it)| Some((name, text::pointer(it, value)?)));
        let (name, pointer) = place.expect("every value is part of a document");
        format!("'{name}#{pointer}' {problem}")
    });
    Ok((loader.model, flaw))
}

struct Loader<'a> {
    index: Index<'a>,
    work: Work,
    /// The place of each node. Those after the last loaded node are the queue.
    places: Vec<Place<'a>>,
    targets: HashMap<*const Value, Id>,
    patterns: HashMap<&'a str, usize>,
    model: Model,
    current: Place<'a>,
    flaw: Option<(&'a Value, String)>,
}

impl<'a> Loader<'a> {
    fn node(&mut self) -> Result<Node, Exhausted> {
        let value = self.current.value;
        self.work.spend(NODE_STEPS)?;
        self.spend_on_keywords()?;
        let mut rules = Vec::new();
        match value {
            Value::Bool(true) => {}
            Value::Bool(false) => rules.push(Rule::Never),
            Value::Object(_) => self.rules(&mut rules)?,
            _ => self.reject(value, "must be a schema: an object, true or false"),
        }
        let first = |keyword| value.get(keyword)?.as_array()?.first();
        let default = value.get("default");
        let sample = value
            .get("const")
            .or(default)
            .or(first("examples"))
            .or(first("enum"));
        Ok(Node {
            rules: rules.into(),
            sample: sample.map(|it| text::key(it).into()),
            has_default: default.is_some(),
            is_literal: matches!(value, Value::Bool(_)),
            is_bytes: value.get("connect.type").and_then(Value::as_str) == Some("bytes"),
        })
    }

    /// A subschema is loaded again for each enclosing target of a reference, so its size counts.
    fn spend_on_keywords(&mut self) -> Result<(), Exhausted> {
        for (keyword, member) in self.current.value.as_object().unwrap_or_default() {
            let steps = match keyword.as_str() {
                "const" | "default" | "enum" | "examples" | "required" | "dependencies"
                | "dependentRequired" => text::key(member).len() / 4,
                _ => member.as_array().map_or(0, <[_]>::len),
            };
            self.work.spend(1 + steps)?;
            if let Value::String(text) | Value::Number(text) = member {
                self.work.spend_on(text)?;
            }
            for (name, _) in member.as_object().unwrap_or_default() {
                self.work.spend_on(name)?;
            }
        }
        Ok(())
    }

    /// Cheap rules come first, so that a wrong branch of a union fails early.
    fn rules(&mut self, rules: &mut Vec<Rule>) -> Result<(), Exhausted> {
        for keyword in ["title", "description"] {
            self.text(keyword);
        }
        let reference = self.reference("$ref")?;
        if reference.is_some() && !self.since(Draft::V2019) {
            // The older drafts ignore the keywords next to a reference.
            rules.extend(reference);
            return Ok(());
        }
        rules.extend(self.types());
        let values = self.list("enum");
        rules.extend(values.map(|it| Rule::Enum(it.iter().map(text::key).collect())));
        let constant = self.get("const").filter(|_| self.since(Draft::V6));
        rules.extend(constant.map(|it| Rule::Const(text::key(it))));
        self.limits(rules);
        self.scalars(rules);
        rules.extend(self.object());
        rules.extend(self.array());
        rules.extend(reference);
        if self.since(Draft::V2019) {
            rules.extend(self.reference("$recursiveRef")?);
            rules.extend(self.reference("$dynamicRef")?);
            for (_, definition) in self.members("$defs") {
                self.target(self.index.place(definition, &self.current.resource));
            }
        }
        for combination in [Combination::All, Combination::Any, Combination::One] {
            rules.extend(self.combined(combination)?);
        }
        rules.extend(self.schema("not").map(Rule::Not));
        if let Some(condition) = self.schema_since(Draft::V7, "if") {
            let branches = [self.schema("then"), self.schema("else")];
            rules.push(Rule::Conditional(condition, branches));
        }
        Ok(())
    }

    fn reference(&mut self, keyword: &str) -> Result<Option<Rule>, Exhausted> {
        let (Some(value), Some(uri)) = (self.get(keyword), self.text(keyword)) else {
            return Ok(None);
        };
        let from = &self.current.resource;
        let found = self.index.resolve(uri, from, &mut self.work)?;
        let any = || is_meta_schema(uri).then(|| self.index.place(&ANY_SCHEMA, from));
        let Some(mut place) = found.or_else(any) else {
            let advice = if uri.starts_with('#') {
                "which is not in the schema; correct the path, or add a reference to the schema that defines it"
            } else {
                "which is neither in the schema nor in its references; register that schema and add a reference with this name (nothing is read from files or the network)"
            };
            self.reject(value, &format!("refers to '{}', {advice}", excerpt(uri)));
            return Ok(Some(Rule::Unresolved(uri.into())));
        };
        if keyword != "$ref" {
            // The outermost dynamic anchor wins. Only the root and the target are considered.
            let fragment = &uri[uri.find('#').unwrap_or(uri.len())..];
            let root = &self.places[0].resource;
            if let Some(outermost) = self.index.resolve(fragment, root, &mut self.work)?
                && self.is_dynamic_anchor(place.value, fragment)?
                && self.is_dynamic_anchor(outermost.value, fragment)?
            {
                place = outermost;
            }
        }
        Ok(Some(Rule::Reference(self.target(place))))
    }

    fn is_dynamic_anchor(&mut self, value: &Value, fragment: &str) -> Result<bool, Exhausted> {
        self.work.spend(value.as_object().map_or(0, <[_]>::len))?;
        Ok(match fragment.trim_start_matches('#') {
            "" => value.get("$recursiveAnchor") == Some(&Value::Bool(true)),
            name => value.get("$dynamicAnchor").and_then(Value::as_str) == Some(name),
        })
    }

    fn types(&mut self) -> Option<Rule> {
        let value = self.get("type")?;
        let mut types = Vec::new();
        for name in value.as_array().unwrap_or(std::slice::from_ref(value)) {
            let Some(named) = name.as_str().and_then(Type::from_name) else {
                self.reject(
                    name,
                    "must be null, boolean, integer, number, string, array or object, in quotes",
                );
                return None;
            };
            if !types.contains(&named) {
                types.push(named);
            }
        }
        Some(Rule::Types(types))
    }

    fn limits(&mut self, rules: &mut Vec<Rule>) {
        for limit in &LIMITS {
            let mut keyword = limit.keyword;
            if limit.is_of_contains() && !self.since(Draft::V2019) {
                continue;
            }
            if limit.is_exclusive() && !self.since(Draft::V6) {
                if self.flag(keyword) {
                    keyword = if limit.is_upper { "maximum" } else { "minimum" };
                    rules.extend(self.number(keyword).map(Rule::Excluded));
                }
                continue;
            }
            let bound = match limit.of {
                Type::Number => self.number(keyword),
                _ => self.read(keyword, "must be an integer", |it| {
                    decimal(it).filter(Decimal::is_integer)
                }),
            };
            let has_contains = self.get("contains").is_some();
            let implied = (keyword == "minContains" && has_contains).then(|| Decimal::parse("1"));
            rules.extend(bound.or(implied).map(|it| Rule::Limit(limit, it)));
        }
    }

    fn scalars(&mut self, rules: &mut Vec<Rule>) {
        let problem = "must be a number other than 0, with at most 37 significant digits";
        let divisor = self.read("multipleOf", problem, |it| {
            decimal(it).filter(Decimal::is_divisor)
        });
        rules.extend(divisor.map(Rule::MultipleOf));
        let pattern = self.text("pattern");
        rules.extend(pattern.map(|it| Rule::Pattern(self.pattern(it))));
        // In the newer drafts, a format is only an annotation.
        if let Some(name) = self.text("format").filter(|_| !self.since(Draft::V2019)) {
            rules.extend(FORMATS.iter().find(|it| it.name == name).map(Rule::Format));
        }
    }

    fn object(&mut self) -> Option<Rule> {
        let mut object = Object::default();
        let mut keywords = vec!["properties", "patternProperties", "required"];
        for (name, schema) in self.members("properties") {
            object.properties.insert(name.clone(), self.child(schema));
        }
        for (source, schema) in self.members("patternProperties") {
            object
                .patterns
                .push((self.pattern(source), self.child(schema)));
        }
        object.additional = self.schema("additionalProperties");
        object.unevaluated = self.schema_since(Draft::V2019, "unevaluatedProperties");
        object.names = self.schema_since(Draft::V6, "propertyNames");
        if let Some(required) = self.get("required") {
            object.required = self.names(required);
        }
        let dependencies: &[&str] = match self.since(Draft::V2019) {
            true => &["dependentRequired", "dependentSchemas"],
            false => &["dependencies"],
        };
        for keyword in dependencies {
            keywords.push(keyword);
            for (name, value) in self.members(keyword) {
                if value.as_array().is_some() {
                    object
                        .dependent_names
                        .insert(name.clone(), self.names(value));
                } else {
                    object
                        .dependent_schemas
                        .insert(name.clone(), self.child(value));
                }
            }
        }
        let has_schema = object
            .additional
            .or(object.unevaluated)
            .or(object.names)
            .is_some();
        let is_used = has_schema || keywords.iter().any(|it| self.get(it).is_some());
        is_used.then(|| Rule::Object(Box::new(object)))
    }

    fn array(&mut self) -> Option<Rule> {
        let mut array = Array {
            unevaluated: self.schema_since(Draft::V2019, "unevaluatedItems"),
            contains: self.schema_since(Draft::V6, "contains"),
            contains_evaluates: self.since(Draft::V2020),
            unique: self.flag("uniqueItems"),
            ..Array::default()
        };
        let items = self.get("items");
        let mut first = items.and_then(Value::as_array);
        if first.is_some() || !self.since(Draft::V2019) {
            array.additional = self.schema("additionalItems");
        } else if self.get("prefixItems").is_some() || matches!(items, Some(Value::Bool(_))) {
            first = self.list("prefixItems").or(Some(&[]));
            array.additional = self.schema("items");
        }
        match first {
            Some(first) => array.first = Some(first.iter().map(|it| self.child(it)).collect()),
            None => array.every = self.schema("items"),
        }
        let schema = array
            .every
            .or(array.additional)
            .or(array.unevaluated)
            .or(array.contains);
        let is_used = schema.is_some() || first.is_some() || array.unique;
        is_used.then(|| Rule::Array(Box::new(array)))
    }

    fn combined(&mut self, combination: Combination) -> Result<Option<Rule>, Exhausted> {
        let Some(branches) = self.list(combination.keyword()) else {
            return Ok(None);
        };
        let mut distinct = HashMap::new();
        let mut ids = Vec::new();
        for branch in branches {
            let key = text::key(branch);
            self.work.spend_on(&key)?;
            ids.push(*distinct.entry(key).or_insert_with(|| self.child(branch)));
        }
        Ok(Some(Rule::Combined(combination, ids)))
    }

    fn pattern(&mut self, source: &'a str) -> usize {
        let sources = &mut self.model.patterns.sources;
        *self.patterns.entry(source).or_insert_with(|| {
            sources.push(source.into());
            sources.len() - 1
        })
    }

    fn child(&mut self, value: &'a Value) -> Id {
        self.places
            .push(self.index.place(value, &self.current.resource));
        self.places.len() - 1
    }

    fn target(&mut self, place: Place<'a>) -> Id {
        *self.targets.entry(place.value).or_insert_with(|| {
            self.places.push(place);
            self.places.len() - 1
        })
    }

    fn since(&self, draft: Draft) -> bool {
        self.current.resource.draft >= draft
    }

    fn get(&self, keyword: &str) -> Option<&'a Value> {
        self.current.value.get(keyword)
    }

    fn schema(&mut self, keyword: &str) -> Option<Id> {
        self.get(keyword).map(|value| self.child(value))
    }

    fn schema_since(&mut self, draft: Draft, keyword: &str) -> Option<Id> {
        self.since(draft).then(|| self.schema(keyword))?
    }

    fn read<T>(
        &mut self,
        keyword: &str,
        problem: &str,
        convert: fn(&'a Value) -> Option<T>,
    ) -> Option<T> {
        let value = self.get(keyword)?;
        let converted = convert(value);
        if converted.is_none() {
            self.reject(value, problem);
        }
        converted
    }

    fn text(&mut self, keyword: &str) -> Option<&'a str> {
        self.read(keyword, "must be a string", Value::as_str)
    }

    fn number(&mut self, keyword: &str) -> Option<Decimal> {
        self.read(keyword, "must be a number", decimal)
    }

    fn flag(&mut self, keyword: &str) -> bool {
        let boolean = |it| matches!(it, &Value::Bool(_)).then_some(it);
        self.read(keyword, "must be true or false", boolean) == Some(&Value::Bool(true))
    }

    fn list(&mut self, keyword: &str) -> Option<&'a [Value]> {
        self.read(keyword, "must be an array", Value::as_array)
    }

    fn members(&mut self, keyword: &str) -> &'a [(String, Value)] {
        self.read(keyword, "must be an object", Value::as_object)
            .unwrap_or_default()
    }

    fn names(&mut self, value: &'a Value) -> BTreeSet<String> {
        let name = |it: &Value| it.as_str().map(String::from);
        let names = value
            .as_array()
            .and_then(|it| it.iter().map(name).collect());
        if names.is_none() {
            self.reject(value, "must be an array of property names");
        }
        names.unwrap_or_default()
    }

    fn reject(&mut self, value: &'a Value, problem: &str) {
        self.flaw.get_or_insert_with(|| (value, problem.into()));
    }
}

fn decimal(value: &Value) -> Option<Decimal> {
    match value {
        Value::Number(text) => Some(Decimal::parse(text)),
        _ => None,
    }
}
