//! A schema that a client has sent: its canonical form, and the version that has it already.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::find::{self, LATEST};
use super::scene::{Scene, no_reference, too_many_references};
use crate::errors;
use crate::model::content::{Content, Definition, Spellings, Version, digest};
use crate::model::contract::{Metadata, RuleSet, VERSION_PROPERTY};
use crate::model::names;
use crate::model::settings::Config;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_schema::{Format, Schema, limits};
use klamm_web::Error;

#[derive(Clone, Default)]
pub struct Submission {
    /// An empty text stands for that of the latest version.
    pub definition: Definition,
    pub id: Option<i32>,
    /// 0 if the client does not care, and [`LATEST`] for the next one.
    pub version: i32,
    pub normalize: bool,
}

impl Submission {
    pub fn has_text(&self) -> bool {
        !self.definition.text.trim().is_empty()
    }
}

#[derive(Clone)]
pub struct Draft {
    /// With the canonical text, and with a number in every reference.
    pub definition: Definition,
    pub schema: Arc<Schema>,
    /// The text that Confluent's registry and older releases store, if it is another one.
    confluent_text: Option<Arc<str>>,
    /// For [`Version::is_exact`].
    pub is_exact: bool,
}

/// A version whose stored text is exactly the submitted one. Needs no parser.
pub fn find_verbatim<'a>(
    scene: &Scene<'a>,
    subject: &str,
    config: &Config,
    sent: &Submission,
) -> Option<&'a Arc<Version>> {
    if sent.normalize || config.normalize == Some(true) {
        return None;
    }
    let content = Content::new(sent.definition.clone());
    let id = scene.state.id_of(names::context_of(subject), &content)?;
    find::with_id_in(scene.state, subject, id).filter(|it| !it.is_deleted)
}

impl Draft {
    pub fn new(
        scene: &Scene,
        subject: &str,
        config: &Config,
        sent: &Submission,
    ) -> Result<Self, Error> {
        scene.take_thread()?;
        let mut definition = sent.definition.clone();
        if !sent.has_text() {
            return Err(Error::new(errors::INVALID_SCHEMA, "Empty schema"));
        }
        check_size(&definition)?;
        for reference in &mut definition.references {
            if reference.name.is_empty() || reference.subject.is_empty() {
                let problem = "Invalid reference: it needs a name, a subject and a version";
                return Err(errors::invalid_schema(problem));
            }
            let (target, number) = (reference.subject_in(subject), reference.version);
            scene.check(Read, &target)?;
            let found = find::numbered(scene.state, &target, number, true);
            reference.version = found.ok_or_else(|| no_reference(&target, number))?.number;
        }
        // Without metadata and rules, which the cache would keep but not count.
        let bare = Definition {
            metadata: None,
            rules: None,
            ..definition.clone()
        };
        let schema = scene.parse(subject, &Content::new(bare))?;
        let imports = scene.state.mode(subject).imports();
        let is_normalized = (sent.normalize || config.normalize == Some(true)) && !imports;
        let confluent_text = schema.confluent_text(is_normalized).map(Arc::<str>::from);
        if is_normalized {
            definition.text = schema.normalized().into();
            definition.references.sort();
            definition.references.dedup();
        } else if !imports || confluent_text.as_ref() != Some(&definition.text) {
            // An import keeps Confluent's text, because the guid in records depends on it.
            definition.text = schema.canonical().into();
        }
        check_size(&definition)?;
        Ok(Self {
            confluent_text: confluent_text.filter(|text| *text != definition.text),
            is_exact: is_normalized,
            definition,
            schema,
        })
    }

    /// Adds what the configuration and the latest version contribute to metadata and rules.
    pub fn completed(&self, config: &Config, latest: Option<&Arc<Version>>) -> Self {
        let (own, latest) = (&self.definition, latest.map(|it| it.definition()));
        let mut completed = self.clone();
        completed.definition.metadata = Metadata::merged(&[
            config.default_metadata.as_ref(),
            own.metadata
                .as_ref()
                .or(latest.and_then(|it| it.metadata.as_ref())),
            config.override_metadata.as_ref(),
        ]);
        completed.definition.rules = RuleSet::merged(&[
            config.default_rule_set.as_ref(),
            own.rules
                .as_ref()
                .or(latest.and_then(|it| it.rules.as_ref())),
            config.override_rule_set.as_ref(),
        ]);
        completed
    }

    /// The newest candidate that is this schema. One with the same text is preferred.
    pub fn find_in<'a>(
        &self,
        scene: &Scene,
        candidates: &[&'a Arc<Version>],
    ) -> Option<&'a Arc<Version>> {
        let (own, text) = (&self.definition, digest(&self.definition.text));
        let is_same = |it: &Version| it.definition() == own;
        let is_equivalent = |it: &Version| {
            let other = it.definition();
            if !self.is_comparable(it) {
                return false;
            }
            let has_same_references = own.references == other.references;
            // An exact text that equals Confluent's was written that way, so it is another schema.
            let is_from_confluent =
                !it.is_exact && self.confluent_text.as_ref() == Some(&other.text);
            if has_same_references && (own.text == other.text || is_from_confluent) {
                return true;
            }
            (has_same_references || own.references.is_empty())
                && spellings(scene, it).is_some_and(|it| match has_same_references {
                    true => it.canonical == text,
                    false => it.resolved == Some(text),
                })
        };
        // Karapace sorts the members of JSON, so its text no longer shows the order in which a producer sends them.
        let unordered = LazyCell::new(|| self.schema.unordered().as_deref().map(digest));
        let is_reordered = |it: &Version| {
            self.may_be_from_karapace(it)
                && unordered.is_some()
                && spellings(scene, it).is_some_and(|it| it.unordered == *unordered)
        };
        let same = candidates.iter().find(|it| is_same(it));
        same.or_else(|| candidates.iter().find(|it| is_equivalent(it)))
            .or_else(|| candidates.iter().find(|it| is_reordered(it)))
            .copied()
    }

    /// The candidate that Karapace would have stored for the Protobuf descriptor `sent`. Only for look-ups: a
    /// registration stores the options that such a version lacks.
    fn find_outline<'a>(
        &self,
        scene: &Scene,
        sent: &Submission,
        candidates: &[&'a Arc<Version>],
    ) -> Option<&'a Arc<Version>> {
        let outline = digest(&self.schema.outline_of_descriptor(&sent.definition.text)?);
        let has_outline =
            |it: &Version| spellings(scene, it).is_some_and(|it| it.outline == Some(outline));
        let mut candidates = candidates.iter().copied();
        candidates.find(|it| self.may_be_from_karapace(it) && has_outline(it))
    }

    /// Whether only the texts and the order of references can differ, and klamm has not normalized the version.
    fn may_be_from_karapace(&self, version: &Version) -> bool {
        let [own, other] = [&self.definition, version.definition()]
            .map(|it| it.references.iter().collect::<BTreeSet<_>>());
        !version.is_exact && self.is_comparable(version) && own == other
    }

    fn is_comparable(&self, version: &Version) -> bool {
        let (own, other) = (&self.definition, version.definition());
        own.format == other.format && own.rules == other.rules && self.has_metadata_of(version)
    }

    /// Only one side needs to state the version in its metadata.
    fn has_metadata_of(&self, version: &Version) -> bool {
        let (own, other) = (&self.definition, version.definition());
        let is_version_ignored = match [own, other].map(|it| it.property(VERSION_PROPERTY)) {
            [None, Some(_)] => true,
            [Some(stated), None] => stated.parse() == Ok(version.number),
            _ => false,
        };
        if !is_version_ignored {
            return own.metadata == other.metadata;
        }
        let [own, other] = [own, other].map(|it| {
            let mut metadata = it.metadata.clone().unwrap_or_default();
            metadata.properties.remove(VERSION_PROPERTY);
            metadata
        });
        own == other
    }
}

/// `None` if the stored schema cannot be parsed.
fn spellings<'a>(scene: &Scene, version: &'a Version) -> Option<&'a Spellings> {
    let known = &version.content.spellings;
    if let Some(known) = known.get() {
        return Some(known);
    }
    let (schema, definition) = (scene.parse_stored(version).ok()?, version.definition());
    let can_resolve = definition.format == Format::Avro && !definition.references.is_empty();
    let resolved = can_resolve.then(|| schema.formatted("resolved")).flatten();
    let canonical = schema.canonical();
    let sorted = schema.sorted().and_then(|text| {
        let bare = Definition {
            text: text.into(),
            metadata: None,
            rules: None,
            ..definition.clone()
        };
        scene.parse(&version.subject, &Content::new(bare)).ok()
    });
    let unordered = sorted
        .filter(|it| it.canonical() == canonical)
        .and_then(|it| it.unordered());
    Some(known.get_or_init(|| Spellings {
        canonical: digest(&canonical),
        unordered: unordered.as_deref().map(digest),
        outline: schema.outline_if_bare().as_deref().map(digest),
        resolved: resolved.as_deref().map(digest),
    }))
}

fn check_size(definition: &Definition) -> Result<(), Error> {
    let (bytes, limit) = (definition.text.len(), limits::SCHEMA_BYTES);
    if bytes > limit {
        return Err(errors::too_large(format!(
            "The schema is too large: it has {bytes} bytes, and the limit is {limit}. Move parts of it into references."
        )));
    }
    match definition.references.len() > limits::REFERENCES {
        true => Err(too_many_references()),
        false => Ok(()),
    }
}

/// The version of a subject that has this schema.
pub fn look_up<'a>(
    scene: &Scene<'a>,
    name: &str,
    sent: &Submission,
    with_deleted: bool,
) -> Result<&'a Arc<Version>, Error> {
    let (state, subject) = (scene.state, scene.subject(Read, name)?);
    let search = |subject: &str| -> Result<Option<&'a Arc<Version>>, Error> {
        let config = state.config(subject);
        if let Some(found) = find_verbatim(scene, subject, &config, sent) {
            return Ok(Some(found));
        }
        if !sent.has_text() || state.versions(subject).next().is_none() {
            return Ok(None);
        }
        let draft = Draft::new(scene, subject, &config, sent)?;
        let candidates = state.newest_first(subject);
        let mut candidates: Vec<_> = candidates
            .filter(|it| with_deleted || !it.is_deleted)
            .collect();
        candidates.sort_by_key(|it| it.is_deleted);
        let completed = || draft.completed(&config, find::numbered(state, subject, LATEST, false));
        let found = draft.find_in(scene, &candidates);
        let found = found.or_else(|| completed().find_in(scene, &candidates));
        Ok(found.or_else(|| draft.find_outline(scene, sent, &candidates)))
    };
    let elsewhere = || find::namesakes(scene, &subject).find_map(|it| search(&it).ok()?);
    let found = search(&subject)?.or_else(elsewhere);
    found.ok_or_else(|| find::missing(state, &subject, with_deleted, errors::no_schema()))
}
