//! The integers of variable length that Avro and Protobuf share. Pure.

pub use prost::encoding::encode_varint as write;

use crate::fault::{Outcome, fault};

pub fn read(input: &mut &[u8]) -> Outcome<u64> {
    let problem = |_| fault("the record ends early, or a number has more than 64 bits");
    prost::encoding::decode_varint(input).map_err(problem)
}

pub fn write_signed(number: i64, out: &mut Vec<u8>) {
    write(zigzag(number), out);
}

pub fn zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63) as u64
}

pub fn unzigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}
