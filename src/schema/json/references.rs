//! Finds the target of a `$ref` in the schema and its imports. URIs are only names here.

use std::collections::HashMap;
use std::rc::Rc;

use crate::value::Value;
use crate::work::{Exhausted, Work};

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    fn declared_in(document: &Value) -> Option<Self> {
        let (_, name) = document
            .get("$schema")?
            .as_str()?
            .split_once("://json-schema.org/")?;
        match name.trim_end_matches('#') {
            "schema" | "draft-04/schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" => Some(Self::V2019),
            "draft/2020-12/schema" => Some(Self::V2020),
            _ => None,
        }
    }
}

/// Whether a URI names a meta-schema of json-schema.org, or a part of one.
pub fn is_meta_schema(uri: &str) -> bool {
    let path = split_fragment(uri).0.split_once("://json-schema.org/");
    matches!(path, Some(("http" | "https", it)) if it == "schema" || it.starts_with("draft"))
}

/// A document, or a subschema with an `$id` of its own.
pub struct Resource<'a> {
    root: &'a Value,
    document: &'a Value,
    uri: String,
    pub draft: Draft,
}

/// A subschema and the resource that contains it.
#[derive(Clone)]
pub struct Place<'a> {
    pub value: &'a Value,
    pub resource: Rc<Resource<'a>>,
}

#[derive(Default)]
pub struct Index<'a> {
    by_root: HashMap<*const Value, Rc<Resource<'a>>>,
    by_uri: HashMap<String, Rc<Resource<'a>>>,
    by_import_name: HashMap<&'a str, Rc<Resource<'a>>>,
    /// By the root of the resource and the name.
    anchors: HashMap<(*const Value, String), &'a Value>,
    /// The members of the objects that pointers have passed through.
    members: HashMap<*const Value, HashMap<&'a str, &'a Value>>,
}

impl<'a> Index<'a> {
    /// Also returns the place of `root`.
    pub fn new(
        root: &'a Value,
        imports: &'a [(&'a str, Value)],
        work: &mut Work,
    ) -> Result<(Self, Place<'a>), Exhausted> {
        let mut index = Self::default();
        let resource = index.add_document(root, String::new(), Draft::V7, work)?;
        for (name, document) in imports {
            let uri = join(&resource.uri, name.trim_end_matches('#'));
            work.spend(uri.len())?;
            let import = index.add_document(document, uri.clone(), resource.draft, work)?;
            index.by_uri.insert(uri, import.clone());
            index.by_import_name.insert(plain_name(name), import);
        }
        Ok((
            index,
            Place {
                value: root,
                resource,
            },
        ))
    }

    fn add_document(
        &mut self,
        root: &'a Value,
        uri: String,
        draft: Draft,
        work: &mut Work,
    ) -> Result<Rc<Resource<'a>>, Exhausted> {
        let draft = Draft::declared_in(root).unwrap_or(draft);
        let resource = Rc::new(Resource {
            root,
            document: root,
            uri,
            draft,
        });
        self.add(root, resource.clone(), work)?;
        Ok(self.place(root, &resource).resource)
    }

    /// Records the ids and anchors in `value`. Unknown keywords may contain subschemas, too.
    fn add(
        &mut self,
        value: &'a Value,
        mut resource: Rc<Resource<'a>>,
        work: &mut Work,
    ) -> Result<(), Exhausted> {
        let text = |keyword| value.get(keyword).and_then(Value::as_str);
        let id = text(if resource.draft == Draft::V4 {
            "id"
        } else {
            "$id"
        });
        let (uri, fragment) = split_fragment(id.unwrap_or_default());
        if !uri.is_empty() {
            work.spend(resource.uri.len() + uri.len())?;
            resource = Rc::new(Resource {
                root: value,
                document: resource.document,
                uri: join(&resource.uri, uri),
                draft: Draft::declared_in(value).unwrap_or(resource.draft),
            });
            self.by_root.insert(value, resource.clone());
            let named = self.by_uri.entry(resource.uri.clone());
            named.or_insert_with(|| resource.clone());
        }
        let anchors = [Some(fragment), text("$anchor"), text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|it| !it.is_empty()) {
            self.anchors.insert((resource.root, anchor.into()), value);
        }
        for item in value.as_array().unwrap_or_default() {
            self.add(item, resource.clone(), work)?;
        }
        for (keyword, member) in value.as_object().unwrap_or_default() {
            match keyword.as_str() {
                "const" | "default" | "enum" | "examples" => {}
                "$defs" | "definitions" | "dependencies" | "dependentSchemas"
                | "patternProperties" | "properties" => {
                    for (_, schema) in member.as_object().unwrap_or_default() {
                        self.add(schema, resource.clone(), work)?;
                    }
                }
                _ => self.add(member, resource.clone(), work)?,
            }
        }
        Ok(())
    }

    /// The place of a value that is directly inside `outer`.
    pub fn place(&self, value: &'a Value, outer: &Rc<Resource<'a>>) -> Place<'a> {
        let own = self.by_root.get(&std::ptr::from_ref(value));
        let resource = own.unwrap_or(outer).clone();
        Place { value, resource }
    }

    pub fn resolve(
        &mut self,
        reference: &str,
        from: &Rc<Resource<'a>>,
        work: &mut Work,
    ) -> Result<Option<Place<'a>>, Exhausted> {
        work.spend_on(&from.uri)?;
        let (uri, fragment) = split_fragment(reference);
        let fragment = percent_decoded(fragment);
        if uri.is_empty() {
            // Generators nest an `$id` and still mean the definitions of the whole document.
            let found = self.find(from.root, from, &fragment);
            return Ok(found.or_else(|| self.find(from.document, from, &fragment)));
        }
        let by_uri = self.by_uri.get(&join(&from.uri, uri));
        let resource = by_uri
            .or_else(|| self.by_import_name.get(plain_name(uri)))
            .cloned();
        Ok(resource.and_then(|it| self.find(it.root, &it, &fragment)))
    }

    fn find(
        &mut self,
        root: &'a Value,
        resource: &Rc<Resource<'a>>,
        fragment: &str,
    ) -> Option<Place<'a>> {
        let mut place = self.place(root, resource);
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let value = self.anchors.get(&(root, fragment.into()))?;
            return Some(self.place(value, &place.resource));
        }
        for segment in fragment.split('/').skip(1) {
            let name = segment.replace("~1", "/").replace("~0", "~");
            let Some(value) = self.member(place.value, &name) else {
                // Confluent's registry finds `definitions` under the newer name, too.
                let older = format!("/definitions/{}", fragment.strip_prefix("/$defs/")?);
                return self.find(root, resource, &older);
            };
            place = self.place(value, &place.resource);
        }
        Some(place)
    }

    fn member(&mut self, value: &'a Value, name: &str) -> Option<&'a Value> {
        if let Value::Array(items) = value {
            return items.get(name.parse::<usize>().ok()?);
        }
        let members = value.as_object()?.iter().map(|(name, it)| (&**name, it));
        let indexed = self.members.entry(value);
        indexed
            .or_insert_with(|| members.collect())
            .get(name)
            .copied()
    }
}

fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

fn plain_name(name: &str) -> &str {
    name.trim_start_matches("./").trim_end_matches('#')
}

/// Resolves `relative` as RFC 3986 does. Unlike there, `base` may be relative, and any text is valid.
fn join(base: &str, relative: &str) -> String {
    let first_delimiter = relative.chars().find(|c| matches!(c, ':' | '/' | '?'));
    if first_delimiter == Some(':') {
        return relative.into();
    }
    let (origin, path) = match base.split_once("://") {
        Some((scheme, _)) if relative.starts_with("//") => return format!("{scheme}:{relative}"),
        Some((_, rest)) => {
            base.split_at(base.len() - rest.find('/').map_or(0, |at| rest.len() - at))
        }
        None => ("", base),
    };
    let mut segments: Vec<&str> = path.split('/').skip_while(|it| it.is_empty()).collect();
    segments.pop();
    if relative.starts_with('/') {
        segments.clear();
    }
    for segment in relative.trim_start_matches('/').split('/') {
        match segment {
            "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    format!("{origin}/{}", segments.join("/"))
}

fn percent_decoded(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut bytes = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let escaped = piece
            .get(..2)
            .and_then(|hex| u8::from_str_radix(hex, 16).ok());
        bytes.push(escaped.unwrap_or(b'%'));
        bytes.extend(piece.bytes().skip(if escaped.is_some() { 2 } else { 0 }));
    }
    String::from_utf8_lossy(&bytes).into()
}
