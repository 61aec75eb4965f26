//! The types that need no reference: `google/protobuf/*`, `google/type/*` and `confluent/*`.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, ReflectMessage};

use super::text::parser::parse;
use super::tree::File;
use super::types::{Id, Kind, ROOT, Types};
use super::{descriptor, linker};

pub struct Builtin {
    pub types: Types,
    /// The descriptors of descriptors, with Confluent's options.
    pub pool: DescriptorPool,
}

impl Builtin {
    /// The messages at the top level of a file in `google/protobuf`.
    pub fn messages_of(&self, path: &str) -> Vec<Id> {
        let Some(file) = self.pool.get_file_by_name(path) else {
            return Vec::new();
        };
        let kinds = file
            .messages()
            .map(|it| self.types.kind(ROOT, it.full_name()));
        let ids = kinds.filter_map(|kind| match kind {
            Kind::Message(id) => Some(id),
            _ => None,
        });
        ids.collect()
    }
}

pub static BUILTIN: LazyLock<Builtin> = LazyLock::new(|| {
    let mut pool = DescriptorPool::global();
    let mut types = Types::new();
    for file in pool.files() {
        let text = descriptor::to_text(&file.file_descriptor_proto().transcode_to_dynamic());
        add(&mut types, &text.expect("Google's descriptors are valid"));
    }
    add(&mut types, GOOGLE_TYPES);
    add(&mut types, CONFLUENT_TYPES);
    let meta = add(&mut types, CONFLUENT_META);
    let meta = descriptor::serialize("confluent/meta.proto", &meta, &[], &types, &pool);
    pool.decode_file_descriptor_proto(&meta[..])
        .expect("Confluent's options are valid");
    Builtin { types, pool }
});

fn add(types: &mut Types, text: &str) -> File {
    let linked = parse(text).and_then(|file| match linker::add(types, &file)?.flaw {
        Some(flaw) => Err(flaw),
        None => Ok(file),
    });
    linked.unwrap_or_else(|flaw| panic!("built-in file, {}", flaw.located(text)))
}

/// `params` is a map in the original. A list has the same bytes, and keeps its order.
const CONFLUENT_META: &str = r#"syntax = "proto3"; package confluent;
import "google/protobuf/descriptor.proto";
message Meta {
  string doc = 1; repeated ParamsEntry params = 2; repeated string tags = 3; repeated Rule rules = 4;
  message ParamsEntry { optional string key = 1; optional string value = 2; }
}
message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
extend google.protobuf.FileOptions { Meta file_meta = 1088; }
extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"#;

const CONFLUENT_TYPES: &str = r#"syntax = "proto3"; package confluent.type;
message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }
message Variant { bytes metadata = 1; bytes value = 2; }"#;

const GOOGLE_TYPES: &str = r#"syntax = "proto3"; package google.type;
enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4;
  QUARTER = 5; HALF = 6; YEAR = 7; }
message Color { float red = 1; float green = 2; float blue = 3; protobuf.FloatValue alpha = 4; }
message Date { int32 year = 1; int32 month = 2; int32 day = 3; }
message DateTime { int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5;
  int32 seconds = 6; int32 nanos = 7;
  oneof time_offset { protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
message TimeZone { string id = 1; string version = 2; }
enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4;
  FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }
message Decimal { string value = 1; }
message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }
message Fraction { int64 numerator = 1; int64 denominator = 2; }
message Interval { protobuf.Timestamp start_time = 1; protobuf.Timestamp end_time = 2; }
message LatLng { double latitude = 1; double longitude = 2; }
message LocalizedText { string text = 1; string language_code = 2; }
message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }
enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6;
  JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }
message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }
  oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }
message PostalAddress { int32 revision = 1; string region_code = 2; string language_code = 3;
  string postal_code = 4; string sorting_code = 5; string administrative_area = 6; string locality = 7;
  string sublocality = 8; repeated string address_lines = 9; repeated string recipients = 10;
  string organization = 11; }
message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }
message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }"#;
