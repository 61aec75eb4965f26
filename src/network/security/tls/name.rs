//! The name in a certificate as text, exactly as Java prints it (`X500Principal.getName`), because
//! ACLs and mapping rules are written for that form: `CN=alice,OU=Sales,O=Example,C=DE`. Pure.

use std::fmt::Write;

use x509_parser::asn1_rs::{Tag, ToDer};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// Attributes with a keyword (RFC 2253). Others are printed as a number.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

pub fn text(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> = name
        .iter_rdn()
        .map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+"))
        .collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let id = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id);
    match (keyword, value(attribute)) {
        (Some((_, keyword)), Some(value)) => format!("{keyword}={}", escaped(&value)),
        (keyword, _) => {
            let mut text = format!("{}=#", keyword.map_or(&*id, |(_, keyword)| keyword));
            let der = attribute.attr_value().to_der_vec().unwrap_or_default();
            for byte in der {
                let _ = write!(text, "{byte:02x}");
            }
            text
        }
    }
}

/// `None` if the value is no text.
fn value(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    Some(match attribute.attr_value().tag() {
        Tag::PrintableString | Tag::Utf8String | Tag::Ia5String | Tag::GeneralString => {
            String::from_utf8_lossy(bytes).into_owned()
        }
        Tag::TeletexString => bytes.iter().map(|byte| char::from(*byte)).collect(),
        Tag::BmpString => String::from_utf16be_lossy(bytes),
        _ => return None,
    })
}

fn escaped(value: &str) -> String {
    let is_blank = |c: char| c == ' ' || c == '\r';
    let begin = value.len() - value.trim_start_matches(is_blank).len();
    let end = value.trim_end_matches(is_blank).len();
    let mut text = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        match c {
            '\0' => text.push_str("\\00"),
            _ => {
                if ",=+<>#;\"\\".contains(c) || at < begin || at >= end {
                    text.push('\\');
                }
                text.push(c);
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rcgen::{CertificateParams, DnType, KeyPair};
    use x509_parser::parse_x509_certificate;
    use x509_parser::prelude::FromDer;

    use super::*;

    #[test]
    fn names_have_the_form_of_java() {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
        for (kind, value) in [
            (DnType::CountryName, "DE"),
            (DnType::OrganizationName, " Müller, \"Söhne\" + Co "),
            (DnType::CommonName, "alice"),
            (email, "a@b"),
        ] {
            params.distinguished_name.push(kind, value);
        }
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let (_, parsed) = parse_x509_certificate(certificate.der()).unwrap();
        assert_eq!(
            text(parsed.subject()),
            r#"1.2.840.113549.1.9.1=#0c03614062,CN=alice,O=\ Müller\, \"Söhne\" \+ Co\ ,C=DE"#
        );
    }

    /// The encoding of a name with one `CN`, whose value has this ASN.1 type.
    fn common_name(kind: u8, value: &[u8]) -> Vec<u8> {
        let element = |tag: u8, content: &[u8]| [&[tag, content.len() as u8], content].concat();
        let attribute = [element(0x06, &[0x55, 4, 3]), element(kind, value)].concat();
        element(0x30, &element(0x31, &element(0x30, &attribute)))
    }

    proptest! {
        #[test]
        fn no_value_looks_like_a_further_attribute(
            kind in prop_oneof![Just(12u8), Just(30), 1..31u8],
            value in prop::collection::vec(prop::sample::select(&b"a,+=\\ #\0\xc3\xbc\xd8"[..]), 0..8),
        ) {
            if let Ok((_, name)) = X509Name::from_der(&common_name(kind, &value)) {
                let text = text(&name);
                let bare = text.replace(r"\\", "").replace(r"\,", "").replace(r"\+", "");
                prop_assert!(bare.starts_with("CN=") && !bare.contains([',', '+']), "{}", text);
            }
        }
    }
}
