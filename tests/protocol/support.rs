//! All requests, and random messages made with the decoder: a [`Dream`] is a buffer without
//! contents that invents the bytes that the decoder reads.
//!
//! The result has every field that the kafka-protocol crate knows for the version, with nulls,
//! tagged fields and nested arrays. This needs no list of fields that could be wrong.

use std::fmt::Debug;

use bytes::{Buf, Bytes, TryGetError};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::VersionRange;
use kafka_protocol::protocol::buf::ByteBuf;
use klamm_protocol::share_state::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use klamm_protocol::streams::StreamsGroupHeartbeatRequest;
use klamm_protocol::{ApiMessage, ApiRequest, shape};

pub use klamm_base::random::Random;

/// Called with every type of request.
pub trait Visit {
    fn visit<R>(&mut self)
    where
        R: ApiRequest + Debug + Default + PartialEq,
        R::Response: Debug + Default + PartialEq;
}

macro_rules! visit_each {
    ($($request:ident => $response:ident $(($($mark:tt)*))?;)*) => {
        pub fn visit_every_request(visit: &mut impl Visit) {
            $(visit.visit::<$request>();)*
        }
    };
}

klamm_protocol::each_request!(visit_each);

/// The versions that the table of shapes has for a request.
pub fn versions<R: ApiRequest>() -> std::ops::RangeInclusive<i16> {
    let VersionRange { min, max } =
        shape::supported_versions(R::KEY).expect("every request has a row");
    min..=max
}

/// A random message, always the same for one seed. Retries if the decoder rejects an invented null.
pub fn dream<M: ApiMessage>(seed: u64, version: i16) -> M {
    let mut random = Random(seed);
    for _ in 0..1000 {
        let nulls = if random.below(3) == 0 {
            0
        } else {
            random.below(30)
        };
        let long = if random.below(10) == 0 { 3 } else { 0 };
        let mut dream = Dream {
            random: Random(random.number()),
            nulls,
            long,
            inventions: 0,
            varint_goes_on: false,
        };
        if let Ok(message) = M::read(&mut dream, version) {
            return message;
        }
    }
    panic!("no valid message of version {version} in 1000 attempts");
}

pub fn encode<M: ApiMessage>(message: &M, version: i16) -> Vec<u8> {
    let mut bytes = Vec::new();
    message
        .write(&mut bytes, version)
        .unwrap_or_else(|e| panic!("version {version} does not encode: {e}"));
    bytes
}

struct Dream {
    random: Random,
    /// Chance in percent that a number can mean null.
    nulls: u64,
    /// Chance in percent that a number is 100 or more.
    long: u64,
    inventions: usize,
    varint_goes_on: bool,
}

impl Dream {
    /// A number that may be a length, a count, a tag or a value. After many numbers only small ones
    /// follow, so that the message ends.
    fn number(&mut self) -> i32 {
        self.inventions += 1;
        if self.inventions > 4000 {
            0
        } else if self.random.below(100) < self.nulls {
            -1
        } else if self.random.below(100) < self.long {
            100 + self.random.below(200) as i32
        } else {
            self.random.below(4) as i32
        }
    }
}

impl Buf for Dream {
    fn remaining(&self) -> usize {
        i32::MAX as usize
    }

    fn chunk(&self) -> &[u8] {
        unreachable!("a dream has no bytes to show")
    }

    fn advance(&mut self, _: usize) {
        unreachable!("a dream has no bytes to pass over")
    }

    fn try_copy_to_slice(&mut self, into: &mut [u8]) -> Result<(), TryGetError> {
        into.fill_with(|| self.random.number() as u8);
        Ok(())
    }

    /// A boolean, or a byte of a varint: lengths are encoded plus one, and 0 is null.
    fn try_get_u8(&mut self) -> Result<u8, TryGetError> {
        if std::mem::take(&mut self.varint_goes_on) {
            return Ok(1 + self.random.below(2) as u8);
        }
        let number = self.number() + 1;
        self.varint_goes_on = number >= 0x80;
        Ok(if self.varint_goes_on {
            number as u8 | 0x80
        } else {
            number as u8
        })
    }

    fn try_get_i8(&mut self) -> Result<i8, TryGetError> {
        Ok(self.random.below(4) as i8 - 1)
    }

    fn try_get_i16(&mut self) -> Result<i16, TryGetError> {
        Ok(self.number() as i16)
    }

    fn try_get_u16(&mut self) -> Result<u16, TryGetError> {
        Ok(self.random.number() as u16)
    }

    fn try_get_i32(&mut self) -> Result<i32, TryGetError> {
        Ok(self.number())
    }

    fn try_get_u32(&mut self) -> Result<u32, TryGetError> {
        Ok(self.random.number() as u32)
    }

    fn try_get_i64(&mut self) -> Result<i64, TryGetError> {
        Ok(self.random.number() as i64)
    }

    fn try_get_f64(&mut self) -> Result<f64, TryGetError> {
        Ok(self.random.below(1000) as f64)
    }
}

impl ByteBuf for Dream {
    fn peek_bytes(&mut self, range: std::ops::Range<usize>) -> Bytes {
        self.get_bytes(range.len())
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        (0..size)
            .map(|_| b'a' + self.random.below(26) as u8)
            .collect()
    }
}
