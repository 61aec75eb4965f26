//! The bucket that has the backup of a cluster and the older records of tiered topics.

use super::keys;
use crate::config::bucket_url::{BucketUrl, check_azure_account, check_endpoint};
use crate::config::value::Password;
use crate::memory::Share;

pub const URL: &str = "remote.log.storage.url";
pub const ENABLE_BY_DEFAULT: &str = "log.remote.storage.enable";

keys! {
    /// [The bucket](backup.md) that holds the backup of the cluster and the older records of tiered topics.
    pub struct BucketConfig "Backup and tiered storage" {
        /// The [object store](stores.md) to which all nodes upload records and metadata: Amazon S3
        /// or a compatible store, Azure Blob Storage, Google Cloud Storage, or a shared directory.
        "remote.log.storage.url" = null => url: Option<String>
            { form(BucketUrl::FORM, BucketUrl::check), example("s3://bucket/klamm") }

        /// Upload the topics that do not set `remote.storage.enable`. Once the cluster has a bucket, the
        /// default is true.
        "log.remote.storage.enable" = "false" => uploads_by_default: bool { cluster_wide }

        /// Time after which uploaded records are deleted from the local disks; −2 means the same as
        /// `log.retention.ms`.
        "log.local.retention.ms" = "-2": i64 { millis, at_least(-2), cluster_wide }

        /// Size of a partition above which uploaded records are deleted from the local disks; −2
        /// means the same as `log.retention.bytes`.
        "log.local.retention.bytes" = "-2": i64 { bytes, at_least(-2), cluster_wide }

        /// Time between two restore points. A restore can lose the records written after the newest one. If
        /// uploads fail or fall behind, a restore can lose more than one interval.
        "remote.copy.interval.ms" = "900000" => copy_interval_ms: i64 { millis, at_least(100), cluster_wide }

        /// Time that the bucket keeps a restore point after a newer one is taken. Until then,
        /// records and topics that were deleted since can be restored from it.
        "remote.log.delete.delay.ms" = "86400000" => delete_delay_ms: i64 { millis, at_least(0), cluster_wide }

        /// Memory of a node for all reads from the bucket. The default takes at most a sixteenth of the memory.
        "remote.log.cache.bytes" = "268435456" => cache_bytes: i64 { bytes, at_least(4_194_304), cluster_wide }

        /// Bytes per second that a node uploads at most.
        "remote.log.manager.copy.max.bytes.per.second" = "9223372036854775807" => copy_rate: i64
            { bytes, at_least(1), cluster_wide }

        /// Bytes per second that a node downloads at most, for consumers, replicas and restored topics.
        "remote.log.manager.fetch.max.bytes.per.second" = "9223372036854775807" => fetch_rate: i64
            { bytes, at_least(1), cluster_wide }

        /// The endpoint of the object store, if it is not the standard endpoint of Amazon, Azure or Google. By
        /// default, the variable `AWS_ENDPOINT_URL`, `AZURE_STORAGE_ENDPOINT` or `GOOGLE_BASE_URL`.
        "rsm.config.endpoint" = null => endpoint: Option<String>
            { form("http://HOST:PORT or https://HOST", check_endpoint), example("https://s3.example.com") }

        /// The region of the bucket. By default, the variable `AWS_REGION`, or else `us-east-1`.
        "rsm.config.region" = null => region: Option<String> { example("eu-central-1") }

        /// The access key for the bucket. By default, the variable `AWS_ACCESS_KEY_ID`, or else the role of
        /// the pod, container or machine.
        "rsm.config.access.key.id" = null => access_key: Option<Password> { example("AKIAEXAMPLE") }

        /// The secret of the access key. By default, the variable `AWS_SECRET_ACCESS_KEY`.
        "rsm.config.secret.access.key" = null => secret_key: Option<Password> { example("the-secret-of-the-key") }

        /// Put the name of the bucket into the host name, and not into the path. `rsm.config.endpoint`, if set,
        /// must then contain the name of the bucket.
        "rsm.config.virtual.hosted.style.request" = "false" => is_virtual_hosted: bool

        /// How S3 encrypts new objects. By default, `aws:kms` if `rsm.config.sse.kms.key.id` is set, or else
        /// the default encryption of the bucket.
        "rsm.config.server.side.encryption" = null => encryption: Option<String>
            { one_of(&["AES256", "aws:kms", "aws:kms:dsse"]), example("aws:kms") }

        /// The KMS key for `aws:kms` and `aws:kms:dsse`.
        "rsm.config.sse.kms.key.id" = null => kms_key: Option<String> { example("alias/klamm") }

        /// The storage account for `az://`. By default, the variable `AZURE_STORAGE_ACCOUNT_NAME`.
        "rsm.config.azure.account.name" = null => azure_account: Option<String>
            { form("3 to 24 lower-case letters and digits", check_azure_account), example("myaccount") }

        /// An access key of the storage account. By default, the variables `AZURE_…`, or else the identity of the
        /// pod or machine.
        "rsm.config.azure.account.key" = null => azure_key: Option<Password> { example("dGhlLWtleQ==") }

        /// A shared access signature for the container, in place of the access key.
        "rsm.config.azure.sas.token" = null => azure_sas: Option<Password> { example("sv=2022-11-02&sr=c&sp=rwdl&sig=EXAMPLE") }

        /// The file with the key of a service account, for `gs://`. By default, the variable
        /// `GOOGLE_APPLICATION_CREDENTIALS`, or else the identity of the pod or machine.
        "rsm.config.gcs.credentials.path" = null => google_key_file: Option<String> { example("/etc/klamm/google.json") }

        /// The key of a service account as JSON, in place of its file.
        "rsm.config.gcs.credentials.json" = null => google_key: Option<Password> { example("the-text-of-the-key-file") }
    }
}

impl BucketConfig {
    pub fn read_memory(&self) -> u64 {
        Share::BucketReads.configured(self.cache_bytes, 256 << 20)
    }
}
