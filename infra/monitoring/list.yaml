# All alerts of Carnax. After a change, run generate.py: it writes the rules for Prometheus and the alarms for CloudWatch.
#
# alert, expr, for, severity, summary, description: the rule. docs/reference/metrics.md describes the metrics.
# runbook:  the anchor of a heading in docs/operate/runbooks.md.
# alarm:    the alarm on AWS, or the name of another alert's alarm that reports this too. Otherwise, no_alarm has the reason.
#   when:   a metric of the function `monitor` is above or below a limit for some minutes, or in some minutes `within` a longer time.
#           `missing` is the meaning of missing values; the default is notBreaching.
#
# If clients stop, a rule must fire within a minute, with scrapes and evaluations every 15 s. Restarts and elections must fire none.

- alert: CarnaxNoLeader
  # Nodes are scraped at different times, so an election can seem to last an interval longer. The range ignores those of up to 10 s.
  expr: (sum(carnax_metadata_leading) or vector(0)) == 0 unless sum(max_over_time(carnax_metadata_leading[25s])) > 0
  for: 15s
  severity: critical
  summary: No metadata leader
  description: Appends and fetches fail, because no metadata node leads. Most voters are down or unreachable.
  runbook: no_leader
  alarm:
    name: no-leader
    when: { metric: Leader, below: 1, minutes: 1, missing: breaching }
    text: "No metadata node leads, or its state is not reported: appends and fetches fail."

- alert: CarnaxRequestsFail
  # The leader has already waited before it reports these. The function `monitor` has the same list.
  expr: max by (kind) (carnax_metadata_concerns{kind=~"requests|fenced|wakeup|no_worker|transaction"}) > 0
  severity: critical
  summary: Clients fail or wait
  description: "`carnax cluster status` names the cause."
  runbook: "{{ $labels.kind }}"
  alarm:
    name: requests-fail
    when: { metric: RequestsFail, above: 0, minutes: 1 }
    text: Clients fail or wait. The log of the function `monitor` has the cause.
    runbook: requests

- alert: CarnaxUnhealthy
  # The leader decides what is overdue, by the cluster setting health.overdue.ms. In a rolling restart, every scrape can find
  # another node unreachable, so this kind waits two minutes longer.
  expr: >-
    max by (kind) (carnax_metadata_concerns{kind!~"requests|no_worker|node_unreachable"}) > 0
    or min by (kind) (min_over_time(carnax_metadata_concerns{kind="node_unreachable"}[2m])) > 0
  for: 1m
  severity: warning
  summary: "The cluster has a concern of the kind {{ $labels.kind }}"
  description: "`carnax cluster status` names what is overdue or broken, and the remedy."
  runbook: "{{ $labels.kind }}"
  alarm:
    name: unhealthy
    when: { metric: Healthy, below: 1, minutes: 10 }
    text: A server is down, or background work such as an erasure is overdue. The log of the function `monitor` has the concerns and their remedies.
    runbook: concerns

- alert: CarnaxServerDown
  expr: up{job=~"carnax.*"} == 0
  for: 1m
  severity: warning
  summary: "{{ $labels.instance }} is down"
  description: "Prometheus has received no metrics from {{ $labels.instance }} ({{ $labels.job }}) for one minute."
  runbook: a-server-is-down
  alarm: unhealthy

- alert: CarnaxObjectStoreUnreachable
  expr: carnax_frontend_object_store_unreachable == 1
  for: 15s
  severity: critical
  summary: "{{ $labels.instance }} cannot use the object store"
  description: Its appends and fetches fail, and its clients use other frontends if these work. Its log has the reason.
  runbook: object_store
  alarm: requests-fail

- alert: CarnaxDiskFull
  expr: carnax_metadata_disk_full == 1
  severity: critical
  summary: "The disk of {{ $labels.instance }} is full"
  description: The node proposes no commands until its disk has free space. Enlarge the volume.
  runbook: disk_full
  alarm: disk-usage

- alert: CarnaxDiskNearlyFull
  expr: carnax_metadata_disk_free_bytes < 2 * 1024 ^ 3
  for: 5m
  severity: warning
  summary: "The disk of {{ $labels.instance }} is nearly full"
  description: "{{ $value | humanize1024 }}B are free. Enlarge the volume before the node stops proposing commands."
  runbook: disk_full
  alarm:
    name: disk-usage
    when: { metric: DiskUsage, above: 80, minutes: 5 }
    text: More than 80 % of the data volume of a metadata node is used. Enlarge it before appends fail.

- alert: CarnaxDiskSlow
  expr: carnax_metadata_unfinished_fsync_age_milliseconds > 1000
  for: 30s
  severity: critical
  summary: "The disk of {{ $labels.instance }} does not finish writes"
  description: A write to the Raft log has not been durable for more than one second. Replace the disk.
  runbook: slow_disk
  alarm: unhealthy

- alert: CarnaxAppendsSlow
  expr: histogram_quantile(0.99, sum by (le) (rate(carnax_frontend_acknowledge_seconds_bucket[5m]))) > 2
  for: 10m
  severity: warning
  summary: Appends are slow
  description: "1 % of the appends take longer than {{ $value | humanizeDuration }}. Compare the upload and the commit time."
  runbook: appends-are-slow
  alarm: requests-fail

- alert: CarnaxInternalErrors
  expr: sum by (instance) (increase(carnax_frontend_problems_total{code="internal"}[5m])) > 0
  severity: warning
  summary: "{{ $labels.instance }} returns internal errors"
  description: The log of the frontend has the reason.
  runbook: internal-errors
  alarm: requests-fail

- alert: CarnaxConsumerLag
  # Adapt the limit to your topics.
  expr: sum by (group, topic) (carnax_metadata_group_lag_records) > 100000
  for: 15m
  severity: warning
  summary: "Group {{ $labels.group }} lags behind {{ $labels.topic }}"
  description: "The group has not read up to {{ $value | humanize }} records. Its members are stopped or too slow."
  runbook: a-group-lags
  alarm:
    name: consumer-lag
    when: { metric: ConsumerLag, above: 100000, minutes: 15 }
    text: A consumer group may be more than 100,000 records behind. `carnax group list` names it.

- alert: CarnaxGroupsEvicted
  expr: max(increase(carnax_metadata_groups_evicted_total[1h])) > 0
  severity: warning
  summary: Unused consumer groups are evicted
  description: They have lost their offsets to make room for new groups. The logs of the metadata nodes name them.
  runbook: groups-are-evicted
  no_alarm: Only the metadata nodes count evictions. The status of the cluster has a notice.

- alert: CarnaxTransactionOpen
  # Raise the limit above the checkpoint interval of Flink jobs. CarnaxConsumerLag does not count the records that wait.
  expr: max(carnax_metadata_oldest_transaction_age_seconds) > 300
  severity: warning
  summary: Readers wait for a Kafka transaction
  description: "It has been open for {{ $value | humanizeDuration }}. `carnax transaction list` names its producer."
  runbook: transaction
  alarm:
    name: transaction-open
    when: { metric: OldestTransaction, above: 300, minutes: 1 }
    text: Readers have waited for a Kafka transaction for more than 5 minutes. `carnax transaction list` names its producer.

- alert: CarnaxQueueBehind
  # Raise the limit for queues with long jobs or long delays.
  expr: max by (queue) (carnax_metadata_queue_oldest_message_age_seconds{queue!~".+[.]redrive"}) > 900 unless max by (queue) (max_over_time(carnax_metadata_queue_limited[5m])) == 1
  for: 5m
  severity: warning
  summary: "Queue {{ $labels.queue }} falls behind"
  description: "Its oldest message has waited for {{ $value | humanizeDuration }}. Its workers are stopped, fail or are too slow."
  runbook: a-queue-falls-behind
  alarm:
    name: queue-behind
    when: { metric: OldestJob, above: 900, minutes: 5 }
    text: A job has waited for more than 15 minutes. `carnax queue list` names its queue.

# These totals are replicated, and their series move with the leader, so `increase` would miss some.
- alert: CarnaxQueueMessagesDropped
  expr: max by (queue) (carnax_metadata_queue_dropped_messages_total) - min by (queue) (min_over_time(carnax_metadata_queue_dropped_messages_total[15m])) > 0
  severity: warning
  summary: "Messages of queue {{ $labels.queue }} died without a dead letter"
  description: "Read their errors, and send them back before retention removes them."
  runbook: dead-jobs
  alarm:
    name: dead-jobs
    when: { metric: DeadJobs, above: 0, minutes: 1 }
    text: Jobs are dead, and were neither sent back nor discarded. `carnax queue list` names their queue.

- alert: CarnaxQueueDeadLetters
  expr: max by (queue) (carnax_metadata_queue_dead_letters_total) - min by (queue) (min_over_time(carnax_metadata_queue_dead_letters_total[15m])) > 0
  severity: warning
  summary: "Messages of queue {{ $labels.queue }} became dead letters"
  description: Read their errors, and send them back.
  runbook: dead-jobs
  alarm: dead-jobs

- alert: CarnaxQueueMessagesExpired
  expr: max by (queue) (carnax_metadata_queue_expired_messages_total{queue!~".+[.]redrive"}) - min by (queue) (min_over_time(carnax_metadata_queue_expired_messages_total[15m])) > 0
  severity: critical
  summary: "Queue {{ $labels.queue }} lost unfinished messages"
  description: "Retention or a trim removed them. Start workers, or raise retention.wait.ms."
  runbook: lost-jobs
  alarm:
    name: lost-jobs
    when: { metric: LostJobs, above: 0, minutes: 1, within: 15 }
    text: Retention, a trim or a limit has removed unfinished or dead jobs. `carnax queue describe` counts them.

- alert: CarnaxQueueMessagesForgotten
  expr: max by (queue) (carnax_metadata_queue_forgotten_messages_total) - min by (queue) (min_over_time(carnax_metadata_queue_forgotten_messages_total[15m])) > 0
  severity: warning
  summary: "Queue {{ $labels.queue }} lost dead messages"
  description: "They can no longer be sent back. Set dead.letter.topic to keep more of them, or for longer."
  runbook: lost-jobs
  alarm: lost-jobs

- alert: CarnaxDeadLettersWaiting
  expr: max by (queue) (carnax_metadata_queue_dead_messages) > 0
  for: 15m
  severity: warning
  summary: "Dead messages of queue {{ $labels.queue }} are not copied"
  description: "{{ $value | humanize }} wait. The dead-letter topic is missing, or no maintenance worker runs."
  runbook: dead_letters
  alarm: unhealthy

- alert: CarnaxTableBehind
  # The time counts from the end of table.interval.ms.
  expr: max by (topic) (carnax_metadata_table_overdue_seconds) > 900
  for: 5m
  severity: warning
  summary: "Table {{ $labels.topic }} falls behind"
  description: "Its export has been due for {{ $value | humanizeDuration }}. Retention waits for it, so the bucket grows."
  runbook: table
  alarm: unhealthy

- alert: CarnaxTableNotComplete
  expr: max by (topic, state) (carnax_metadata_table_condition{state="stopped"}) > 0
  for: 1m
  severity: warning
  summary: "Table {{ $labels.topic }} is stopped"
  description: "New records do not become rows. `carnax table describe {{ $labels.topic }}` shows the cause and the repair."
  runbook: table_condition
  alarm: unhealthy

- alert: CarnaxTableUncertain
  # The cluster is healthy: route this alert to the owner of the table.
  expr: max by (topic) (carnax_metadata_table_condition{state="uncertain"}) > 0
  for: 1m
  severity: warning
  summary: "Table {{ $labels.topic }} may differ from its source"
  description: "`carnax table describe {{ $labels.topic }}` shows the cause, the failed values and the repair."
  runbook: an-uncertain-table
  alarm:
    name: table-uncertain
    when: { metric: UncertainTables, above: 0, minutes: 2, missing: ignore }
    text: A table may differ from its source; the cluster itself is not affected. The log of the function `monitor` names it, and `carnax table describe` shows the repair.

- alert: CarnaxTableFailing
  expr: max by (topic) (carnax_metadata_table_failures) > 0
  for: 30m
  severity: warning
  summary: "The maintenance of table {{ $labels.topic }} fails"
  description: Files with erased rows may stay in the bucket. The logs of the workers have the reason.
  runbook: table
  alarm: unhealthy

- alert: CarnaxBackupBehind
  expr: carnax_metadata_backup_waiting_seconds > 300
  severity: critical
  summary: The metadata backup is not written
  description: "Log entries have waited for {{ $value | humanizeDuration }}. The log of the leader has the reason."
  runbook: backup
  alarm:
    name: backup-late
    when: { metric: BackupWaiting, above: 300, minutes: 1 }
    text: The metadata backup has not been written for more than 5 minutes. The log of the leader has the reason.

- alert: CarnaxMaintenanceStopped
  # Merges may wait while appends saturate the frontends: CarnaxMergeBacklog covers them. Prometheus renames the
  # label `job` of the metric unless `honor_labels` is set.
  expr: carnax_metadata_job_due_seconds{job!="merge", exported_job!="merge"} > 3600
  severity: warning
  summary: "Maintenance job {{ or $labels.exported_job $labels.job }} does not run"
  description: "The job has been due for {{ $value | humanizeDuration }}. No worker runs, or it fails."
  runbook: maintenance-does-not-run
  alarm: unhealthy

- alert: CarnaxErasureOverdue
  expr: carnax_metadata_erasure_overdue_seconds > 3600
  severity: warning
  summary: "Deleted records stay in the {{ $labels.place }}"
  description: "Their erasure has been due for {{ $value | humanizeDuration }}. See the logs of the workers and of this node."
  runbook: erasure
  alarm: unhealthy

- alert: CarnaxMergeBacklog
  expr: carnax_metadata_slices > 0.8 * carnax_metadata_slices_max
  for: 5m
  severity: critical
  summary: Merges are behind
  description: Appends are refused when the limit of slices is reached. Add frontends that merge.
  runbook: slices
  alarm: unhealthy

- runbook: appends-are-refused
  alarm:
    name: appends-refused
    when: { metric: AppendsRefused, above: 0, minutes: 1 }
    text: Appends are refused because a limit of the cluster is reached, such as slices.max.

- alert: CarnaxClockOff
  expr: carnax_metadata_clock_offset_milliseconds > 10000
  for: 1m
  severity: warning
  summary: "The clock of {{ $labels.instance }} is off"
  description: "The difference to the other nodes is {{ $value }} ms. Synchronize the clock."
  runbook: clock
  alarm: unhealthy

- alert: CarnaxWakeupsStuck
  expr: carnax_metadata_wakeup_age_seconds > 600
  severity: warning
  summary: Wake-ups are not sent
  description: A wake-up queue is missing or denies access. The log of the leader names the queue.
  runbook: wakeup
  alarm: unhealthy

- alert: CarnaxMirrorLags
  expr: max by (mirror) (carnax_metadata_mirror_lag_seconds) > 60
  for: 5m
  severity: warning
  summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind"
  description: A fail-over would lose the records of this time. See `carnax mirror status`.
  runbook: mirror
  alarm:
    name: mirror-lags
    when: { metric: MirrorLag, above: 60, minutes: 5 }
    text: A mirror is more than a minute behind its source. See `carnax mirror status`.

- alert: CarnaxMirrorStopped
  expr: max by (mirror, topic, partition) (carnax_metadata_mirror_stopped) > 0
  severity: warning
  summary: "Mirror {{ $labels.mirror }} has stopped {{ $labels.topic }}/{{ $labels.partition }}"
  description: See `carnax mirror status` for the cause and the next step.
  runbook: mirror
  alarm: unhealthy

- alert: CarnaxMirrorFails
  expr: max by (mirror) (carnax_metadata_mirror_problems) > 0
  for: 10m
  severity: warning
  summary: "Mirror {{ $labels.mirror }} cannot copy everything"
  description: See `carnax mirror status` for the cause and the next step.
  runbook: mirror
  alarm: unhealthy

- alert: CarnaxMirrorSurplus
  expr: max by (mirror) (delta(carnax_metadata_mirror_surplus_records[15m])) > 0
  severity: warning
  summary: "The source of mirror {{ $labels.mirror }} has records that its promoted topics lack"
  description: Stop its writers. `carnax mirror status` lists the offsets.
  runbook: writes-to-the-source-of-a-mirror
  alarm:
    name: mirror-surplus
    when: { metric: MirrorSurplus, above: 0, minutes: 1, within: 15 }
    text: The source of a mirror has records that its promoted topics lack. Stop its writers.

- alert: CarnaxAuditFails
  expr: increase(carnax_frontend_audit_failures_total[5m]) > 0
  for: 10m
  severity: warning
  summary: "{{ $labels.instance }} cannot write the audit log"
  description: Changes of topics and permissions are refused. Check the object store and the metadata nodes.
  runbook: audit
  alarm: unhealthy

- alert: CarnaxAuditDrops
  expr: increase(carnax_frontend_audit_dropped_total[15m]) > 0
  severity: warning
  summary: "{{ $labels.instance }} has lost audit events"
  description: Its buffer was full. `carnax audit --action audit.drop` shows how many.
  runbook: lost-audit-events
  no_alarm: Only each frontend counts them.

- alert: CarnaxUpgradeUnfinished
  # An upgrade finishes by itself after a day. An election does not restart the time of the rule.
  expr: max(max_over_time(carnax_metadata_upgrade_unfinished[5m])) == 1
  for: 3d
  severity: warning
  summary: The upgrade is unfinished
  description: The feature level has not risen, so the corrections of the new version do not all apply. `carnax cluster status` names the obstacle.
  runbook: upgrade
  no_alarm: The command `carnax-deploy up` reports a held level, and replaces all nodes and functions.

- alert: CarnaxStandbyStale
  # Adapt the limit to what you may lose. It also fires during a long first copy.
  expr: carnax_standby_age_seconds > 120
  for: 1m
  severity: critical
  summary: "The standby of {{ $labels.instance }} is stale"
  description: "A fail-over would lose {{ $value | humanizeDuration }}. `carnax-metadata-node standby status` names the cause."
  runbook: standby
  alarm: unhealthy

- alert: CarnaxStandbyIncomplete
  expr: carnax_standby_missing_objects > 0
  for: 5m
  severity: critical
  summary: "The standby of {{ $labels.instance }} is incomplete"
  description: "Objects that it needs are missing or damaged in both buckets: {{ $value }}. See `carnax-metadata-node standby status`."
  runbook: standby
  alarm: unhealthy

- alert: CarnaxStandbyFailing
  # A standby can be current while its deletions fail. They are tried once per delete.grace.ms.
  expr: increase(carnax_standby_failures_total[30m]) > 0
  for: 1h
  severity: warning
  summary: "The follower {{ $labels.instance }} keeps failing"
  description: Erased records may stay in the standby. The log has the reason.
  runbook: standby
  no_alarm: Only the follower counts its failures.

- alert: CarnaxIdentityStale
  expr: increase(carnax_frontend_identity_failures_total[5m]) > 0
  for: 15m
  severity: warning
  summary: "{{ $labels.instance }} cannot renew the {{ $labels.of }} of its identity providers"
  description: Changes and revocations do not apply, and keys expire after 24 hours. The log has the reason.
  runbook: identity-providers
  no_alarm: Only each frontend counts its failures.

- alert: CarnaxCertificateExpires
  expr: >-
    (carnax_metadata_tls_certificate_expires_timestamp_seconds
    or carnax_frontend_tls_certificate_expires_timestamp_seconds) - time() < 7 * 86400
  severity: warning
  summary: "A certificate of {{ $labels.instance }} expires soon"
  description: "The certificate `{{ $labels.certificate }}` expires in {{ $value | humanizeDuration }}."
  runbook: a-certificate-expires
  no_alarm: Only each server knows its certificates.
