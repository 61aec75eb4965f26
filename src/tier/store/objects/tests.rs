//! Tests of the repetition of requests, with a scripted store and a paused clock.

use std::collections::VecDeque;

use super::*;
use crate::store::open;
use klamm_base::config::bucket_url::BucketUrl;
use klamm_base::config::{BrokerConfig, Inputs, load};

const OBJECT: &[u8] = b"0123456789";
const LISTED: usize = 7;
const PAGE: usize = 3;

/// How an attempt ends after it has done this many bytes or names.
enum Step {
    Fails(usize, Failure),
    Hangs(usize),
}

fn busy(done: usize) -> Step {
    Step::Fails(done, Failure::Passing("busy".into()))
}

/// Attempts follow the steps. `None`, and all attempts after the steps, succeed.
struct Scripted {
    steps: Mutex<VecDeque<Option<Step>>>,
    attempts: Mutex<Vec<String>>,
}

impl Scripted {
    fn answer<T: Send + 'static>(
        &self,
        attempt: String,
        output: T,
        report: impl FnOnce(usize),
    ) -> ResponseFuture<T> {
        self.attempts.lock().push(attempt);
        match self.steps.lock().pop_front().flatten() {
            None => Box::pin(async { Ok(output) }),
            Some(Step::Fails(done, failure)) => {
                report(done);
                Box::pin(async { Err(failure) })
            }
            Some(Step::Hangs(done)) => {
                report(done);
                Box::pin(std::future::pending())
            }
        }
    }
}

impl Store for Scripted {
    fn put(&self, name: String, _: Bytes, _: Progress) -> ResponseFuture<()> {
        self.answer(name, (), drop)
    }

    fn get(
        &self,
        _: String,
        range: Option<Range<u64>>,
        progress: Progress,
    ) -> ResponseFuture<Bytes> {
        let asked = range.clone().unwrap_or(0..u64::MAX);
        let bytes = &OBJECT[asked.start as usize..OBJECT.len().min(asked.end as usize)];
        self.answer(format!("{range:?}"), bytes.into(), |done| {
            progress.begin_download(bytes.len() as u64);
            progress.downloaded(&bytes[..done]);
        })
    }

    fn list(
        &self,
        _: String,
        token: Option<String>,
        _: usize,
        _: Progress,
    ) -> ResponseFuture<Page> {
        let first = token.map_or(0, |it| it.parse().unwrap());
        let end = LISTED.min(first + PAGE);
        let objects = (first..end).map(|it| Listed {
            name: it.to_string(),
            bytes: 0,
        });
        let page = Page {
            objects: objects.collect(),
            next: (end < LISTED).then(|| end.to_string()),
        };
        self.answer(first.to_string(), page, drop)
    }

    fn delete(&self, names: Vec<String>, progress: Progress) -> ResponseFuture<()> {
        self.answer(names.concat(), (), |done| {
            names[..done].iter().for_each(|it| progress.deleted(it));
        })
    }
}

/// A request has two attempts without progress.
fn scripted<S: Into<Option<Step>>>(steps: impl IntoIterator<Item = S>) -> (Objects, Arc<Scripted>) {
    let store = Arc::new(Scripted {
        steps: Mutex::new(steps.into_iter().map(S::into).collect()),
        attempts: Mutex::default(),
    });
    let mut objects = Objects::new(store.clone(), Arc::default());
    objects.policy = RetryPolicy {
        silence: Duration::from_millis(1),
        failing: Duration::ZERO,
        least_attempts: 2,
    };
    (objects, store)
}

#[tokio::test]
async fn only_passing_failures_and_silence_are_repeated_and_not_for_ever() {
    let failed = |why: &str| Err(StoreError::Failed(why.into()));
    let denied = Step::Fails(0, Failure::Lasting("denied".into()));
    for (steps, attempts, result) in [
        (vec![busy(0)], 2, Ok(())),
        (vec![Step::Hangs(0)], 2, Ok(())),
        (vec![Step::Hangs(0), busy(0)], 2, failed("busy")),
        (vec![denied], 1, failed("denied")),
        (
            vec![Step::Fails(0, Failure::Missing)],
            1,
            Err(StoreError::Missing),
        ),
    ] {
        let (objects, store) = scripted(steps);
        assert_eq!(objects.put("a".into(), Bytes::new()).await, result);
        assert_eq!(store.attempts.lock().len(), attempts);
        assert_eq!(objects.trouble(), None);
    }
}

#[tokio::test]
async fn an_interrupted_download_continues_as_long_as_it_advances() {
    let (objects, store) = scripted([busy(2), Step::Hangs(3), busy(1)]);
    assert_eq!(objects.get("a".into(), None).await.unwrap(), OBJECT);
    assert_eq!(
        *store.attempts.lock(),
        ["None", "Some(2..10)", "Some(5..10)", "Some(6..10)"]
    );

    let (objects, store) = scripted([busy(1), busy(3)]);
    assert_eq!(objects.get("a".into(), Some(6..99)).await.unwrap(), "6789");
    assert_eq!(*store.attempts.lock(), ["Some(6..99)", "Some(7..10)"]);
}

#[tokio::test]
async fn a_deletion_is_repeated_for_the_remaining_objects() {
    let (objects, store) = scripted([busy(1), busy(1), busy(1)]);
    let names = ["a", "b", "c", "d"].map(String::from);
    assert_eq!(objects.delete(names.into()).await, Ok(()));
    assert_eq!(*store.attempts.lock(), ["abcd", "bcd", "cd", "d"]);
}

#[tokio::test]
async fn a_listing_repeats_only_the_failed_page_and_ends_at_its_limit() {
    let (objects, store) = scripted([None, Some(busy(0)), None, Some(Step::Hangs(0))]);
    assert_eq!(objects.list("f".into()).await.unwrap().len(), LISTED);
    assert_eq!(*store.attempts.lock(), ["0", "3", "3", "6", "6"]);

    store.attempts.lock().clear();
    assert_eq!(objects.list_some("f".into(), 4).await.unwrap().len(), 4);
    assert_eq!(*store.attempts.lock(), ["0", "3"]);
}

#[tokio::test]
async fn a_directory_lists_no_more_than_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let config = BrokerConfig::of(&load(Inputs::default()).unwrap());
    let store = open(&BucketUrl::Directory(dir.path().into()), &config.bucket).unwrap();
    for name in ["owner/a", "t/0/a", "t/0/b", "t/1/a", "t/1/b"] {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "").unwrap();
    }
    for (limit, found) in [(3, 3), (9, 4)] {
        let attempt = Attempt::begin(&Arc::default());
        let page = store.list("t".into(), None, limit, attempt.progress().clone());
        assert_eq!(page.await.unwrap().objects.len(), found);
    }
}

#[tokio::test]
async fn the_cause_of_a_repeat_is_known_while_its_request_runs() {
    let (mut objects, _) = scripted([busy(0), Step::Hangs(0)]);
    objects.policy = RetryPolicy::USUAL;
    let mut put = Box::pin(objects.put("a".into(), Bytes::new()));
    assert!(futures_util::poll!(&mut put).is_pending());
    assert_eq!(objects.trouble().unwrap().0, "busy");
    drop(put);
    assert_eq!(objects.trouble(), None);
}

/// For how long requests are repeated if each attempt fails after `attempt`.
fn repeated_for(policy: RetryPolicy, attempt: Duration) -> u64 {
    let mut failing_for = attempt;
    for failures in 1.. {
        let Some(pause) = policy.pause(failures, failing_for) else {
            break;
        };
        assert!(pause <= Duration::from_secs(1));
        failing_for += pause + attempt;
    }
    failing_for.as_secs()
}

#[test]
fn requests_outlast_half_a_minute_but_the_check_of_the_owner_gives_up_early() {
    let (usual, short) = (RetryPolicy::USUAL, RetryPolicy::SHORT);
    for attempt in [Duration::ZERO, usual.silence] {
        assert!((45..=150).contains(&repeated_for(usual, attempt)));
    }
    for attempt in [Duration::ZERO, short.silence] {
        assert!(repeated_for(short, attempt) <= 15);
    }
}
