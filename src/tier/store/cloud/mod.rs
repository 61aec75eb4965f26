//! A store of Amazon, Azure or Google, or one with the interface of S3. The library signs the requests.

mod clients;
mod explain;
mod http;
mod response;
mod settings;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStoreExt};

use self::clients::{Client, Clients};
use self::explain::Cause;
use self::response::Expected;
use super::threads::Threads;
use super::{Failure, Listed, Page, Progress, ResponseFuture, Store};
use klamm_base::config::bucket_url::Provider;
use klamm_base::config::def::bucket::BucketConfig;

/// The usual size of a page of a listing. Stores reject requests for much larger ones.
const PAGE_OBJECTS: usize = 1000;
const PARALLEL_DELETES: usize = 16;

pub(super) struct Cloud {
    bucket: Arc<Bucket>,
    threads: Threads,
}

struct Bucket {
    provider: Provider,
    prefix: String,
    clients: Clients,
    /// Some stores reject checksums, so they are sent only after the store has demanded one.
    needs_checksums: AtomicBool,
    lacks_bulk_delete: AtomicBool,
}

impl Cloud {
    pub fn open(
        provider: Provider,
        bucket: &str,
        prefix: &str,
        config: &BucketConfig,
        threads: Threads,
    ) -> Result<Self, String> {
        let bucket = Bucket {
            provider,
            prefix: prefix.to_owned(),
            clients: Clients::new(provider, bucket, config)?,
            needs_checksums: AtomicBool::new(false),
            // Google deletes in bulk only through another API than the one for objects.
            lacks_bulk_delete: AtomicBool::new(provider == Provider::Google),
        };
        Ok(Self {
            bucket: Arc::new(bucket),
            threads,
        })
    }

    fn run<T: Send + 'static>(
        &self,
        expected: Expected,
        progress: Progress,
        request: impl Future<Output = Result<T, Cause>> + Send + 'static,
    ) -> ResponseFuture<T> {
        let bucket = self.bucket.clone();
        self.threads.run(async move {
            // The library keeps them for the request. A separate step shows whose error it is.
            let credentials = (bucket.clients.fetch_credentials)().await;
            credentials.map_err(|error| {
                explain::of_credentials(bucket.provider, &Cause::text_of(&error))
            })?;
            let result = http::watched(expected, progress, request).await;
            result.map_err(|cause| explain::of_request(bucket.provider, &cause))
        })
    }
}

impl Store for Cloud {
    fn put(&self, name: String, bytes: Bytes, progress: Progress) -> ResponseFuture<()> {
        let bucket = self.bucket.clone();
        self.run(Expected::Anything, progress, async move {
            bucket.put(&name, bytes).await
        })
    }

    fn get(
        &self,
        name: String,
        range: Option<Range<u64>>,
        progress: Progress,
    ) -> ResponseFuture<Bytes> {
        let bucket = self.bucket.clone();
        let answer = self.run(Expected::Object, progress.clone(), async move {
            match bucket.get(&name, range, &progress).await {
                Err(cause) if cause.is_missing() => Ok(None),
                Err(cause) if cause.code() == Some("InvalidRange") => Ok(Some(Bytes::new())),
                result => result.map(Some),
            }
        });
        Box::pin(async move { answer.await?.ok_or(Failure::Missing) })
    }

    fn list(
        &self,
        folder: String,
        token: Option<String>,
        limit: usize,
        progress: Progress,
    ) -> ResponseFuture<Page> {
        let bucket = self.bucket.clone();
        self.run(Expected::Listing, progress, async move {
            bucket.list(&folder, token, limit).await
        })
    }

    fn delete(&self, names: Vec<String>, progress: Progress) -> ResponseFuture<()> {
        let bucket = self.bucket.clone();
        self.run(Expected::Anything, progress.clone(), async move {
            bucket.delete(names, &progress).await
        })
    }
}

impl Bucket {
    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Cause> {
        let path = self.path(name);
        let put = async |client: &dyn Client| {
            let put = client.put(&path, bytes.clone().into()).await;
            put.map(drop).map_err(Cause::from)
        };
        let Some(fallback) = &self.clients.fallback else {
            return put(&*self.clients.usual).await;
        };
        if !self.needs_checksums.load(Relaxed) {
            match put(&*self.clients.usual).await {
                Err(cause) if cause.may_need_checksum() => {}
                result => return result,
            }
        }
        put(&**fallback).await?;
        self.needs_checksums.store(true, Relaxed);
        Ok(())
    }

    async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        progress: &Progress,
    ) -> Result<Bytes, Cause> {
        let options = GetOptions::default().with_range(range);
        let found = self
            .clients
            .usual
            .get_opts(&self.path(name), options)
            .await?;
        progress.begin_download(found.range.end - found.range.start);
        let mut pieces = found.into_stream();
        while let Some(piece) = pieces.try_next().await? {
            progress.downloaded(&piece);
        }
        Ok(progress.take_done().bytes.into())
    }

    async fn list(&self, folder: &str, token: Option<String>, limit: usize) -> Result<Page, Cause> {
        let prefix = format!("{}/", self.path(folder));
        let options = PaginatedListOptions {
            max_keys: (limit < PAGE_OBJECTS).then_some(limit),
            page_token: token,
            ..PaginatedListOptions::default()
        };
        let page = self
            .clients
            .usual
            .list_paginated(Some(&prefix), options)
            .await?;
        let objects = page.result.objects.iter().filter_map(|object| {
            Some(Listed {
                name: object.location.as_ref().strip_prefix(&prefix)?.to_owned(),
                bytes: object.size,
            })
        });
        Ok(Page {
            objects: objects.collect(),
            next: page.page_token.filter(|token| !token.is_empty()),
        })
    }

    async fn delete(&self, names: Vec<String>, progress: &Progress) -> Result<(), Cause> {
        if self.lacks_bulk_delete.load(Relaxed) {
            return self.delete_singly(names, progress).await;
        }
        match self.delete_in_bulk(&names, progress).await {
            Err(cause) if cause.may_lack_bulk_delete() && self.clients.fallback.is_some() => {
                self.delete_singly(names, progress).await?;
                self.lacks_bulk_delete.store(!cause.is_passing(), Relaxed);
                Ok(())
            }
            result => result,
        }
    }

    async fn delete_in_bulk(&self, names: &[String], progress: &Progress) -> Result<(), Cause> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut results = self
            .clients
            .usual
            .delete_stream(stream::iter(paths).boxed());
        let mut failure: Option<Cause> = None;
        while let Some(result) = results.next().await {
            match result.map_err(Cause::from) {
                Ok(path) => {
                    let name = path.as_ref().strip_prefix(&self.prefix).unwrap_or_default();
                    progress.deleted(name.trim_start_matches('/'));
                }
                Err(cause) if cause.is_missing() => {}
                // A lasting cause takes precedence.
                Err(cause) => failure = failure.filter(|it| !it.is_passing()).or(Some(cause)),
            }
        }
        failure.map_or(Ok(()), Err)
    }

    async fn delete_singly(&self, names: Vec<String>, progress: &Progress) -> Result<(), Cause> {
        let client = self
            .clients
            .fallback
            .as_ref()
            .unwrap_or(&self.clients.usual);
        let deletes = stream::iter(names).map(|name| async move {
            match client.delete(&self.path(&name)).await.map_err(Cause::from) {
                Err(cause) if !cause.is_missing() => return Err(cause),
                _ => progress.deleted(&name),
            }
            Ok(())
        });
        deletes
            .buffer_unordered(PARALLEL_DELETES)
            .try_collect()
            .await
    }
}
