//! The decoders that a user chooses, because the bytes do not tell their format. Pure.

use serde::Deserialize;

use super::protobuf;
use klamm_client::records::hex;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Binary {
    /// Big-endian with a sign, as Kafka's `LongSerializer` and `IntegerSerializer` write them.
    Long,
    Int,
    Uuid,
    /// Without a schema.
    Protobuf,
}

impl Binary {
    pub fn name(self) -> &'static str {
        match self {
            Self::Long => "long",
            Self::Int => "int",
            Self::Uuid => "uuid",
            Self::Protobuf => "protobuf",
        }
    }

    /// Replaces `out` with the text of a UUID, or with JSON. The error says why the bytes do not fit.
    pub fn decode(self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
        out.clear();
        let number = match self {
            Self::Long => i64::from_be_bytes(bytes.try_into().or(Err("a long has 8 bytes"))?),
            Self::Int => i32::from_be_bytes(bytes.try_into().or(Err("an int has 4 bytes"))?).into(),
            Self::Uuid => return uuid(bytes, out),
            Self::Protobuf => return protobuf::decode(bytes, out),
        };
        serde_json::to_writer(out, &number).expect("a vector takes every write");
        Ok(())
    }
}

fn uuid(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
    match bytes.len() {
        16 => {
            for (at, digit) in hex::digits(bytes).enumerate() {
                out.extend([8, 12, 16, 20].contains(&at).then_some(b'-'));
                out.push(digit);
            }
        }
        // Kafka's `UUIDSerializer` writes text.
        36 if bytes.iter().all(|it| it.is_ascii_hexdigit() || *it == b'-') => out.extend(bytes),
        _ => return Err("a UUID has 16 bytes"),
    }
    Ok(())
}
