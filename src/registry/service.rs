//! Runs decisions: chooses the state for them, gives them a thread if they need one, and writes their
//! records.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use crate::audit;
use crate::decide::cache::Cache;
use crate::decide::scene::{Age, Decision, Scene};
use crate::model::record::Record;
use crate::store::reader::{Reader, View};
use crate::store::writer::Writer;
use crate::{capacity, events};
use klamm_base::ErrorCode;
use klamm_broker::api::audit::UNRECORDED;
use klamm_broker::api::session::Session;
use klamm_network::quota::QuotaKind;
use klamm_web::{Error, Node, Threads, UserPermits, quota};

/// Most decisions that do long work at the same time.
const THREADS: usize = 4;
/// Long enough for an election, and shorter than the timeout of usual HTTP clients.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest part of that time in which a change waits for the produce quota of its caller.
const THROTTLE_MAX: Duration = Duration::from_secs(10);

/// How recent the state must be for a success without records. Errors and changes always need the
/// current state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The answer does not depend on the state.
    Nothing,
    /// An answer never changes, so any state will do.
    Any,
    /// The current state, unless the leader does not respond.
    Recent,
    Current,
}

/// May run several times.
pub type Work<T> = Arc<dyn Fn(&Scene) -> Result<Decision<T>, Error> + Send + Sync>;

pub struct Service {
    pub reader: Reader,
    writer: Mutex<Writer>,
    /// A user has one change at a time, so that each is charged before the next one begins.
    write_permits: UserPermits,
    pub cache: Arc<Cache>,
    threads: Threads,
}

struct Job<T> {
    session: Arc<Session>,
    work: Work<T>,
}

impl Service {
    pub fn new(node: &Arc<Node>) -> Self {
        Self {
            reader: Reader::new(node),
            writer: Mutex::new(Writer::new(node)),
            write_permits: UserPermits::new(1),
            cache: Arc::default(),
            threads: Threads::new(THREADS),
        }
    }

    pub async fn run<T: Send + 'static>(
        &self,
        session: &Arc<Session>,
        need: Need,
        work: Work<T>,
    ) -> Result<T, Error> {
        let session = session.clone();
        let job = Arc::new(Job { session, work });
        if need == Need::Nothing {
            return Ok(self
                .decide(&job, &Arc::default(), Age::Current)
                .await?
                .answer);
        }
        if need == Need::Any
            && let Some(answer) = self.answer_from_memory(&job, Age::Unchecked).await
        {
            return Ok(answer);
        }
        let view = match self.reader.try_catch_up().await {
            Ok(view) => view,
            Err(_) => {
                if need != Need::Current
                    && let Some(answer) = self.answer_from_memory(&job, Age::Outdated).await
                {
                    return Ok(answer);
                }
                self.reader.catch_up().await?
            }
        };
        let decision = self.decide(&job, &view, Age::Current).await?;
        match decision.records.is_empty() {
            true => Ok(decision.answer),
            // Boxed, so that reads do not carry the large future of a write.
            false => Box::pin(self.write(&job, view, decision)).await,
        }
    }

    async fn answer_from_memory<T: Send + 'static>(
        &self,
        job: &Arc<Job<T>>,
        age: Age,
    ) -> Option<T> {
        let decision = self.decide(job, &self.reader.view()?, age).await.ok()?;
        decision.records.is_empty().then_some(decision.answer)
    }

    async fn write<T: Send + 'static>(
        &self,
        job: &Arc<Job<T>>,
        mut view: Arc<View>,
        mut decision: Decision<T>,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let permit = timeout_at(deadline, self.write_permits.take(&job.session)).await;
        let _permit = permit.map_err(|_| timed_out(None))?;
        charge(&job.session, &decision.records, deadline).await?;
        let writer = timeout_at(deadline, self.writer.lock()).await;
        let mut writer = writer.map_err(|_| timed_out(None))?;
        writer.obstacle = None;
        let change = job
            .session
            .begin_change("AlterSchemas", || audit::resources_of(&decision.records));
        let mut change = change.await.map_err(|_| Error::new(50003, UNRECORDED))?;
        let attempts = async {
            while !decision.records.is_empty()
                && let Some(newer) = writer.write(&self.reader, &view, &decision.records).await?
            {
                view = newer;
                decision = self.decide(job, &view, Age::Current).await?;
            }
            for event in events::of_deletions(&decision.records) {
                job.session
                    .broker
                    .events()
                    .record(event.by(job.session.actor()));
            }
            // Another node may have registered a version in the meantime.
            change.replace_resources(|| audit::resources_of(&decision.records));
            Ok(decision.answer)
        };
        let attempts = self.reader.node.stop().run_until_cancelled(attempts);
        let result: Option<Result<T, Error>> = timeout_at(deadline, attempts).await.ok().flatten();
        match &result {
            Some(Ok(_)) => {}
            // The records may be in the log, although the write has failed.
            Some(Err(error)) if error.status().is_server_error() => {
                change.fail(ErrorCode::UnknownServerError.code())
            }
            Some(Err(_)) => change.fail(ErrorCode::InvalidRequest.code()),
            None => change.fail(ErrorCode::RequestTimedOut.code()),
        }
        change.finish();
        result.unwrap_or_else(|| Err(timed_out(writer.obstacle.take())))
    }

    async fn decide<T: Send + 'static>(
        &self,
        job: &Arc<Job<T>>,
        view: &Arc<View>,
        age: Age,
    ) -> Result<Decision<T>, Error> {
        if let Some(result) = job.run(view, &self.cache, age, false) {
            return result;
        }
        let (job, view, cache) = (job.clone(), view.clone(), self.cache.clone());
        let work = move || {
            let result = job.run(&view, &cache, age, true);
            result.expect("work that has a thread does not ask for one")
        };
        self.threads.run(work).await?
    }
}

impl<T> Job<T> {
    /// `None` if the work needs a thread.
    fn run(
        &self,
        view: &View,
        cache: &Cache,
        age: Age,
        has_thread: bool,
    ) -> Option<Result<Decision<T>, Error>> {
        let broker = &self.session.broker;
        let image = broker.metadata.image();
        let scene = Scene {
            state: &view.state,
            age,
            kept_ids: image.schema_ids(),
            max_bytes: broker.config().http.registry_max_bytes as usize,
            session: Some(&self.session),
            cache,
            has_thread,
            needs_thread: Cell::new(false),
        };
        let result = (self.work)(&scene).and_then(|decision| {
            if decision.records.iter().any(capacity::grows) {
                scene.take_thread()?;
                capacity::check(scene.state, &decision.records, scene.max_bytes)?;
            }
            Ok(decision)
        });
        (!scene.needs_thread.get()).then_some(result)
    }
}

/// The writer has the rights of the node, which has no quotas.
async fn charge(session: &Session, records: &[Record], deadline: Instant) -> Result<(), Error> {
    if !session.broker.quotas.is_set() {
        return Ok(());
    }
    let throttle = quota::remaining_throttle(session, QuotaKind::Produce);
    let for_writing = WRITE_TIMEOUT - THROTTLE_MAX;
    if !throttle.is_zero() && Instant::now() + throttle + for_writing > deadline {
        let (principal, seconds) = (session.principal(), throttle.as_secs() + 1);
        let message = format!(
            "{principal} has exceeded its quota producer_byte_rate, which includes schemas. Nothing was changed; try again in {seconds} s."
        );
        return Err(Error::new(429, message));
    }
    sleep(throttle).await;
    let encoded = records.iter().map(Record::encode);
    let sizes = encoded.map(|(key, value)| key.len() + value.map_or(0, |it| it.len()));
    quota::charge_produced(session, sizes.sum());
    Ok(())
}

fn timed_out(obstacle: Option<String>) -> Error {
    let obstacle = obstacle.unwrap_or_else(|| "earlier changes or the leader are too slow".into());
    let message = format!(
        "The change was not confirmed in time: {obstacle}. It may still take effect. A registration can be repeated safely."
    );
    Error::new(50002, message)
}
