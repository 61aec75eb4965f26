//! The options that select records, for all commands that have them.

use clap::Args;
use regex::bytes::Regex;

use crate::connect::{Connect, RegistryOptions};
use crate::error::{CliError, Result};
use crate::output::note;
use crate::when;
use klamm_base::ids::TimestampMs;
use klamm_client::search::{Criteria, Search, Selection};

#[derive(Args)]
#[command(next_help_heading = "Filter")]
#[group(id = "filter", multiple = true)]
pub struct FilterOptions {
    /// Only records with this key: text, JSON with any whitespace, or bytes as in 0x00ff
    #[arg(long, short)]
    key: Option<String>,
    /// Only records with this header; can be repeated
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<Search>,
    /// Only records whose key, value or headers contain this text, ignoring case; can be repeated
    #[arg(long, value_name = "TEXT")]
    text: Vec<String>,
    /// Only records whose value has this field, as in customer.id=7 or 'amount>=100'; can be repeated
    #[arg(long, value_name = "PATH=VALUE", value_parser = field)]
    field: Vec<Search>,
    /// Only records whose key or value matches this regular expression
    #[arg(long, value_name = "REGEX", value_parser = Regex::new)]
    grep: Option<Regex>,
    /// Only records with this timestamp or a later one (default time zone: UTC)
    #[arg(long, value_name = "TIME", value_parser = when::moment)]
    pub since: Option<TimestampMs>,
    /// Only records with an earlier timestamp (default time zone: UTC)
    #[arg(long, value_name = "TIME", value_parser = when::moment)]
    pub until: Option<TimestampMs>,
}

impl FilterOptions {
    pub fn criteria(&self) -> Criteria {
        let texts = self.text.iter().cloned().map(Search::Text);
        let key = self.key.clone().map(Search::Key);
        Criteria {
            searches: texts
                .chain(key)
                .chain(self.header.iter().chain(&self.field).cloned())
                .collect(),
            grep: self.grep.clone(),
            since: self.since,
            until: self.until,
        }
    }

    /// `None` without any option. `context` is that of the schemas in the registry.
    pub fn selection(
        &self,
        connect: &Connect,
        registry: &RegistryOptions,
        context: Option<&str>,
    ) -> Result<Option<Selection>> {
        if self
            .since
            .zip(self.until)
            .is_some_and(|(since, until)| since >= until)
        {
            return Err(CliError::Usage(
                "--since must be earlier than --until".into(),
            ));
        }
        let criteria = self.criteria();
        let registry = criteria
            .needs_schemas()
            .then(|| connect.registry(registry))
            .transpose()?;
        Ok((!criteria.is_empty()).then(|| Selection::new(criteria, registry, context, note)))
    }
}

fn header(text: &str) -> Result<Search, &'static str> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or("expected NAME=VALUE")?;
    Ok(Search::Header(name.into(), value.into()))
}

fn field(text: &str) -> Result<Search, &'static str> {
    let at = text
        .find(['=', '<', '>'])
        .filter(|at| *at > 0 && !text[..*at].ends_with('!'));
    let (path, rest) = text.split_at(
        at.ok_or("expected PATH=VALUE, or a comparison with a number by <, <=, > or >=")?,
    );
    Ok(Search::Field(
        path.trim().into(),
        rest.strip_prefix("==")
            .or(rest.strip_prefix('='))
            .unwrap_or(rest)
            .into(),
    ))
}
