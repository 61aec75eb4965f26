//! Reads the values of one TOML file by their types, and notes each mistake with its line. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::model::Place;
use klamm_base::nearest::nearest;
use klamm_base::words::list;

pub(super) struct Reader {
    file: Arc<str>,
    /// Where each line begins.
    lines: Vec<usize>,
    pub mistakes: Vec<(usize, String)>,
}

/// A value with its key.
#[derive(Clone, Copy)]
pub(super) struct Field<'t, 'i> {
    pub name: &'t str,
    /// The position in the file.
    pub at: usize,
    pub value: &'t Spanned<DeValue<'i>>,
}

pub(super) type Fields<'t, 'i> = BTreeMap<&'t str, Field<'t, 'i>>;

impl Reader {
    pub fn new(file: &str, text: &str) -> Self {
        let lines = [0]
            .into_iter()
            .chain(text.match_indices('\n').map(|(at, _)| at + 1));
        Self {
            file: file.into(),
            lines: lines.collect(),
            mistakes: Vec::new(),
        }
    }

    pub fn place(&self, at: usize) -> Place {
        Place {
            file: self.file.clone(),
            line: self.lines.partition_point(|begin| *begin <= at),
        }
    }

    pub fn fail(&mut self, at: usize, why: impl AsRef<str>) {
        let mistake = format!("{}: {}", self.place(at), why.as_ref());
        self.mistakes.push((at, mistake));
    }

    pub fn checked<T>(
        &mut self,
        field: Field<'_, '_>,
        result: Result<T, impl ToString>,
    ) -> Option<T> {
        result
            .map_err(|why| self.fail(field.at, format!("{}: {}", field.name, why.to_string())))
            .ok()
    }

    /// With `keys`, other keys are mistakes.
    pub fn fields<'t, 'i>(
        &mut self,
        table: &'t DeTable<'i>,
        keys: Option<&[&str]>,
    ) -> Fields<'t, 'i> {
        let mut fields = Fields::new();
        for (key, value) in table.iter() {
            let (name, at) = (&**key.get_ref(), key.span().start);
            match keys {
                Some(keys) if !keys.contains(&name) => {
                    let is_dotted = keys.contains(&"config") && value.get_ref().is_table();
                    let dots = if is_dotted {
                        ". A name with dots needs quotes, as in \"orders.eu\", and configs belong below `config`"
                    } else {
                        ""
                    };
                    self.fail(
                        at,
                        format!("unknown key `{name}`; {}{dots}", choices(name, keys)),
                    );
                }
                _ => drop(fields.insert(name, Field { name, at, value })),
            }
        }
        fields
    }

    pub fn table<'t, 'i>(&mut self, field: Field<'t, 'i>, keys: Option<&[&str]>) -> Fields<'t, 'i> {
        let table = self.checked(
            field,
            field.value.get_ref().as_table().ok_or("expected a table"),
        );
        table.map(|it| self.fields(it, keys)).unwrap_or_default()
    }

    /// The elements of an array. A single value counts as an array of one.
    pub fn elements<'t, 'i>(&self, field: Field<'t, 'i>) -> Vec<Field<'t, 'i>> {
        match field.value.get_ref().as_array() {
            Some(array) => array
                .iter()
                .map(|value| Field {
                    at: value.span().start,
                    value,
                    ..field
                })
                .collect(),
            None => vec![field],
        }
    }

    pub fn text<'t>(&mut self, field: Field<'t, '_>) -> Option<&'t str> {
        self.checked(
            field,
            field
                .value
                .get_ref()
                .as_str()
                .ok_or("expected a string in quotes"),
        )
    }

    /// A text, or the digits of a number.
    pub fn parsed<T, E: ToString>(
        &mut self,
        field: Field<'_, '_>,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Option<T> {
        let text = match field.value.get_ref() {
            DeValue::Integer(number) if number.radix() == 10 => number.as_str(),
            DeValue::Float(number) => number.as_str(),
            _ => self.text(field)?,
        };
        self.checked(field, parse(text))
    }

    pub fn positive<T: TryFrom<i64>>(&mut self, field: Field<'_, '_>) -> Option<T> {
        self.parsed(field, |text| {
            let number = text.parse::<i64>().ok().filter(|it| *it > 0);
            number
                .and_then(|it| it.try_into().ok())
                .ok_or("expected a positive whole number")
        })
    }

    pub fn is_true(&mut self, field: Field<'_, '_>) -> bool {
        self.checked(
            field,
            field
                .value
                .get_ref()
                .as_bool()
                .ok_or("expected true or false"),
        ) == Some(true)
    }

    /// One of these words, in any case.
    pub fn word<'w>(&mut self, field: Field<'_, '_>, words: &[&'w str]) -> Option<&'w str> {
        let text = self.text(field)?;
        let found = words.iter().find(|it| it.eq_ignore_ascii_case(text));
        self.checked(
            field,
            found
                .copied()
                .ok_or_else(|| format!("unknown value `{text}`; {}", choices(text, words))),
        )
    }
}

/// The end of a message about an unknown name.
pub(super) fn choices(name: &str, valid: &[&str]) -> String {
    let mut spellings = [name.to_owned(), name.to_lowercase(), name.to_uppercase()].into_iter();
    match spellings.find_map(|it| nearest(&it, valid.iter().copied())) {
        Some(nearest) => format!("did you mean `{nearest}`?"),
        None => format!("use one of {}", list(valid)),
    }
}
