//! A `.proto` file as it was written. The canonical text keeps details that a descriptor loses: the
//! spelling of types and numbers, the order of options, and options that no import defines.

pub const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

#[derive(Default)]
pub struct File {
    pub syntax: Option<String>,
    pub package: Option<String>,
    /// The paths, in the order of the text.
    pub imports: Vec<(ImportKind, String)>,
    /// The options, messages, enums and `extend` blocks at the top level.
    pub body: Message,
    pub services: Vec<Service>,
}

impl File {
    pub fn is_proto3(&self) -> bool {
        self.syntax.as_deref() == Some("proto3")
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImportKind {
    Plain,
    Weak,
    Public,
}

/// Whether every registry knows the file of an import.
pub fn is_built_in(path: &str) -> bool {
    let folders = ["google/protobuf/", "google/type/", "confluent/"];
    folders.iter().any(|it| path.starts_with(it))
}

#[derive(Default)]
pub struct Message {
    /// The offset in the text, for errors.
    pub at: usize,
    pub name: String,
    pub options: Vec<Setting>,
    pub reserved: Vec<Ranges>,
    pub fields: Vec<Field>,
    pub oneofs: Vec<Block>,
    pub extension_ranges: Vec<Ranges>,
    pub extends: Vec<Block>,
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
}

impl Message {
    /// The fields of a record, each with the position of its oneof.
    pub fn members(&self) -> impl Iterator<Item = (&Field, Option<usize>)> {
        let oneofs = self.oneofs.iter().enumerate();
        let chosen = oneofs.flat_map(|(i, it)| it.fields.iter().map(move |field| (field, Some(i))));
        self.fields.iter().map(|field| (field, None)).chain(chosen)
    }

    /// The bodies of the groups that are declared here.
    pub fn groups(&self) -> impl Iterator<Item = &Message> {
        let blocks = self.oneofs.iter().chain(&self.extends);
        let fields = self.fields.iter().chain(blocks.flat_map(|it| &it.fields));
        fields.filter_map(|field| match &field.kind {
            Written::Group(body) => Some(&**body),
            _ => None,
        })
    }
}

/// A `oneof` or an `extend`.
#[derive(Default)]
pub struct Block {
    pub at: usize,
    pub name: String,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
}

pub struct Field {
    pub at: usize,
    pub label: Option<Label>,
    pub kind: Written,
    pub name: String,
    pub number: i32,
    /// `default` and `json_name` are last, in this order.
    pub options: Vec<Setting>,
}

/// The type of a field.
pub enum Written {
    Name(String),
    Map(String, String),
    Group(Box<Message>),
}

/// The values are those of a descriptor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Label {
    Optional = 1,
    Required = 2,
    Repeated = 3,
}

impl Label {
    pub const ALL: [Self; 3] = [Self::Optional, Self::Required, Self::Repeated];

    pub fn name(self) -> &'static str {
        ["optional", "required", "repeated"][self as usize - 1]
    }
}

#[derive(Default)]
pub struct Enum {
    pub at: usize,
    pub name: String,
    pub options: Vec<Setting>,
    pub reserved: Vec<Ranges>,
    pub constants: Vec<Constant>,
}

pub struct Constant {
    pub at: usize,
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

/// One `reserved` or `extensions` statement.
pub struct Ranges {
    pub items: Vec<Range>,
    pub options: Vec<Setting>,
}

pub enum Range {
    /// The first number, and the last one if it was written.
    Numbers(i32, Option<i32>),
    Name(String),
}

#[derive(Default)]
pub struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub methods: Vec<Method>,
}

pub struct Method {
    pub at: usize,
    pub name: String,
    /// The request and the response: whether it is a stream, and its type.
    pub ends: [(bool, String); 2],
    pub options: Vec<Setting>,
}

/// An option. `(a.b).c = 1` has the name `a.b`, is custom, and has the path `c`.
#[derive(Clone)]
pub struct Setting {
    pub name: String,
    pub custom: bool,
    pub path: Vec<String>,
    pub value: Value,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Value {
    Text(String),
    /// A string that needs escapes. Each character stands for one byte.
    Bytes(String),
    /// A number, a boolean or a constant.
    Word(String),
    List(Vec<Value>),
    Map(Vec<(String, Value)>),
}

impl Setting {
    /// The value with the path turned into nested maps.
    pub fn nested_value(&self) -> Value {
        let wrap = |value, key: &String| Value::Map(vec![(key.clone(), value)]);
        self.path.iter().rev().fold(self.value.clone(), wrap)
    }
}

/// The value of a standard option, if it is a string or a word.
pub fn setting<'a>(options: &'a [Setting], name: &str) -> Option<&'a str> {
    let found = options.iter().rfind(|it| !it.custom && it.name == name)?;
    match &found.value {
        Value::Text(text) | Value::Bytes(text) | Value::Word(text) => Some(text),
        _ => None,
    }
}

/// The values are those of a descriptor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scalar {
    Double = 1,
    Float = 2,
    Int64 = 3,
    Uint64 = 4,
    Int32 = 5,
    Fixed64 = 6,
    Fixed32 = 7,
    Bool = 8,
    String = 9,
    Bytes = 12,
    Uint32 = 13,
    Sfixed32 = 15,
    Sfixed64 = 16,
    Sint32 = 17,
    Sint64 = 18,
}

impl Scalar {
    pub const ALL: [(Self, &str); 15] = [
        (Self::Double, "double"),
        (Self::Float, "float"),
        (Self::Int64, "int64"),
        (Self::Uint64, "uint64"),
        (Self::Int32, "int32"),
        (Self::Fixed64, "fixed64"),
        (Self::Fixed32, "fixed32"),
        (Self::Bool, "bool"),
        (Self::String, "string"),
        (Self::Bytes, "bytes"),
        (Self::Uint32, "uint32"),
        (Self::Sfixed32, "sfixed32"),
        (Self::Sfixed64, "sfixed64"),
        (Self::Sint32, "sint32"),
        (Self::Sint64, "sint64"),
    ];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|it| it.1 == name).map(|it| it.0)
    }

    pub fn name(self) -> &'static str {
        let found = Self::ALL.iter().find(|it| it.0 == self);
        found.expect("every scalar is listed").1
    }
}

/// Reads a decimal, hexadecimal or octal integer.
pub fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |rest| (-1, rest));
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', ..] => (8, digits),
        _ => (10, digits),
    };
    let magnitude = u64::from_str_radix(digits, radix).ok()?;
    Some(sign * i128::from(magnitude))
}

/// The default of a numeric field, in a spelling that every library reads as protoc does.
pub fn numeric_default(written: &str, scalar: Scalar) -> String {
    let whole = integer(written);
    let decimal = whole.map_or(written.into(), |it| it.to_string());
    let number = match (scalar, decimal.parse::<f64>()) {
        (Scalar::Double, Ok(number)) => number,
        (Scalar::Float, Ok(number)) => f64::from(number as f32),
        _ => return decimal,
    };
    let sign = if written.starts_with('-') { "-" } else { "" };
    if number.is_nan() {
        "nan".into()
    } else if number.is_infinite() {
        format!("{sign}inf")
    } else if number == 0.0 && written != "0" {
        format!("{sign}0.0")
    } else if decimal.len() > 40 {
        // A normalized text has no exponents, and Protobuf's library for Python takes only 63 characters.
        format!("{number:e}")
    } else {
        decimal
    }
}

/// `order_id` becomes `orderId`, or `OrderId` with `capital`.
pub fn camel_case(name: &str, mut capital: bool) -> String {
    let mut out = String::with_capacity(name.len());
    for c in name.chars() {
        if c != '_' {
            out.push(if capital { c.to_ascii_uppercase() } else { c });
        }
        capital = c == '_';
    }
    out
}

/// The default of a `bytes` field. Each character is one byte, in [`Value::Bytes`] and in the text that
/// Confluent's registry stores. A text with wider characters is UTF-8.
pub fn bytes(text: &str) -> Vec<u8> {
    let narrow: Result<_, _> = text.chars().map(u8::try_from).collect();
    narrow.unwrap_or_else(|_| text.into())
}
