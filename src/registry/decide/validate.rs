//! Checks that the records for a topic name schemas of its subjects. Their contents are not decoded.

use std::collections::HashMap;

use super::scene::Scene;
use crate::model::names::DEFAULT_CONTEXT;
use klamm_base::ErrorCode;
use klamm_base::config::topic::{SubjectStrategy, TopicConfig};
use klamm_protocol::record::compression::{self, Codec};
use klamm_protocol::record::records::{Headers, records};
use klamm_protocol::record::validate::{RecordError, RecordFault, Refusal, Validated};
use klamm_schema::framing::{Framed, Part, SchemaId, prefix};

/// Most records that a refusal lists, as for other invalid records.
const LISTED: usize = 1000;
/// Most bytes of different schemas that are parsed for one batch. Producers split a batch with more.
const PARSED_BYTES: usize = 4 << 20;

/// The check of the keys, or of the values.
struct Side<'a> {
    scene: &'a Scene<'a>,
    topic: &'a str,
    part: Part,
    strategy: SubjectStrategy,
    verdicts: HashMap<SchemaId, Result<(), String>>,
    /// The records of a batch usually have the same schema.
    last_valid: Option<SchemaId>,
    parsed_bytes: usize,
}

pub fn check(
    scene: &Scene,
    topic: &str,
    config: &TopicConfig,
    batch: &Validated,
) -> Result<(), Refusal> {
    let side = |is_validated: bool, part, strategy| {
        is_validated.then(|| Side {
            scene,
            topic,
            part,
            strategy,
            verdicts: HashMap::new(),
            last_valid: None,
            parsed_bytes: 0,
        })
    };
    let mut sides = [
        side(config.validates_keys, Part::Key, config.key_subjects),
        side(config.validates_values, Part::Value, config.value_subjects),
    ];
    let mut check_all = |body: &[u8]| {
        let mut errors = Vec::new();
        let (mut all, mut batch_index) = (records(batch.header(), body), 0);
        while let Some(record) = all.next() {
            let record = record?;
            for (side, bytes) in sides.iter_mut().zip([record.key, record.value]) {
                if let (Some(side), Some(bytes)) = (side, bytes)
                    && let Some(message) = side.problem(bytes, record.headers)?
                {
                    let message = message.into();
                    errors.push(RecordError {
                        batch_index,
                        fault: RecordFault::Schema,
                        message,
                    });
                    break;
                }
            }
            if errors.len() == LISTED {
                break;
            }
            batch_index += 1;
            if record.headers.is_empty()
                && let [Some(key), Some(value)] = sides.each_ref().map(valid_beginning)
            {
                batch_index += all.skip_beginning_with(key, value);
            }
        }
        refusal(errors)
    };
    match Codec::from_id(batch.header().compression_id()) {
        None | Some(Codec::None) => check_all(batch.body()),
        // The size was checked when the batch was validated.
        Some(codec) => {
            compression::with_decompressed(codec, batch.body(), i32::MAX as usize, check_all)?
        }
    }
}

/// The bytes that make a key or a value valid, if some are known. The inner `None` is for a part that is not validated.
fn valid_beginning(side: &Option<Side<'_>>) -> Option<Option<[u8; 5]>> {
    match side.as_ref().map(|it| it.last_valid) {
        None => Some(None),
        Some(Some(SchemaId::Number(id))) => Some(Some(prefix(id))),
        Some(_) => None,
    }
}

fn refusal(record_errors: Vec<RecordError>) -> Result<(), Refusal> {
    let Some(first) = record_errors.first() else {
        return Ok(());
    };
    Err(Refusal {
        code: ErrorCode::InvalidRecord,
        message: first.message.clone(),
        record_errors,
    })
}

impl Side<'_> {
    fn problem(&mut self, bytes: &[u8], headers: Headers<'_>) -> Result<Option<String>, Refusal> {
        let Some(Framed { id, .. }) = Framed::find(self.part, bytes, headers.iter()) else {
            return Ok(Some(self.explained(
                "has no schema id; write it with a serializer of the schema registry",
            )));
        };
        if self.last_valid == Some(id) {
            return Ok(None);
        }
        if !self.verdicts.contains_key(&id) {
            let verdict = self.judge(id);
            self.verdicts.insert(id, verdict);
        }
        if self.parsed_bytes > PARSED_BYTES {
            let message = "the batch has too many different schemas; send smaller batches";
            return Err(Refusal::new(ErrorCode::MessageTooLarge, message));
        }
        let problem = self.verdicts[&id].as_ref().err();
        self.last_valid = problem.is_none().then_some(id);
        Ok(problem.map(|it| self.explained(it)))
    }

    fn explained(&self, problem: &str) -> String {
        let name = self.part;
        format!("the {name} {problem} (confluent.{name}.schema.validation)")
    }

    fn judge(&mut self, id: SchemaId) -> Result<(), String> {
        let (state, topic) = (self.scene.state, self.topic);
        let known = match id {
            SchemaId::Number(id) => state.with_id(DEFAULT_CONTEXT, id).next(),
            SchemaId::Guid(guid) => state.with_guid(guid).next(),
        };
        let known =
            known.ok_or_else(|| format!("has schema {id}, which is not in the registry"))?;
        let mut names = || {
            self.parsed_bytes += known.definition().text.len();
            let schema = self.scene.parse_stored(known);
            schema.map(|it| it.record_names()).unwrap_or_default()
        };
        let subjects = match self.strategy {
            SubjectStrategy::Topic => vec![self.part.subject(topic)],
            SubjectStrategy::Record => names(),
            SubjectStrategy::TopicRecord => {
                names().iter().map(|it| format!("{topic}-{it}")).collect()
            }
        };
        let number = match id {
            SchemaId::Number(id) => Some(id),
            SchemaId::Guid(_) => state.id_of(DEFAULT_CONTEXT, &known.content),
        };
        let has_it = |subject: &String| {
            let subject = state.alias(subject).unwrap_or_else(|| subject.clone());
            number.is_some_and(|id| {
                state
                    .with_id_in(&subject, id)
                    .any(|it| it.content.guid == known.content.guid)
            })
        };
        match subjects.first() {
            _ if subjects.iter().any(has_it) => Ok(()),
            Some(subject) => Err(format!(
                "has schema {id}, which is not a version of subject {subject}"
            )),
            None => Err(format!("has schema {id}, which has no record name")),
        }
    }
}
