//! Where the objects are kept. Objects never change, so a store needs only four requests.
//!
//! A [`Store`] makes one attempt of a request. [`Objects`] repeats it, and ends an attempt that is silent.

mod cloud;
mod directory;
mod objects;
mod progress;
mod threads;
mod traffic;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

pub use self::objects::Objects;
pub use self::progress::Progress;
use self::threads::Threads;
use klamm_base::config::bucket_url::BucketUrl;
use klamm_base::config::def::bucket::BucketConfig;

pub(crate) const WRONG_RANGE: &str = "the object store does not return the requested range of an object, so consumers cannot read from it; make the object store and any proxy in front of it support the HTTP header Range, or copy the objects to another object store";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the object is missing")]
    Missing,
    /// The cause and what to do, without a capital or a full stop. It contains no credential.
    #[error("{0}")]
    Failed(String),
}

/// Why one attempt has failed. The texts are those of [`StoreError::Failed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The store itself says that the object does not exist.
    Missing,
    /// The same request may succeed soon.
    Passing(String),
    /// An operator must act.
    Lasting(String),
}

pub type ResponseFuture<T> = BoxFuture<'static, Result<T, Failure>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Relative to the listed folder.
    pub name: String,
    pub bytes: u64,
}

/// A part of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    pub objects: Vec<Listed>,
    /// The token of the next page.
    pub next: Option<String>,
}

/// Names are relative to the prefix of the URL. A request may take effect after its future was dropped.
pub trait Store: Send + Sync {
    /// The object is durable when this returns, and never visible in part.
    fn put(&self, name: String, bytes: Bytes, progress: Progress) -> ResponseFuture<()>;

    /// Returns fewer bytes than `range` if the object is shorter.
    fn get(
        &self,
        name: String,
        range: Option<Range<u64>>,
        progress: Progress,
    ) -> ResponseFuture<Bytes>;

    /// Objects below a folder, in any order. `folder` has no slash at its end. The caller needs no more than
    /// `limit` objects.
    fn list(
        &self,
        folder: String,
        token: Option<String>,
        limit: usize,
        progress: Progress,
    ) -> ResponseFuture<Page>;

    /// A missing object is no error.
    fn delete(&self, names: Vec<String>, progress: Progress) -> ResponseFuture<()>;
}

/// Sends no request. The result has threads of its own.
pub fn open(url: &BucketUrl, config: &BucketConfig) -> Result<Arc<dyn Store>, String> {
    let threads = Threads::start()?;
    Ok(match url {
        BucketUrl::Cloud {
            provider,
            bucket,
            prefix,
        } => Arc::new(cloud::Cloud::open(
            *provider, bucket, prefix, config, threads,
        )?),
        BucketUrl::Directory(root) => Arc::new(directory::Directory::new(root, threads)),
    })
}
