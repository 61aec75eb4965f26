//! Reads whole objects, and tells a bad object from a store that fails.

use crate::format::FormatError;
use crate::format::index::Index;
use crate::format::manifest::Manifest;
use crate::format::names::{Folder, Kind, Object};
use crate::store::{Objects, StoreError};
use klamm_base::metadata::uploads::UploadName;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    #[error("it is missing")]
    Missing,
    #[error("it is damaged")]
    Damaged,
    /// The object may be intact.
    #[error("{0}")]
    Failed(String),
}

impl From<StoreError> for FetchError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Missing => Self::Missing,
            StoreError::Failed(why) => Self::Failed(why),
        }
    }
}

impl From<FormatError> for FetchError {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::Damaged => Self::Damaged,
            FormatError::Newer => Self::Failed(error.to_string()),
        }
    }
}

/// `None` if the object is missing or damaged.
pub fn if_intact<T>(fetched: Result<T, FetchError>) -> Result<Option<T>, StoreError> {
    match fetched {
        Ok(object) => Ok(Some(object)),
        Err(FetchError::Missing | FetchError::Damaged) => Ok(None),
        Err(FetchError::Failed(why)) => Err(StoreError::Failed(why)),
    }
}

impl Objects {
    pub(crate) async fn manifest(
        &self,
        folder: Folder,
        name: UploadName,
    ) -> Result<Manifest, FetchError> {
        let bytes = self
            .get(folder.path(Object::new(name, Kind::Manifest)), None)
            .await?;
        Ok(Manifest::decode(&bytes)?)
    }

    pub(crate) async fn index(
        &self,
        folder: Folder,
        name: UploadName,
    ) -> Result<Index, FetchError> {
        let bytes = self
            .get(folder.path(Object::new(name, Kind::Index)), None)
            .await?;
        let index = Index::decode(&bytes)?;
        (index.entry.name == name)
            .then_some(index)
            .ok_or(FetchError::Damaged)
    }
}
