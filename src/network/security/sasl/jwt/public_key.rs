//! One key of a key set (JWK, RFC 7517), in the spellings that providers use and Kafka reads. Pure.

use jsonwebtoken::DecodingKey;
use serde_json::Value;

use klamm_base::base64;

#[derive(Debug)]
pub(super) struct PublicKey {
    pub id: Option<String>,
    /// The only algorithm for which the issuer uses the key.
    pub algorithm: Option<String>,
    pub key: DecodingKey,
}

impl PublicKey {
    /// `None` if the key is not for signatures.
    pub(super) fn of(jwk: &Value) -> Result<Option<Self>, String> {
        let text = |name: &str| jwk[name].as_str();
        let operations = jwk["key_ops"].as_array();
        if text("use").is_some_and(|purpose| purpose != "sig")
            || operations.is_some_and(|all| !all.iter().any(|one| one == "verify" || one == "sign"))
        {
            return Ok(None);
        }
        let key = match (text("kty").unwrap_or_default(), text("crv")) {
            ("RSA", _) => {
                let (modulus, exponent) = (number(jwk, "n")?, number(jwk, "e")?);
                if !(256..=1024).contains(&modulus.len()) {
                    return Err("an RSA key must have 2048 to 8192 bits".into());
                }
                DecodingKey::from_rsa_raw_components(&modulus, &exponent)
            }
            ("EC", Some("P-256")) => DecodingKey::from_ec_der(&point(jwk, 32)?),
            ("EC", Some("P-384")) => DecodingKey::from_ec_der(&point(jwk, 48)?),
            ("OKP", Some("Ed25519")) => DecodingKey::from_ed_der(&bytes(jwk, "x")?),
            _ => return Err("klamm supports only RSA, EC on P-256 or P-384, and Ed25519".into()),
        };
        Ok(Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            key,
        }))
    }
}

/// Accepts both alphabets of base64, padding and line ends.
fn bytes(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    let decoded = jwk[name].as_str().and_then(|text| {
        let text: String = text.split_whitespace().collect();
        base64::decode(&text.replace('-', "+").replace('_', "/"))
    });
    decoded.ok_or_else(|| format!("its field {name} is missing or is not base64"))
}

/// A number without leading zeros. Java's `BigInteger` adds one for the sign.
fn number(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    let bytes = bytes(jwk, name)?.into_iter();
    Ok(bytes.skip_while(|byte| *byte == 0).collect())
}

/// The uncompressed form of a point whose coordinates have `size` bytes.
fn point(jwk: &Value, size: usize) -> Result<Vec<u8>, String> {
    let mut point = vec![4];
    for name in ["x", "y"] {
        let coordinate = number(jwk, name)?;
        let zeros = size.checked_sub(coordinate.len());
        let zeros = zeros.ok_or_else(|| format!("its field {name} is too long"))?;
        point.resize(point.len() + zeros, 0);
        point.extend(coordinate);
    }
    Ok(point)
}
