//! What an error of the library says about the store. Pure.

use std::error::Error;
use std::io;

use crate::store::cloud::response::{Rejection, word_after};
use klamm_network::security::tls::reason;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected(Rejection),
    /// The error for one object of a bulk delete. Azure names only the status.
    OfObject {
        code: String,
    },
    Tls {
        why: String,
        is_lasting: bool,
    },
    /// The result of [`Cause::text_of`]. It can contain credentials.
    Other(String),
}

fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    // The `source` of an I/O error skips the error that it wraps.
    std::iter::successors(Some(error), |error| {
        match error.downcast_ref::<io::Error>() {
            Some(error) => error.get_ref().map(|inner| inner as _),
            None => (*error).source(),
        }
    })
}

impl From<object_store::Error> for Cause {
    fn from(error: object_store::Error) -> Self {
        if let Some(rejection) = chain(&error).find_map(|it| it.downcast_ref::<Rejection>()) {
            return Self::Rejected(rejection.clone());
        }
        for error in chain(&error).filter_map(|it| it.downcast_ref::<io::Error>()) {
            if let Some(why) = reason::of_io(error) {
                let is_lasting = reason::is_lasting(error);
                return Self::Tls { why, is_lasting };
            }
        }
        Self::of_text(Self::text_of(&error))
    }
}

impl Cause {
    /// The texts of an error and its causes, one in each line.
    pub fn text_of(error: &(dyn Error + 'static)) -> String {
        chain(error).map(|cause| format!("{cause}\n")).collect()
    }

    pub(super) fn of_text(text: String) -> Self {
        if let Some(code) = word_after(&text, "(code: ") {
            return match code.parse() {
                // Azure has rejected the whole batch.
                Ok(status) if !text.contains("failed for key") => {
                    Self::Rejected(Rejection::Error {
                        status,
                        code: None,
                        region: None,
                    })
                }
                _ => Self::OfObject { code: code.into() },
            };
        }
        // S3 can send the error of a whole bulk delete with the status 200.
        match word_after(&text, "<Code>") {
            Some(code) => Self::Rejected(Rejection::Error {
                status: 200,
                code: Some(code.into()),
                region: None,
            }),
            None => Self::Other(text),
        }
    }

    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Rejected(Rejection::Error { code, .. }) => code.as_deref(),
            Self::OfObject { code } => Some(code),
            _ => None,
        }
    }

    /// A plain 404 is not enough: a proxy sends it while the store restarts.
    pub fn is_missing(&self) -> bool {
        matches!(self.code(), Some("NoSuchKey" | "BlobNotFound"))
            || matches!(self, Self::OfObject { code } if code == "404")
    }

    /// A bucket with Object Lock rejects a PUT without a checksum.
    pub fn may_need_checksum(&self) -> bool {
        matches!(self.code(), Some("InvalidRequest" | "MissingContentMD5"))
    }

    /// Stores and gateways reject an unknown request in many ways.
    pub fn may_lack_bulk_delete(&self) -> bool {
        matches!(
            self,
            Self::Rejected(Rejection::Error {
                status: 400 | 403..=405 | 501,
                ..
            })
        )
    }

    pub fn is_passing(&self) -> bool {
        match self {
            Self::Rejected(Rejection::Error { status, code, .. }) => {
                is_passing(*status, code.as_deref())
            }
            Self::Rejected(rejection) => *rejection == Rejection::Foreign,
            Self::OfObject { code } => match code.parse() {
                Ok(status) => is_passing(status, None),
                Err(_) => is_passing(200, Some(code)),
            },
            Self::Tls { is_lasting, .. } => !is_lasting,
            Self::Other(text) => !text.contains("proxy authorization required"),
        }
    }
}

pub(super) fn is_about_space(code: &str) -> bool {
    ["Quota", "StorageFull", "InsufficientStorage"]
        .iter()
        .any(|part| code.contains(part))
}

pub(super) fn is_passing(status: u16, code: Option<&str>) -> bool {
    match code {
        Some(
            "InternalError"
            | "ServiceUnavailable"
            | "SlowDown"
            | "RequestTimeout"
            | "OperationAborted"
            | "IncompleteBody"
            | "BadDigest"
            | "XAmzContentSHA256Mismatch"
            | "Throttling"
            | "ThrottlingException"
            | "KMS.ThrottlingException"
            | "IDPCommunicationError",
        ) => true,
        Some(code) if is_about_space(code) && status != 429 => false,
        None if status == 404 => true,
        // Not implemented, and no space.
        _ if matches!(status, 501 | 507) => false,
        _ => matches!(status, 408 | 429 | 500..),
    }
}
