# promtool test rules rules_test.yml: every alert fires when it should, and is silent otherwise.
rule_files:
  - rules.yml
evaluation_interval: 1m

tests:
  - name: a healthy broker wakes nobody
    interval: 1m
    input_series:
      - { series: 'up{job="klamm",instance="a"}', values: '1x120' }
      - { series: 'kafka_server_kafkaserver_brokerstate{job="klamm",instance="a"}', values: '3x120' }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="klamm",instance="a"}', values: '1x120' }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="klamm",instance="b"}', values: '0x120' }
      - { series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'kafka_server_replicamanager_underminisrpartitioncount{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'klamm_stalled_partitions{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'klamm_follower_slow{job="klamm",instance="a",follower="2"}', values: '0x120' }
      - { series: 'kafka_server_replicamanager_underreplicatedpartitions{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'kafka_log_logmanager_logdirectoryoffline{job="klamm",instance="a",logDirectory="/d"}', values: '0x120' }
      - { series: 'kafka_server_replicamanager_offlinereplicacount{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'klamm_log_directory_free_bytes{job="klamm",instance="a",logDirectory="/d"}', values: '50x120' }
      - { series: 'klamm_log_directory_total_bytes{job="klamm",instance="a",logDirectory="/d"}', values: '100x120' }
      - { series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="klamm",instance="a"}', values: '0.9x120' }
      - { series: 'kafka_network_socketserver_memorypoolavailable{job="klamm",instance="a"}', values: '1000x120' }
      - { series: 'process_open_fds{job="klamm",instance="a"}', values: '100x120' }
      - { series: 'process_max_fds{job="klamm",instance="a"}', values: '1000x120' }
      - { series: 'klamm_log_events_total{job="klamm",instance="a",level="ERROR"}', values: '0x120' }
      - { series: 'klamm_log_events_total{job="klamm",instance="a",level="INFO"}', values: '0+10x120' }
      - { series: 'kafka_server_raft_metrics_high_watermark{job="klamm",instance="a"}', values: '0+1x120' }
      - { series: 'kafka_server_broker_metadata_metrics_last_applied_record_offset{job="klamm",instance="a"}', values: '0+1x120' }
      - { series: 'klamm_consumergroup_max_lag{job="klamm",instance="a",consumergroup="g",topic="t"}', values: '20000-10x120' }
      - { series: 'klamm_consumergroup_lag_seconds{job="klamm",instance="a",consumergroup="g",topic="t"}', values: '20000-10x120' }
      - { series: 'klamm_request_duration_seconds_bucket{job="klamm",instance="a",request="Produce",le="0.001024"}', values: '0+100x120' }
      - { series: 'klamm_request_duration_seconds_bucket{job="klamm",instance="a",request="Produce",le="+Inf"}', values: '0+100x120' }
      - { series: 'klamm_log_flush_duration_seconds_bucket{job="klamm",instance="a",logDirectory="/d",le="0.001024"}', values: '0+100x120' }
      - { series: 'klamm_log_flush_duration_seconds_bucket{job="klamm",instance="a",logDirectory="/d",le="+Inf"}', values: '0+100x120' }
      - { series: 'klamm_link_stopped_partitions{job="klamm",instance="a",link="old"}', values: '0x120' }
      - { series: 'klamm_link_lag_seconds{job="klamm",instance="a",link="old",topic="t"}', values: '0x120' }
      - { series: 'klamm_link_offsets_age_seconds{job="klamm",instance="a",link="old"}', values: '1x120' }
      - { series: 'klamm_link_paused{job="klamm",instance="a",link="old"}', values: '0x120' }
      - { series: 'klamm_link_late_records{job="klamm",instance="a",link="old"}', values: '0x120' }
    promql_expr_test:
      - expr: count(ALERTS)
        eval_time: 2h
        exp_samples: []

  - name: every alert fires
    interval: 1m
    input_series:
      - { series: 'up{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'kafka_server_kafkaserver_brokerstate{job="klamm",instance="a"}', values: '2x120' }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="klamm",instance="a"}', values: '2x120' }
      - { series: 'kafka_server_replicamanager_underminisrpartitioncount{job="klamm",instance="a"}', values: '3x120' }
      - { series: 'klamm_stalled_partitions{job="klamm",instance="a"}', values: '1x120' }
      - { series: 'klamm_follower_slow{job="klamm",instance="a",follower="2"}', values: '1x120' }
      - { series: 'kafka_server_replicamanager_underreplicatedpartitions{job="klamm",instance="a"}', values: '4x120' }
      - { series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="klamm",instance="a"}', values: '0+1x120' }
      - { series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="klamm",instance="a"}', values: '1x120' }
      - { series: 'kafka_log_logmanager_logdirectoryoffline{job="klamm",instance="a",logDirectory="/d"}', values: '1x120' }
      - { series: 'kafka_server_replicamanager_offlinereplicacount{job="klamm",instance="a"}', values: '1x120' }
      - { series: 'klamm_log_directory_free_bytes{job="klamm",instance="a",logDirectory="/d"}', values: '9000-70x120' }
      - { series: 'klamm_log_directory_total_bytes{job="klamm",instance="a",logDirectory="/d"}', values: '100000x120' }
      - { series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="klamm",instance="a"}', values: '0.02x120' }
      - { series: 'kafka_network_socketserver_memorypoolavailable{job="klamm",instance="a"}', values: '0x120' }
      - { series: 'process_open_fds{job="klamm",instance="a"}', values: '900x120' }
      - { series: 'process_max_fds{job="klamm",instance="a"}', values: '1000x120' }
      - { series: 'klamm_log_events_total{job="klamm",instance="a",level="ERROR"}', values: '0+1x120' }
      - { series: 'kafka_server_raft_metrics_high_watermark{job="klamm",instance="a"}', values: '500x120' }
      - { series: 'kafka_server_broker_metadata_metrics_last_applied_record_offset{job="klamm",instance="a"}', values: '7x120' }
      - { series: 'klamm_consumergroup_max_lag{job="klamm",instance="a",consumergroup="g",topic="t"}', values: '20000+10x120' }
      - { series: 'klamm_consumergroup_lag_seconds{job="klamm",instance="a",consumergroup="g",topic="t"}', values: '3600+60x120' }
      - { series: 'klamm_consumergroup_unknown_partitions{job="klamm",instance="a",consumergroup="g",topic="t",unknown="lag"}', values: '1x120' }
      - { series: 'klamm_request_duration_seconds_bucket{job="klamm",instance="a",request="Produce",le="1.048576"}', values: '0x120' }
      - { series: 'klamm_request_duration_seconds_bucket{job="klamm",instance="a",request="Produce",le="2.097152"}', values: '0+100x120' }
      - { series: 'klamm_request_duration_seconds_bucket{job="klamm",instance="a",request="Produce",le="+Inf"}', values: '0+100x120' }
      - { series: 'klamm_log_flush_duration_seconds_bucket{job="klamm",instance="a",logDirectory="/d",le="1.048576"}', values: '0x120' }
      - { series: 'klamm_log_flush_duration_seconds_bucket{job="klamm",instance="a",logDirectory="/d",le="2.097152"}', values: '0+100x120' }
      - { series: 'klamm_log_flush_duration_seconds_bucket{job="klamm",instance="a",logDirectory="/d",le="+Inf"}', values: '0+100x120' }
      - { series: 'klamm_link_stopped_partitions{job="klamm",instance="a",link="old"}', values: '1x120' }
      - { series: 'klamm_link_lag_seconds{job="klamm",instance="a",link="old",topic="t"}', values: '0x120' }
      - { series: 'klamm_link_offsets_age_seconds{job="klamm",instance="a",link="old"}', values: '900x120' }
      - { series: 'klamm_link_paused{job="klamm",instance="a",link="old"}', values: '1x120' }
      - { series: 'klamm_link_late_records{job="klamm",instance="a",link="old"}', values: '5x120' }
      - { series: 'klamm_backup_age_seconds{job="klamm",instance="a"}', values: '9000x120' }
      - { series: 'klamm_backup_interval_seconds{job="klamm",instance="a"}', values: '3600x120' }
      - { series: 'klamm_bucket_bad_objects{job="klamm",instance="a"}', values: '1x120' }
      - { series: 'klamm_audit_failing{job="klamm",instance="a",cause="topic"}', values: '1x120' }
      - { series: 'klamm_audit_dropped_records_total{job="klamm",instance="a"}', values: '0+5x120' }
    promql_expr_test:
      - expr: sort_desc(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 2h
        exp_samples:
          - { labels: '{alertname="KlammDown"}', value: 1 }
          - { labels: '{alertname="KlammNotServing"}', value: 1 }
          - { labels: '{alertname="KlammControllerCount"}', value: 1 }
          - { labels: '{alertname="KlammPartitionsOffline"}', value: 1 }
          - { labels: '{alertname="KlammUnderMinIsr"}', value: 1 }
          - { labels: '{alertname="KlammPartitionsStalled"}', value: 1 }
          - { labels: '{alertname="KlammSlowFollower"}', value: 1 }
          - { labels: '{alertname="KlammUnderReplicated"}', value: 1 }
          - { labels: '{alertname="KlammUncleanElection"}', value: 1 }
          - { labels: '{alertname="KlammLateTransactions"}', value: 1 }
          - { labels: '{alertname="KlammLogDirectoryOffline"}', value: 1 }
          - { labels: '{alertname="KlammReplicasOffline"}', value: 1 }
          - { labels: '{alertname="KlammDiskAlmostFull"}', value: 1 }
          - { labels: '{alertname="KlammDiskFullWithinADay"}', value: 1 }
          - { labels: '{alertname="KlammSlowProduce"}', value: 1 }
          - { labels: '{alertname="KlammSlowFlush"}', value: 1 }
          - { labels: '{alertname="KlammOverloaded"}', value: 1 }
          - { labels: '{alertname="KlammRequestMemoryUsedUp"}', value: 1 }
          - { labels: '{alertname="KlammDescriptorsAlmostUsedUp"}', value: 1 }
          - { labels: '{alertname="KlammErrorsLogged"}', value: 1 }
          - { labels: '{alertname="KlammMetadataBehind"}', value: 1 }
          - { labels: '{alertname="KlammGroupFallsBehind"}', value: 1 }
          - { labels: '{alertname="KlammRecordsWait"}', value: 1 }
          - { labels: '{alertname="KlammLagUnknown"}', value: 1 }
          - { labels: '{alertname="KlammLinkStopped"}', value: 1 }
          - { labels: '{alertname="KlammLinkBehind"}', value: 1 }
          - { labels: '{alertname="KlammLinkPaused"}', value: 1 }
          - { labels: '{alertname="KlammLinkLateRecords"}', value: 1 }
          - { labels: '{alertname="KlammAuditLogFailing"}', value: 1 }
          - { labels: '{alertname="KlammAuditRecordsDropped"}', value: 1 }
          - { labels: '{alertname="KlammBackupLate"}', value: 1 }
          - { labels: '{alertname="KlammBucketObjectLost"}', value: 1 }
