//! Reads a file of `klamm apply`. Pure.

use std::path::Path;

use toml::de::DeTable;

use super::access;
use super::model::{Configs, Place, Setup, SubjectSpec, TopicSpec, VersionSpec};
use super::reader::{Field, Fields, Reader};
use crate::deletions::unit_warning;
use crate::registry::{Contract, Named, Version, recognize};
use klamm_base::config::def::{GROUP, Scope, TOPIC};
use klamm_base::config::file::{flatten, text_of};
use klamm_schema::{Format, protobuf_imports};

const SECTIONS: [&str; 6] = ["topics", "groups", "acls", "quotas", "schemas", "registry"];
const OF_VERSION: [&str; 8] = [
    "file",
    "text",
    "format",
    "references",
    "version",
    "metadata",
    "rule-set",
    "breaking",
];
const LEVELS: [&str; 7] = [
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
    "NONE",
];

/// Returns the text of a schema file. Its path is relative to the file that names it.
pub type ReadSchema<'a> = dyn Fn(&Path) -> Result<String, String> + 'a;

impl Setup {
    /// `name` is for messages. What is wrong goes to [`Setup::mistakes`].
    pub fn add_file(&mut self, name: &str, text: &str, read_schema: &ReadSchema<'_>) {
        let mut reader = Reader::new(name, text);
        match DeTable::parse(text) {
            Ok(table) => self.add_sections(&mut reader, table.get_ref(), read_schema),
            Err(error) => {
                let at = error.span().map_or(0, |it| it.start);
                let has_backslash = text[..at].ends_with('\\');
                let advice = if has_backslash {
                    "; write paths with / instead of \\"
                } else {
                    ""
                };
                reader.fail(at, format!("{}{advice}", error.message()));
            }
        }
        reader.mistakes.sort();
        self.mistakes
            .extend(reader.mistakes.into_iter().map(|(_, mistake)| mistake));
    }

    fn add_sections(
        &mut self,
        reader: &mut Reader,
        table: &DeTable<'_>,
        read_schema: &ReadSchema<'_>,
    ) {
        for (section, field) in reader.fields(table, Some(&SECTIONS)) {
            match section {
                "acls" => access::add_acls(self.acls.get_or_insert_default(), reader, field),
                "quotas" => access::add_quotas(self.quotas.get_or_insert_default(), reader, field),
                "registry" => {
                    for field in reader.table(field, Some(&["compatibility"])).into_values() {
                        let level = reader.word(field, &LEVELS).unwrap_or_default();
                        let earlier = self
                            .compatibility
                            .replace((level.into(), reader.place(field.at)));
                        twice(reader, field, earlier.map(|it| it.1));
                    }
                }
                _ => {
                    for (name, entry) in reader.table(field, None) {
                        if name.is_empty() {
                            reader.fail(entry.at, "the name is empty");
                        } else if name.trim() != name {
                            self.warnings.push(format!(
                                "{}: the name `{name}` begins or ends with a space",
                                reader.place(entry.at)
                            ));
                        }
                        let earlier = match section {
                            "topics" => self.add_topic(reader, entry),
                            "groups" => self.add_group(reader, entry),
                            _ => self
                                .subjects
                                .insert(name.into(), subject(reader, entry, read_schema))
                                .map(|it| it.place),
                        };
                        twice(reader, entry, earlier);
                    }
                }
            }
        }
    }

    /// Returns the place of an earlier declaration.
    fn add_topic(&mut self, reader: &mut Reader, entry: Field<'_, '_>) -> Option<Place> {
        let fields = reader.table(entry, Some(&["partitions", "replication-factor", "config"]));
        let topic = TopicSpec {
            place: reader.place(entry.at),
            partitions: fields
                .get("partitions")
                .and_then(|it| Some((reader.positive(*it)?, reader.place(it.at)))),
            replicas: fields
                .get("replication-factor")
                .and_then(|it| Some((reader.positive(*it)?, reader.place(it.at)))),
            configs: self.configs(reader, &fields, &TOPIC),
        };
        self.topics
            .insert(entry.name.into(), topic)
            .map(|it| it.place)
    }

    fn add_group(&mut self, reader: &mut Reader, entry: Field<'_, '_>) -> Option<Place> {
        let fields = reader.table(entry, Some(&["config"]));
        let group = (
            self.configs(reader, &fields, &GROUP),
            reader.place(entry.at),
        );
        self.groups.insert(entry.name.into(), group).map(|it| it.1)
    }

    fn configs(&mut self, reader: &mut Reader, fields: &Fields<'_, '_>, scope: &Scope) -> Configs {
        let (mut configs, mut entries) = (Configs::new(), Vec::new());
        let table = fields.get("config").and_then(|it| {
            reader.checked(*it, it.value.get_ref().as_table().ok_or("expected a table"))
        });
        table
            .into_iter()
            .for_each(|it| flatten(String::new(), it, &mut entries));
        for entry in &entries {
            let field = Field {
                name: &entry.name,
                at: entry.key_end,
                value: entry.value,
            };
            let value = match (scope.find(&entry.name), scope.nearest(&entry.name)) {
                (Some(key), _) => {
                    let text = text_of(key, entry.value);
                    let warning = text.as_ref().ok().and_then(|it| unit_warning(key.name, it));
                    self.warnings
                        .extend(warning.map(|it| format!("{}: {it}", reader.place(field.at))));
                    let plain = text.and_then(|it| key.unit.plain(&it));
                    reader.checked(
                        field,
                        plain.and_then(|it| key.check(&it).map_err(|error| error.why)),
                    )
                }
                (None, Some(nearest)) => {
                    reader.fail(
                        field.at,
                        format!("unknown config `{}`; did you mean `{nearest}`?", entry.name),
                    );
                    None
                }
                // Other brokers have further configs, and validate them.
                (None, None) => match entry.value.get_ref().as_bool() {
                    Some(value) => Some(value.to_string()),
                    None => reader.parsed(field, |it| Ok::<_, String>(it.to_owned())),
                },
            };
            let earlier = value
                .and_then(|it| configs.insert(entry.name.clone(), (it, reader.place(field.at))));
            twice(reader, field, earlier.map(|it| it.1));
        }
        configs
    }
}

fn twice(reader: &mut Reader, field: Field<'_, '_>, earlier: Option<Place>) {
    if let Some(earlier) = earlier {
        reader.fail(
            field.at,
            format!("`{}` is also declared at {earlier}", field.name),
        );
    }
}

fn subject(reader: &mut Reader, entry: Field<'_, '_>, read_schema: &ReadSchema<'_>) -> SubjectSpec {
    let fields = reader.table(
        entry,
        Some(&[&OF_VERSION[..], &["compatibility", "versions"]].concat()),
    );
    let mut versions = Vec::new();
    for field in fields
        .get("versions")
        .map(|it| reader.elements(*it))
        .unwrap_or_default()
    {
        let fields = reader.table(field, Some(&OF_VERSION));
        versions.extend(version(reader, field.at, &fields, read_schema));
    }
    if OF_VERSION.iter().any(|key| fields.contains_key(key)) {
        versions.extend(version(reader, entry.at, &fields, read_schema));
    }
    SubjectSpec {
        place: reader.place(entry.at),
        compatibility: fields
            .get("compatibility")
            .and_then(|it| reader.word(*it, &LEVELS))
            .map(str::to_owned),
        versions,
    }
}

fn version(
    reader: &mut Reader,
    at: usize,
    fields: &Fields<'_, '_>,
    read_schema: &ReadSchema<'_>,
) -> Option<VersionSpec> {
    let (field, path, text) = match (fields.get("file"), fields.get("text")) {
        (Some(field), None) => {
            let path = reader.text(*field)?.replace('\\', "/");
            let text = reader.checked(*field, read_schema(Path::new(&path)))?;
            (*field, path, text)
        }
        (None, Some(field)) => (*field, String::new(), reader.text(*field)?.to_owned()),
        _ => {
            reader.fail(at, "a schema needs either `file` or `text`");
            return None;
        }
    };
    let text = text.replace("\r\n", "\n");
    let format = match fields.get("format") {
        Some(format) => Format::from_name(
            &reader
                .word(*format, &["avro", "json", "protobuf"])?
                .to_uppercase(),
        )?,
        None => reader.checked(
            field,
            recognize(Path::new(&path), &text)
                .map_err(|why| format!("{why}; `format` specifies the format")),
        )?,
    };
    let listed = fields
        .get("references")
        .map(|it| reader.elements(*it))
        .unwrap_or_default();
    let mut references = Vec::from_iter(
        listed
            .into_iter()
            .filter_map(|it| reader.parsed(it, str::parse::<Named>)),
    );
    // As for serializers, the subject of an import is its path.
    for name in if format == Format::Protobuf {
        protobuf_imports(&text)
    } else {
        Vec::new()
    } {
        if references.iter().all(|it| it.name != name) {
            references.push(Named {
                subject: name.clone(),
                name,
                version: Version::Latest,
            });
        }
    }
    let label = fields.get("version").and_then(|it| reader.positive(*it));
    let [metadata, rules] = ["metadata", "rule-set"]
        .map(|key| reader.parsed(*fields.get(key)?, |it| serde_json::from_str(it)));
    Some(VersionSpec {
        contract: Contract { metadata, rules },
        is_breaking: fields.get("breaking").is_some_and(|it| reader.is_true(*it)),
        place: reader.place(field.at),
        label,
        format,
        text,
        references,
    })
}
