//! A schema in a file or in the standard input, with its references.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use clap::Args;

use super::format::FormatName;
use super::{lookup, reasons};
use crate::error::{CliError, Result};
use crate::files;
use crate::output::note;
use klamm_base::visible::escaped;
use klamm_client::registry::Contract;
use klamm_client::registry::Named;
use klamm_client::registry::recognize;
use klamm_client::registry::{
    Definition, Pending, Reference, Registry, RegistryError, Stored, Version, in_context_of,
};
use klamm_schema::{Format, limits, protobuf_imports};

/// A file is larger than its schema because of comments, indentation and UTF-16.
const FILE_BYTES: u64 = 8 * limits::SCHEMA_BYTES as u64;

/// How a file is read and registered.
#[derive(Args, Default)]
pub struct FileOptions {
    /// Format of the schema [default: by the extension .avsc or .proto, or by the content]
    #[arg(
        id = "schema_format",
        long = "format",
        value_enum,
        ignore_case = true,
        value_name = "FORMAT"
    )]
    format: Option<FormatName>,
    /// Schema that this one refers to. NAME is a full name of Avro, a $ref or the path of an import
    #[arg(long, value_name = "NAME=SUBJECT[@VERSION]")]
    reference: Vec<Named>,
    /// Look for the imports of a .proto file in this directory [default: the directory of the file, and
    /// the current one]
    #[arg(long, short = 'I', value_name = "DIR", value_parser = files::path())]
    proto_path: Vec<PathBuf>,
    /// Ignore differences that have no meaning, such as the order of keys
    #[arg(long)]
    pub normalize: bool,
}

/// A schema that is ready for the registry.
pub struct SchemaFile {
    /// The file, for messages.
    pub name: String,
    pub definition: Definition,
    /// The direct and indirect imports that are not registered yet, each after those that it imports.
    pub pending: Vec<Pending>,
}

/// A schema in its subject.
pub struct Entry {
    pub id: i32,
    pub version: Option<i32>,
    pub is_new: bool,
}

/// Resolves the references of a schema, and those of its imports.
struct Linker<'a> {
    registry: &'a Registry,
    options: &'a FileOptions,
    subject: &'a str,
    directories: Vec<PathBuf>,
    /// Whether imports are registered. Otherwise they become `pending`.
    registers: bool,
    pending: Vec<Pending>,
    /// For imports that are neither a file nor a subject.
    fallbacks: &'a [Reference],
    /// By the path of the import. `None` while its own imports are resolved.
    imports: BTreeMap<String, Option<Reference>>,
}

impl FileOptions {
    /// Reads a schema, and resolves its references. With `registers`, it registers the files that a
    /// `.proto` file imports, each in a subject with the name of its path, as serializers do.
    pub async fn load(
        &self,
        registry: &Registry,
        subject: &str,
        path: &Path,
        registers: bool,
    ) -> Result<SchemaFile> {
        let mut file = self.read(path, None).await?;
        let linker = self.linker(registry, subject, path);
        Linker {
            registers,
            ..linker
        }
        .complete(&mut file)
        .await?;
        Ok(file)
    }

    /// Reads a schema for a comparison with a version, and registers nothing. The version supplies the
    /// format and the references that the file and the options leave open.
    pub async fn load_beside(
        &self,
        registry: &Registry,
        subject: &str,
        path: &Path,
        version: &Definition,
    ) -> Result<SchemaFile> {
        let mut file = self.read(path, Some(version.format)).await?;
        let fallbacks = &version.references;
        if file.definition.format != Format::Protobuf && self.reference.is_empty() {
            file.definition.references.clone_from(fallbacks);
            return Ok(file);
        }
        let linker = self.linker(registry, subject, path);
        match (Linker {
            fallbacks,
            ..linker
        })
        .complete(&mut file)
        .await
        {
            Err(CliError::Failed { message, .. }) => {
                note(escaped(&format!(
                    "warning: the references are not compared: {message}"
                )));
                file.definition.references.clone_from(fallbacks);
            }
            linked => linked?,
        }
        Ok(file)
    }

    async fn read(&self, path: &Path, otherwise: Option<Format>) -> Result<SchemaFile> {
        let format_of = |path: &Path, text: &str| match self.format {
            Some(name) => Ok(name.into()),
            None => recognize(path, text).or_else(|why| otherwise.ok_or(why)),
        };
        read(path, format_of).await
    }

    fn linker<'a>(&'a self, registry: &'a Registry, subject: &'a str, path: &Path) -> Linker<'a> {
        let mut directories = self.proto_path.clone();
        if directories.is_empty() {
            directories = vec![path.parent().unwrap_or(path).to_owned(), PathBuf::new()];
        }
        Linker {
            registry,
            options: self,
            subject,
            directories,
            registers: false,
            pending: Vec::new(),
            fallbacks: &[],
            imports: BTreeMap::new(),
        }
    }
}

/// Reads a schema without its references. `-` is the standard input.
async fn read(
    path: &Path,
    format_of: impl Fn(&Path, &str) -> Result<Format, String>,
) -> Result<SchemaFile> {
    let owned = path.to_owned();
    // On another thread, so that Ctrl-C ends the wait for a terminal or a pipe.
    let reading = tokio::task::spawn_blocking(move || files::read_input(&owned, FILE_BYTES));
    let (name, text) = reading.await.expect("reading does not panic")?;
    if text.trim().is_empty() {
        return Err(CliError::Usage(format!("{name} is empty")));
    }
    // A comment of Protobuf ends only at a line feed.
    let line_end = if text.contains('\n') { "\r\n" } else { "\r" };
    let text = text.replace(line_end, "\n");
    let format = format_of(path, &text).map_err(|why| {
        CliError::failed_with_tip(
            format!("{name}: {why}"),
            "the extensions .avsc and .proto, the keyword $schema, and --format of 'klamm schema' specify the format",
        )
    })?;
    let definition = Definition {
        format,
        text,
        references: Vec::new(),
        contract: Contract::default(),
    };
    Ok(SchemaFile {
        name,
        definition,
        pending: Vec::new(),
    })
}

impl SchemaFile {
    /// The version of the subject that has this schema.
    pub async fn find(
        &self,
        registry: &Registry,
        subject: &str,
        normalize: bool,
    ) -> Result<Option<Stored>> {
        let references = &self.definition.references;
        if references.iter().any(|it| it.version == Pending::VERSION) {
            return Ok(None);
        }
        // A lookup also finds subjects of this name in other contexts.
        let is_elsewhere = |stored: &Stored| {
            let context = stored.subject.strip_suffix(subject);
            context.is_some_and(|it| it.starts_with(":.") && it.ends_with(':'))
        };
        match registry.find(subject, &self.definition, normalize).await {
            // A registration or a check reports a refusal better, and may be allowed if the lookup is not.
            Err(RegistryError::Refused { status: ..500, .. }) => Ok(None),
            found => Ok(found?.filter(|stored| !is_elsewhere(stored))),
        }
    }

    /// Finds the schema in a subject, or adds it. A user who may only read can thus use existing ones.
    pub async fn register(
        &self,
        registry: &Registry,
        subject: &str,
        normalize: bool,
    ) -> Result<Entry> {
        let schema = &self.definition;
        let find = async || self.find(registry, subject, normalize).await;
        if let Some(stored) = find().await? {
            return Ok(Entry {
                id: stored.id,
                version: Some(stored.version),
                is_new: false,
            });
        }
        let added = registry.register(subject, schema, normalize).await;
        let added = added.map_err(|error| self.refused(subject, error))?;
        let version = match added.version {
            Some(version) => Some(version),
            None => find().await?.map(|stored| stored.version),
        };
        Ok(Entry {
            id: added.id,
            version,
            is_new: true,
        })
    }

    /// Names the file in an error about its content.
    pub fn refused(&self, subject: &str, error: RegistryError) -> CliError {
        let named = format!("{}: {error}", self.name);
        match error {
            RegistryError::Refused {
                status: 409,
                message,
                ..
            } => {
                let (first, items) = reasons::split(&message);
                CliError::Several {
                    message: format!("{}: {first}", self.name),
                    items,
                    tip: Some(format!(
                        "`klamm schema diff` shows the changes; `klamm schema compatibility {}` shows the level",
                        klamm_base::words::argument(subject, "SUBJECT")
                    )),
                }
            }
            RegistryError::Refused { code: 42201, .. } => CliError::failed(named),
            other => other.into(),
        }
    }
}

impl Linker<'_> {
    async fn complete(mut self, file: &mut SchemaFile) -> Result {
        self.link(file, 0).await?;
        file.pending = self.pending;
        Ok(())
    }

    async fn link(&mut self, file: &mut SchemaFile, depth: usize) -> Result {
        let named = self.options.reference.iter();
        let names = match file.definition.format {
            Format::Protobuf => protobuf_imports(&file.definition.text),
            _ => named.map(|it| it.name.clone()).collect(),
        };
        for name in names {
            let reference = match self.options.reference.iter().find(|it| it.name == name) {
                Some(named) => self.reference(&name, &named.subject, named.version).await?,
                None => Box::pin(self.import(&file.name, &name, depth)).await?,
            };
            file.definition.references.push(reference);
        }
        Ok(())
    }

    async fn reference(&self, name: &str, subject: &str, version: Version) -> Result<Reference> {
        let qualified = in_context_of(self.subject, subject);
        let stored = lookup::existing(self.registry, &qualified, version).await?;
        Ok(Reference {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version: stored.version,
        })
    }

    async fn import(&mut self, parent: &str, path: &str, depth: usize) -> Result<Reference> {
        let refused = |why| Err(CliError::failed(format!("{parent} imports {path}, {why}")));
        match self.imports.get(path) {
            Some(Some(reference)) => return Ok(reference.clone()),
            Some(None) => return refused("so the imports form a cycle"),
            None if depth >= limits::DEPTH => return refused("which is nested too deeply"),
            None => {}
        }
        self.imports.insert(path.to_owned(), None);
        // Registries follow an alias when they register, but not in a reference.
        let named = in_context_of(self.subject, path);
        let alias = self.registry.alias(&named).await?;
        let unqualified = alias.as_deref().unwrap_or(path);
        let subject = in_context_of(self.subject, unqualified);
        let mut places = self.directories.iter().map(|it| it.join(path));
        let version = match places.find(|it| stays_inside(path) && it.is_file()) {
            Some(place) => self.version_of(&place, &subject, depth).await?,
            None => match self.registry.version(&subject, Version::Latest).await {
                Err(error) if error.is_not_found() => {
                    if let Some(fallback) = self.fallbacks.iter().find(|it| it.name == path) {
                        self.imports.insert(path.to_owned(), Some(fallback.clone()));
                        return Ok(fallback.clone());
                    }
                    return Err(CliError::failed_with_tip(
                        format!(
                            "{parent} imports {path}, which is neither a file in the searched directories nor a subject"
                        ),
                        format!(
                            "'klamm schema register' takes its directory as --proto-path DIR, or its subject as --reference {path}=SUBJECT"
                        ),
                    ));
                }
                stored => stored?.version,
            },
        };
        let reference = Reference {
            name: path.to_owned(),
            subject: unqualified.to_owned(),
            version,
        };
        self.imports
            .insert(path.to_owned(), Some(reference.clone()));
        Ok(reference)
    }

    /// The version that an imported file has in its subject.
    async fn version_of(&mut self, place: &Path, subject: &str, depth: usize) -> Result<i32> {
        let mut file = read(place, |_, _| Ok(Format::Protobuf)).await?;
        self.link(&mut file, depth + 1).await?;
        let (registry, normalize) = (self.registry, self.options.normalize);
        if self.registers {
            let entry = file.register(registry, subject, normalize).await?;
            if entry.is_new {
                note(escaped(&entry.sentence(&file.name, subject)));
            }
            return entry.version.ok_or_else(|| {
                CliError::failed(format!(
                    "the registry does not show the version of {} in subject {subject}; name it with --reference",
                    file.name
                ))
            });
        }
        if let Some(stored) = file.find(registry, subject, normalize).await? {
            return Ok(stored.version);
        }
        self.pending.push(Pending {
            subject: subject.to_owned(),
            definition: file.definition,
            file: file.name,
        });
        Ok(Pending::VERSION)
    }
}

impl Entry {
    pub fn sentence(&self, file: &str, subject: &str) -> String {
        let id = self.id;
        let place = match self.version {
            Some(version) => format!("version {version} of subject {subject}, with id {id}"),
            None => format!("a version of subject {subject}, with id {id}"),
        };
        match self.is_new {
            true => format!("Registered {file} as {place}."),
            false => format!("Nothing changed: {file} is already {place}."),
        }
    }
}

/// Whether a path stays in the directory that is searched. Otherwise a schema could have any file of
/// this machine sent to the registry.
fn stays_inside(path: &str) -> bool {
    let mut parts = Path::new(path).components();
    parts.all(|it| matches!(it, Component::Normal(_) | Component::CurDir))
}
