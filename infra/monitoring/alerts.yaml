# Prometheus alerts for Carnax. Add this file to `rule_files`. Generated from list.yaml, which has the comments.
groups:
- name: carnax
  rules:
  - alert: CarnaxNoLeader
    expr: (sum(carnax_metadata_leading) or vector(0)) == 0 unless sum(max_over_time(carnax_metadata_leading[25s])) > 0
    for: 15s
    labels:
      severity: critical
    annotations:
      summary: No metadata leader
      description: Appends and fetches fail, because no metadata node leads. Most voters are down or unreachable.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#no_leader
  - alert: CarnaxRequestsFail
    expr: max by (kind) (carnax_metadata_concerns{kind=~"requests|fenced|wakeup|no_worker|transaction"}) > 0
    labels:
      severity: critical
    annotations:
      summary: Clients fail or wait
      description: '`carnax cluster status` names the cause.'
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#{{ $labels.kind }}
  - alert: CarnaxUnhealthy
    expr: max by (kind) (carnax_metadata_concerns{kind!~"requests|no_worker|node_unreachable"}) > 0 or min by (kind) (min_over_time(carnax_metadata_concerns{kind="node_unreachable"}[2m])) > 0
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: The cluster has a concern of the kind {{ $labels.kind }}
      description: '`carnax cluster status` names what is overdue or broken, and the remedy.'
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#{{ $labels.kind }}
  - alert: CarnaxServerDown
    expr: up{job=~"carnax.*"} == 0
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: '{{ $labels.instance }} is down'
      description: Prometheus has received no metrics from {{ $labels.instance }} ({{ $labels.job }}) for one minute.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#a-server-is-down
  - alert: CarnaxObjectStoreUnreachable
    expr: carnax_frontend_object_store_unreachable == 1
    for: 15s
    labels:
      severity: critical
    annotations:
      summary: '{{ $labels.instance }} cannot use the object store'
      description: Its appends and fetches fail, and its clients use other frontends if these work. Its log has the reason.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#object_store
  - alert: CarnaxDiskFull
    expr: carnax_metadata_disk_full == 1
    labels:
      severity: critical
    annotations:
      summary: The disk of {{ $labels.instance }} is full
      description: The node proposes no commands until its disk has free space. Enlarge the volume.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#disk_full
  - alert: CarnaxDiskNearlyFull
    expr: carnax_metadata_disk_free_bytes < 2 * 1024 ^ 3
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: The disk of {{ $labels.instance }} is nearly full
      description: '{{ $value | humanize1024 }}B are free. Enlarge the volume before the node stops proposing commands.'
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#disk_full
  - alert: CarnaxDiskSlow
    expr: carnax_metadata_unfinished_fsync_age_milliseconds > 1000
    for: 30s
    labels:
      severity: critical
    annotations:
      summary: The disk of {{ $labels.instance }} does not finish writes
      description: A write to the Raft log has not been durable for more than one second. Replace the disk.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#slow_disk
  - alert: CarnaxAppendsSlow
    expr: histogram_quantile(0.99, sum by (le) (rate(carnax_frontend_acknowledge_seconds_bucket[5m]))) > 2
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: Appends are slow
      description: 1 % of the appends take longer than {{ $value | humanizeDuration }}. Compare the upload and the commit time.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#appends-are-slow
  - alert: CarnaxInternalErrors
    expr: sum by (instance) (increase(carnax_frontend_problems_total{code="internal"}[5m])) > 0
    labels:
      severity: warning
    annotations:
      summary: '{{ $labels.instance }} returns internal errors'
      description: The log of the frontend has the reason.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#internal-errors
  - alert: CarnaxConsumerLag
    expr: sum by (group, topic) (carnax_metadata_group_lag_records) > 100000
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: Group {{ $labels.group }} lags behind {{ $labels.topic }}
      description: The group has not read up to {{ $value | humanize }} records. Its members are stopped or too slow.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#a-group-lags
  - alert: CarnaxGroupsEvicted
    expr: max(increase(carnax_metadata_groups_evicted_total[1h])) > 0
    labels:
      severity: warning
    annotations:
      summary: Unused consumer groups are evicted
      description: They have lost their offsets to make room for new groups. The logs of the metadata nodes name them.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#groups-are-evicted
  - alert: CarnaxTransactionOpen
    expr: max(carnax_metadata_oldest_transaction_age_seconds) > 300
    labels:
      severity: warning
    annotations:
      summary: Readers wait for a Kafka transaction
      description: It has been open for {{ $value | humanizeDuration }}. `carnax transaction list` names its producer.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#transaction
  - alert: CarnaxQueueBehind
    expr: max by (queue) (carnax_metadata_queue_oldest_message_age_seconds{queue!~".+[.]redrive"}) > 900 unless max by (queue) (max_over_time(carnax_metadata_queue_limited[5m])) == 1
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Queue {{ $labels.queue }} falls behind
      description: Its oldest message has waited for {{ $value | humanizeDuration }}. Its workers are stopped, fail or are too slow.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#a-queue-falls-behind
  - alert: CarnaxQueueMessagesDropped
    expr: max by (queue) (carnax_metadata_queue_dropped_messages_total) - min by (queue) (min_over_time(carnax_metadata_queue_dropped_messages_total[15m])) > 0
    labels:
      severity: warning
    annotations:
      summary: Messages of queue {{ $labels.queue }} died without a dead letter
      description: Read their errors, and send them back before retention removes them.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#dead-jobs
  - alert: CarnaxQueueDeadLetters
    expr: max by (queue) (carnax_metadata_queue_dead_letters_total) - min by (queue) (min_over_time(carnax_metadata_queue_dead_letters_total[15m])) > 0
    labels:
      severity: warning
    annotations:
      summary: Messages of queue {{ $labels.queue }} became dead letters
      description: Read their errors, and send them back.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#dead-jobs
  - alert: CarnaxQueueMessagesExpired
    expr: max by (queue) (carnax_metadata_queue_expired_messages_total{queue!~".+[.]redrive"}) - min by (queue) (min_over_time(carnax_metadata_queue_expired_messages_total[15m])) > 0
    labels:
      severity: critical
    annotations:
      summary: Queue {{ $labels.queue }} lost unfinished messages
      description: Retention or a trim removed them. Start workers, or raise retention.wait.ms.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#lost-jobs
  - alert: CarnaxQueueMessagesForgotten
    expr: max by (queue) (carnax_metadata_queue_forgotten_messages_total) - min by (queue) (min_over_time(carnax_metadata_queue_forgotten_messages_total[15m])) > 0
    labels:
      severity: warning
    annotations:
      summary: Queue {{ $labels.queue }} lost dead messages
      description: They can no longer be sent back. Set dead.letter.topic to keep more of them, or for longer.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#lost-jobs
  - alert: CarnaxDeadLettersWaiting
    expr: max by (queue) (carnax_metadata_queue_dead_messages) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: Dead messages of queue {{ $labels.queue }} are not copied
      description: '{{ $value | humanize }} wait. The dead-letter topic is missing, or no maintenance worker runs.'
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#dead_letters
  - alert: CarnaxTableBehind
    expr: max by (topic) (carnax_metadata_table_overdue_seconds) > 900
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Table {{ $labels.topic }} falls behind
      description: Its export has been due for {{ $value | humanizeDuration }}. Retention waits for it, so the bucket grows.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#table
  - alert: CarnaxTableNotComplete
    expr: max by (topic, state) (carnax_metadata_table_condition{state="stopped"}) > 0
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: Table {{ $labels.topic }} is stopped
      description: New records do not become rows. `carnax table describe {{ $labels.topic }}` shows the cause and the repair.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#table_condition
  - alert: CarnaxTableUncertain
    expr: max by (topic) (carnax_metadata_table_condition{state="uncertain"}) > 0
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: Table {{ $labels.topic }} may differ from its source
      description: '`carnax table describe {{ $labels.topic }}` shows the cause, the failed values and the repair.'
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#an-uncertain-table
  - alert: CarnaxTableFailing
    expr: max by (topic) (carnax_metadata_table_failures) > 0
    for: 30m
    labels:
      severity: warning
    annotations:
      summary: The maintenance of table {{ $labels.topic }} fails
      description: Files with erased rows may stay in the bucket. The logs of the workers have the reason.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#table
  - alert: CarnaxBackupBehind
    expr: carnax_metadata_backup_waiting_seconds > 300
    labels:
      severity: critical
    annotations:
      summary: The metadata backup is not written
      description: Log entries have waited for {{ $value | humanizeDuration }}. The log of the leader has the reason.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#backup
  - alert: CarnaxMaintenanceStopped
    expr: carnax_metadata_job_due_seconds{job!="merge", exported_job!="merge"} > 3600
    labels:
      severity: warning
    annotations:
      summary: Maintenance job {{ or $labels.exported_job $labels.job }} does not run
      description: The job has been due for {{ $value | humanizeDuration }}. No worker runs, or it fails.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#maintenance-does-not-run
  - alert: CarnaxErasureOverdue
    expr: carnax_metadata_erasure_overdue_seconds > 3600
    labels:
      severity: warning
    annotations:
      summary: Deleted records stay in the {{ $labels.place }}
      description: Their erasure has been due for {{ $value | humanizeDuration }}. See the logs of the workers and of this node.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#erasure
  - alert: CarnaxMergeBacklog
    expr: carnax_metadata_slices > 0.8 * carnax_metadata_slices_max
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: Merges are behind
      description: Appends are refused when the limit of slices is reached. Add frontends that merge.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#slices
  - alert: CarnaxClockOff
    expr: carnax_metadata_clock_offset_milliseconds > 10000
    for: 1m
    labels:
      severity: warning
    annotations:
      summary: The clock of {{ $labels.instance }} is off
      description: The difference to the other nodes is {{ $value }} ms. Synchronize the clock.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#clock
  - alert: CarnaxWakeupsStuck
    expr: carnax_metadata_wakeup_age_seconds > 600
    labels:
      severity: warning
    annotations:
      summary: Wake-ups are not sent
      description: A wake-up queue is missing or denies access. The log of the leader names the queue.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#wakeup
  - alert: CarnaxMirrorLags
    expr: max by (mirror) (carnax_metadata_mirror_lag_seconds) > 60
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind
      description: A fail-over would lose the records of this time. See `carnax mirror status`.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#mirror
  - alert: CarnaxMirrorStopped
    expr: max by (mirror, topic, partition) (carnax_metadata_mirror_stopped) > 0
    labels:
      severity: warning
    annotations:
      summary: Mirror {{ $labels.mirror }} has stopped {{ $labels.topic }}/{{ $labels.partition }}
      description: See `carnax mirror status` for the cause and the next step.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#mirror
  - alert: CarnaxMirrorFails
    expr: max by (mirror) (carnax_metadata_mirror_problems) > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: Mirror {{ $labels.mirror }} cannot copy everything
      description: See `carnax mirror status` for the cause and the next step.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#mirror
  - alert: CarnaxMirrorSurplus
    expr: max by (mirror) (delta(carnax_metadata_mirror_surplus_records[15m])) > 0
    labels:
      severity: warning
    annotations:
      summary: The source of mirror {{ $labels.mirror }} has records that its promoted topics lack
      description: Stop its writers. `carnax mirror status` lists the offsets.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#writes-to-the-source-of-a-mirror
  - alert: CarnaxAuditFails
    expr: increase(carnax_frontend_audit_failures_total[5m]) > 0
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: '{{ $labels.instance }} cannot write the audit log'
      description: Changes of topics and permissions are refused. Check the object store and the metadata nodes.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#audit
  - alert: CarnaxAuditDrops
    expr: increase(carnax_frontend_audit_dropped_total[15m]) > 0
    labels:
      severity: warning
    annotations:
      summary: '{{ $labels.instance }} has lost audit events'
      description: Its buffer was full. `carnax audit --action audit.drop` shows how many.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#lost-audit-events
  - alert: CarnaxUpgradeUnfinished
    expr: max(max_over_time(carnax_metadata_upgrade_unfinished[5m])) == 1
    for: 3d
    labels:
      severity: warning
    annotations:
      summary: The upgrade is unfinished
      description: The feature level has not risen, so the corrections of the new version do not all apply. `carnax cluster status` names the obstacle.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#upgrade
  - alert: CarnaxStandbyStale
    expr: carnax_standby_age_seconds > 120
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: The standby of {{ $labels.instance }} is stale
      description: A fail-over would lose {{ $value | humanizeDuration }}. `carnax-metadata-node standby status` names the cause.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#standby
  - alert: CarnaxStandbyIncomplete
    expr: carnax_standby_missing_objects > 0
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: The standby of {{ $labels.instance }} is incomplete
      description: 'Objects that it needs are missing or damaged in both buckets: {{ $value }}. See `carnax-metadata-node standby status`.'
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#standby
  - alert: CarnaxStandbyFailing
    expr: increase(carnax_standby_failures_total[30m]) > 0
    for: 1h
    labels:
      severity: warning
    annotations:
      summary: The follower {{ $labels.instance }} keeps failing
      description: Erased records may stay in the standby. The log has the reason.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#standby
  - alert: CarnaxIdentityStale
    expr: increase(carnax_frontend_identity_failures_total[5m]) > 0
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: '{{ $labels.instance }} cannot renew the {{ $labels.of }} of its identity providers'
      description: Changes and revocations do not apply, and keys expire after 24 hours. The log has the reason.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#identity-providers
  - alert: CarnaxCertificateExpires
    expr: (carnax_metadata_tls_certificate_expires_timestamp_seconds or carnax_frontend_tls_certificate_expires_timestamp_seconds) - time() < 7 * 86400
    labels:
      severity: warning
    annotations:
      summary: A certificate of {{ $labels.instance }} expires soon
      description: The certificate `{{ $labels.certificate }}` expires in {{ $value | humanizeDuration }}.
      runbook_url: https://github.com/carnax/carnax/blob/main/docs/operate/runbooks.md#a-certificate-expires
