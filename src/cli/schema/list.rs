//! `klamm schema list`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;

use crate::error::Result;
use crate::output::{Format, Table, lines, or_dash};
use klamm_client::name::NameOrPattern;
use klamm_client::registry::{Registry, RegistryError, Stored};

#[derive(Args)]
#[command(
    after_help = "In a pattern, * matches any text and ? matches one character; a regular expression begins with ^. A dash in the table means that the user may not read the subject.

Examples:
  klamm schema list
  klamm schema list 'orders-*' --all-versions
  klamm schema list --names"
)]
pub struct List {
    /// Show only these subjects; names, or patterns such as 'orders-*'
    #[arg(value_name = "SUBJECT")]
    subjects: Vec<NameOrPattern>,
    /// Show every version, not only the latest one
    #[arg(long)]
    all_versions: bool,
    /// Also show what was deleted, but not permanently
    #[arg(long)]
    deleted: bool,
    /// Print only the names, one per line
    #[arg(long, conflicts_with = "all_versions")]
    names: bool,
}

#[derive(Default, Serialize)]
struct Row {
    subject: String,
    version: Option<i32>,
    id: Option<i32>,
    format: Option<&'static str>,
    deleted: bool,
}

impl List {
    pub async fn run(self, registry: &Registry, format: Format) -> Result {
        let mut names = registry.subjects(self.deleted).await?;
        let chosen = &self.subjects;
        names.retain(|name| chosen.is_empty() || chosen.iter().any(|it| it.matches(name)));
        names.sort();
        if self.names {
            return format.print(&names, || lines(&names));
        }
        let rows = self.rows(registry, names).await?;
        format.print(&rows, || self.table(&rows))
    }

    async fn rows(&self, registry: &Registry, names: Vec<String>) -> Result<Vec<Row>> {
        let mut subjects: BTreeMap<_, _> = names.into_iter().map(|it| (it, Vec::new())).collect();
        let mut take = |stored: Stored| {
            if let Some(rows) = subjects.get_mut(&stored.subject) {
                rows.push(Row {
                    subject: stored.subject,
                    version: Some(stored.version),
                    id: Some(stored.id),
                    format: Some(stored.definition.format.name()),
                    deleted: stored.deleted,
                });
            }
        };
        let listed = registry.each_version(!self.all_versions, self.deleted, &mut take);
        match listed.await {
            Err(RegistryError::Refused { status: 403, .. }) => {}
            listed => listed?,
        }
        let mut all = Vec::new();
        for (subject, mut rows) in subjects {
            rows.sort_by_key(|row| row.version);
            if rows.is_empty() {
                rows.push(Row {
                    subject,
                    ..Row::default()
                });
            }
            all.extend(rows);
        }
        Ok(all)
    }

    fn table(&self, rows: &[Row]) -> String {
        if rows.is_empty() {
            return "No subjects.\n".into();
        }
        let headings = ["SUBJECT", ">VERSION", ">ID", "FORMAT", "DELETED"];
        let mut table = Table::new(&headings[..4 + usize::from(self.deleted)]);
        for row in rows {
            table.row([
                row.subject.clone(),
                or_dash(row.version),
                or_dash(row.id),
                or_dash(row.format),
                (if row.deleted { "yes" } else { "no" }).to_owned(),
            ]);
        }
        table.render()
    }
}
