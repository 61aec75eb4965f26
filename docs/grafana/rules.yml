# Alerts for klamm. Severity critical needs a reaction at once, warning on the next working day.
# `klamm doctor` and docs/troubleshooting.md say what to do.
groups:
  - name: klamm
    rules:
      - alert: KlammDown
        expr: up{job="klamm"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          description: The process has stopped or is unreachable. Its log says why it stopped.

      - alert: KlammNotServing
        expr: kafka_server_kafkaserver_brokerstate != 3
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} runs but does not serve"
          description: /readyz of the broker says what is missing. After a power failure, recovery can take minutes.

      - alert: KlammControllerCount
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} active controllers"
          description: Without exactly one controller, the cluster cannot create topics or elect leaders. Partitions that need a stopped node then fail without a further alert. More than half of the voters must run.

      - alert: KlammPartitionsOffline
        expr: sum by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: Clients can neither write to them nor read from them. The broker or disk with the last in-sync replica is missing, or its log cannot be opened.

      - alert: KlammUnderMinIsr
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} reject acks=all"
          description: They have fewer in-sync replicas than min.insync.replicas.

      - alert: KlammPartitionsStalled
        expr: klamm_stalled_partitions > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} commit no records"
          description: No other replica could take over. klamm cluster status shows the cause.

      - alert: KlammSlowFollower
        expr: klamm_follower_slow > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.follower }} delays the writes to {{ $labels.instance }}"
          description: Writes with acks=all wait for this follower. Check its bandwidth and its disk.

      - alert: KlammUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} are under-replicated"
          description: A follower is down, too slow or throttled. klamm cluster status shows which one.

      - alert: KlammUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanize }} partitions have a leader that may lack records"
          description: No in-sync replica was available. The log of the active controller lists the partitions.

      - alert: KlammLateTransactions
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} have a transaction that does not end"
          description: Consumers at read_committed wait for it. klamm transaction find-hanging lists it.

      - alert: KlammLogDirectoryOffline
        expr: kafka_log_logmanager_logdirectoryoffline > 0
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.logDirectory }} of {{ $labels.instance }} has failed"
          description: Its disk has failed. After a failed write or flush, its partitions are unavailable until the disk is repaired and the broker restarted.

      - alert: KlammReplicasOffline
        expr: kafka_server_replicamanager_offlinereplicacount > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot serve {{ $value }} replicas"
          description: Their disk has failed, or their logs are damaged. klamm cluster status lists them, and says what to do.

      - alert: KlammDiskAlmostFull
        expr: klamm_log_directory_free_bytes / klamm_log_directory_total_bytes < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.logDirectory }} of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          description: Producers get errors when the disk is full. Shorten retention, delete topics or add space.

      - alert: KlammDiskFullWithinADay
        expr: >-
          predict_linear(klamm_log_directory_free_bytes[6h], 24 * 3600) < 0
          and klamm_log_directory_free_bytes / klamm_log_directory_total_bytes < 0.4
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.logDirectory }} of {{ $labels.instance }} will be full within a day"
          description: This assumes the rate of the last six hours. Shorten retention, delete topics or add space.

      - alert: KlammSlowProduce
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(klamm_request_duration_seconds_bucket{request="Produce"}[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "1 of 100 produce requests to {{ $labels.instance }} takes more than {{ $value | humanizeDuration }}"
          description: klamm_request_phase_seconds_total shows the slow phase. remote is replicas or the disk, send is the client or the network.

      - alert: KlammSlowFlush
        expr: histogram_quantile(0.99, sum by (job, instance, logDirectory, le) (rate(klamm_log_flush_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Flushes of {{ $labels.logDirectory }} of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: The disk is slow, or other programs use it. Producers wait for it.

      - alert: KlammOverloaded
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The request threads of {{ $labels.instance }} are idle only {{ $value | humanizePercentage }} of the time"
          description: The broker is close to its limit.

      - alert: KlammRequestMemoryUsedUp
        expr: kafka_network_socketserver_memorypoolavailable == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no memory left for requests"
          description: Large requests wait until others are handled. queued.max.request.bytes is the limit.

      - alert: KlammDescriptorsAlmostUsedUp
        expr: process_open_fds{job="klamm"} / process_max_fds > 0.85
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: Without free descriptors, new connections wait. Raise LimitNOFILE, or find the client that opens so many connections.

      - alert: KlammErrorsLogged
        expr: increase(klamm_log_events_total{level="ERROR"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} logged errors"
          description: An ERROR in the log needs attention.

      - alert: KlammMetadataBehind
        expr: kafka_server_raft_metrics_high_watermark - kafka_server_broker_metadata_metrics_last_applied_record_offset > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind the metadata log"
          description: The node uses outdated metadata.

      - alert: KlammGroupFallsBehind
        expr: klamm_consumergroup_max_lag > 10000 and delta(klamm_consumergroup_max_lag[30m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value }} records behind on {{ $labels.topic }}, and the lag grows"
          description: Its members are down, stuck or too few. Replace the limit of 10,000 with one that fits your groups.

      - alert: KlammRecordsWait
        expr: >-
          max by (job, consumergroup, topic) (klamm_consumergroup_lag_seconds) > 3600
          unless on (job, consumergroup, topic) max by (job, consumergroup, topic) (delta(klamm_consumergroup_lag_seconds[15m])) < 60
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The oldest record of {{ $labels.topic }} that {{ $labels.consumergroup }} has not read is {{ $value | humanizeDuration }} old, and the group does not catch up"
          description: Run klamm doctor. Replace the limit of an hour with one that fits your groups, far below their retention.

      - alert: KlammLagUnknown
        expr: klamm_consumergroup_unknown_partitions{unknown="lag"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The lag of {{ $labels.consumergroup }} is unknown in {{ $value }} partitions of {{ $labels.topic }}"
          description: Their leaders are missing or do not answer, so the other alerts about lag cannot fire. Run klamm cluster status.

      - alert: KlammLinkStopped
        expr: klamm_link_stopped_partitions > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "link {{ $labels.link }} has stopped {{ $value }} partitions on {{ $labels.instance }}"
          description: They keep their records, but get no new ones. klamm link status says why.

      - alert: KlammLinkBehind
        expr: max by (job, link) (klamm_link_lag_seconds or klamm_link_offsets_age_seconds) > 300
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "link {{ $labels.link }} is {{ $value | humanizeDuration }} behind its source"
          description: The loss of the source would lose these records, or the offsets of groups. This alert also fires during a long first copy. Replace the limit of five minutes with yours.

      - alert: KlammLinkPaused
        expr: max by (job, link) (klamm_link_paused) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "link {{ $labels.link }} is paused"
          description: The link copies nothing until you run klamm link alter --resume.

      - alert: KlammLinkLateRecords
        expr: klamm_link_late_records > 0
        labels: { severity: warning }
        annotations:
          summary: "the source of link {{ $labels.link }} got {{ $value }} records after the promotion"
          description: A producer still writes to the source. This cluster lacks these records.

      - alert: KlammAuditLogFailing
        expr: klamm_audit_failing > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit records to the {{ $labels.cause }}"
          description: The node drops audit records when its buffer is full. klamm cluster status says why.

      - alert: KlammAuditRecordsDropped
        expr: increase(klamm_audit_dropped_records_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has dropped records of its audit log"
          description: klamm audit --check shows the period.

      - alert: KlammBackupLate
        expr: klamm_backup_age_seconds > 2 * klamm_backup_interval_seconds + 60
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has had no complete restore point for {{ $value | humanizeDuration }}"
          description: A restore would lose the records written since the last complete restore point, and tiered topics fill the disks. klamm cluster status says why.

      - alert: KlammBucketObjectLost
        expr: klamm_bucket_bad_objects > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} finds {{ $value }} objects of the bucket missing or damaged"
          description: Consumers cannot read past the records in these objects. klamm cluster status lists the objects.
