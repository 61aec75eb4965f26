//! The consumer instances of this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::state::{Instance, Key};
use super::task::Task;
use klamm_base::tasks::{catching, spawn_isolated};
use klamm_web::{Caller, Error, Exceeded, Node, Pool, Share};

pub struct Table {
    instances: Mutex<HashMap<Key, Arc<Instance>>>,
    room: Arc<Pool>,
    idle_limit: Duration,
}

impl Table {
    pub fn new(node: &Node) -> Arc<Self> {
        let config = node.broker().config();
        Arc::new(Self {
            instances: Mutex::default(),
            room: Pool::new(config.http.consumer_instances_max as usize),
            idle_limit: Duration::from_millis(config.http.consumer_instance_timeout_ms as u64),
        })
    }

    pub fn get(&self, key: &Key) -> Option<Arc<Instance>> {
        let instance = self.instances.lock().get(key).cloned();
        instance.filter(|it| !it.ending.is_cancelled())
    }

    /// Adds an instance and starts its task, which removes it again.
    pub fn start(self: &Arc<Self>, instance: &Arc<Instance>) -> Result<(), Error> {
        let mut instances = self.instances.lock();
        let other = instances.get(&instance.key);
        if other.is_some_and(|it| !it.ending.is_cancelled()) {
            return Err(exists());
        }
        let counted = self.count(&instance.creator)?;
        instances.insert(instance.key.clone(), instance.clone());
        drop(instances);
        let (table, own) = (self.clone(), instance.clone());
        spawn_isolated(instance.creator.node.tasks().track_future(async move {
            let mut task = Task::new(own.clone());
            let ended = catching(task.run(table.idle_limit)).await;
            table.remove(&own);
            drop(counted);
            // After a panic, its offsets may be wrong. The group removes the member by itself.
            if ended.is_ok() {
                task.finish().await;
            }
        }));
        Ok(())
    }

    fn remove(&self, instance: &Arc<Instance>) {
        let (mut instances, key) = (self.instances.lock(), &instance.key);
        if instances
            .get(key)
            .is_some_and(|it| Arc::ptr_eq(it, instance))
        {
            instances.remove(key);
        }
    }

    fn count(&self, Caller { session, .. }: &Caller) -> Result<Share, Error> {
        let mut share = self.room.empty_share(session);
        // An open node has no users, and all its clients may have the address of a load balancer.
        if !session.is_authenticated() && !session.is_limited() {
            share.allow_all();
        }
        let limit = self.room.capacity();
        let problem = match share.resize(1) {
            Ok(()) => return Ok(share),
            Err(Exceeded::Node) => {
                format!("this node has reached its limit of {limit} consumer instances")
            }
            Err(Exceeded::User) => format!(
                "{} has reached its per-user limit within the {limit} consumer instances of this node",
                session.principal()
            ),
        };
        let advice = "delete unused ones, or raise rest.proxy.consumer.instances.max";
        Err(Error::new(429, format!("{problem}; {advice}")))
    }
}

pub fn exists() -> Error {
    let message =
        "Consumer with specified consumer ID already exists in the specified consumer group.";
    Error::new(40902, message)
}
