//! The encoding of ACLs, credentials, quotas and tokens.

use std::sync::Arc;

use crate::metadata::access::*;
use crate::metadata::wire::{DecodeError, Reader, Writer};

fn code(r: &mut Reader<'_>) -> Result<i8, DecodeError> {
    i8::try_from(r.i16()?).map_err(|_| DecodeError::OutOfRange)
}

pub(super) fn write_acl(w: &mut Writer<'_>, acl: &Acl) {
    w.i64(acl.resource.kind as i64);
    w.str(&acl.resource.name);
    w.i64(acl.resource.pattern as i64);
    w.str(&acl.principal);
    w.str(&acl.host);
    w.i64(acl.operation as i64);
    w.i64(acl.permission as i64);
}

pub(super) fn read_acl(r: &mut Reader<'_>) -> Result<Acl, DecodeError> {
    const BAD: DecodeError = DecodeError::OutOfRange;
    Ok(Acl {
        resource: AclResource {
            kind: AclResourceType::from_code(code(r)?).ok_or(BAD)?,
            name: r.text()?,
            pattern: PatternType::from_code(code(r)?).ok_or(BAD)?,
        },
        principal: r.text()?,
        host: r.text()?,
        operation: AclOperation::from_code(code(r)?).ok_or(BAD)?,
        permission: AclPermission::from_code(code(r)?).ok_or(BAD)?,
    })
}

pub(super) fn write_mechanism(w: &mut Writer<'_>, mechanism: ScramMechanism) {
    w.i64(mechanism as i64);
}

pub(super) fn read_mechanism(r: &mut Reader<'_>) -> Result<ScramMechanism, DecodeError> {
    ScramMechanism::from_code(code(r)?).ok_or(DecodeError::OutOfRange)
}

fn write_blob(w: &mut Writer<'_>, bytes: &[u8]) {
    w.uvarint(bytes.len() as u64);
    w.bytes(bytes);
}

fn read_blob(r: &mut Reader<'_>) -> Result<Vec<u8>, DecodeError> {
    let len = r.len(1)?;
    Ok(r.bytes(len)?.to_vec())
}

pub(super) fn write_credential(w: &mut Writer<'_>, credential: &ScramCredential) {
    write_blob(w, &credential.salt);
    write_blob(w, &credential.stored_key);
    write_blob(w, &credential.server_key);
    w.i64(i64::from(credential.iterations));
}

pub(super) fn read_credential(r: &mut Reader<'_>) -> Result<ScramCredential, DecodeError> {
    Ok(ScramCredential {
        salt: read_blob(r)?,
        stored_key: read_blob(r)?,
        server_key: read_blob(r)?,
        iterations: r.i32()?,
    })
}

pub(super) fn write_entity(w: &mut Writer<'_>, entity: &QuotaEntity) {
    for part in [&entity.user, &entity.client_id, &entity.ip] {
        w.option(part.as_ref(), |w, name| match name {
            QuotaName::Default => w.option(None, Writer::str),
            QuotaName::Named(name) => w.option(Some(&**name), Writer::str),
        });
    }
}

pub(super) fn read_entity(r: &mut Reader<'_>) -> Result<QuotaEntity, DecodeError> {
    let mut part = || {
        r.option(|r| {
            let name = r.option(Reader::text)?;
            Ok(name.map_or(QuotaName::Default, QuotaName::Named))
        })
    };
    Ok(QuotaEntity {
        user: part()?,
        client_id: part()?,
        ip: part()?,
    })
}

pub(super) fn write_limit(w: &mut Writer<'_>, limit: QuotaLimit) {
    w.bytes(&limit.0.to_be_bytes());
}

pub(super) fn read_limit(r: &mut Reader<'_>) -> Result<QuotaLimit, DecodeError> {
    let limit = f64::from_be_bytes(r.array()?);
    if limit.is_nan() {
        return Err(DecodeError::OutOfRange);
    }
    Ok(QuotaLimit(limit))
}

pub(super) fn write_token(w: &mut Writer<'_>, token: &DelegationToken) {
    w.str(&token.id);
    w.str(&token.owner);
    w.str(&token.requester);
    w.list(&token.renewers, |w, renewer| w.str(renewer));
    w.i64(token.issued_ms);
    w.i64(token.expires_ms);
    w.i64(token.max_ms);
}

pub(super) fn read_token(r: &mut Reader<'_>) -> Result<DelegationToken, DecodeError> {
    Ok(DelegationToken {
        id: r.text()?,
        owner: r.text()?,
        requester: r.text()?,
        renewers: r.list::<Arc<str>, _>(1, Reader::text)?,
        issued_ms: r.i64()?,
        expires_ms: r.i64()?,
        max_ms: r.i64()?,
    })
}
