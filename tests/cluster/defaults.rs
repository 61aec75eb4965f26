//! The default number of replicas and of in-sync replicas, while a cluster forms and changes.
