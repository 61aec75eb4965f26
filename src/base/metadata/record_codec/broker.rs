//! The body of a RegisterBroker record: identity, endpoints, features, rack and log directories.
//! Flags are tagged fields. Also the defaults that a broker publishes.

use crate::metadata::broker::{BrokerRegistration, Endpoint, Roles, VersionRange, Voting};
use crate::metadata::defaults::NodeDefaults;
use crate::metadata::wire::{DecodeError, Reader, Writer};

mod tag {
    pub const FENCED: u64 = 0;
    pub const IN_CONTROLLED_SHUTDOWN: u64 = 1;
    /// Only in snapshots. In the log, the value is the offset of the record itself.
    pub const REGISTERED_AT: u64 = 2;
    pub const LAST_SERVED_EPOCH: u64 = 3;
    pub const ROLES: u64 = 4;
    pub const VOTING: u64 = 5;
}

pub fn write_broker(w: &mut Writer<'_>, broker: &BrokerRegistration) {
    w.i64(i64::from(broker.id));
    w.i64(broker.epoch);
    w.uuid(broker.incarnation_id);
    w.list(&broker.endpoints, |w, e| {
        w.str(&e.name);
        w.str(&e.host);
        w.uvarint(u64::from(e.port));
        w.i64(i64::from(e.security_protocol));
    });
    w.uvarint(broker.features.len() as u64);
    for (name, range) in &broker.features {
        w.str(name);
        w.i64(i64::from(range.min));
        w.i64(i64::from(range.max));
    }
    w.option(broker.rack.as_deref(), Writer::str);
    w.list(&broker.log_dirs, |w, dir| w.uuid(*dir));
    w.tagged(&[
        (tag::FENCED, broker.fenced, &|_| ()),
        (
            tag::IN_CONTROLLED_SHUTDOWN,
            broker.in_controlled_shutdown,
            &|_| (),
        ),
        (tag::REGISTERED_AT, broker.registered_at >= 0, &|w| {
            w.i64(broker.registered_at)
        }),
        (
            tag::LAST_SERVED_EPOCH,
            broker.last_served_epoch.is_some(),
            &|w| w.i64(broker.last_served_epoch.unwrap_or(-1)),
        ),
        (tag::ROLES, broker.roles != Roles::Both, &|w| {
            w.uvarint(broker.roles as u64)
        }),
        (tag::VOTING, broker.voting != Voting::Automatic, &|w| {
            w.uvarint(broker.voting as u64)
        }),
    ]);
}

pub fn read_broker(r: &mut Reader<'_>) -> Result<BrokerRegistration, DecodeError> {
    let mut broker = BrokerRegistration {
        id: r.i32()?,
        epoch: r.i64()?,
        incarnation_id: r.uuid()?,
        endpoints: r.list(4, |r| {
            Ok(Endpoint {
                name: r.text()?,
                host: r.text()?,
                port: u16::try_from(r.uvarint()?).map_err(|_| DecodeError::OutOfRange)?,
                security_protocol: r.i16()?,
            })
        })?,
        features: r.list(3, |r| {
            Ok((
                r.text()?,
                VersionRange {
                    min: r.i16()?,
                    max: r.i16()?,
                },
            ))
        })?,
        rack: r.option(Reader::text)?,
        log_dirs: r.list(16, Reader::uuid)?,
        fenced: false,
        in_controlled_shutdown: false,
        registered_at: -1,
        last_served_epoch: None,
        roles: Roles::Both,
        voting: Voting::Automatic,
    };
    r.tagged(|tag, field| {
        match tag {
            tag::FENCED => broker.fenced = true,
            tag::IN_CONTROLLED_SHUTDOWN => broker.in_controlled_shutdown = true,
            tag::REGISTERED_AT => broker.registered_at = field.i64()?,
            tag::LAST_SERVED_EPOCH => broker.last_served_epoch = Some(field.i64()?),
            tag::ROLES => {
                broker.roles = Roles::from_code(field.u8()?).ok_or(DecodeError::OutOfRange)?
            }
            tag::VOTING => {
                broker.voting = Voting::from_code(field.u8()?).ok_or(DecodeError::OutOfRange)?
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok(broker)
}

pub fn write_defaults(w: &mut Writer<'_>, defaults: &NodeDefaults) {
    w.i64(i64::from(defaults.broker_id));
    w.uvarint(defaults.values.len() as u64);
    for (key, value) in &defaults.values {
        w.str(key);
        w.str(value);
    }
}

pub fn read_defaults(r: &mut Reader<'_>) -> Result<NodeDefaults, DecodeError> {
    Ok(NodeDefaults {
        broker_id: r.i32()?,
        values: r.list(2, |r| Ok((r.str()?.to_owned(), r.str()?.to_owned())))?,
    })
}
