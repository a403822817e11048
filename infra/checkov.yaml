# Settings of checkov, which check.sh runs. A check that fails for a single resource is skipped there, with the reason.
framework: [terraform]
compact: true
quiet: true
skip-download: true
skip-check:
  # AWS encrypts everything with its own keys. Keys of the customer cost extra for each request to the bucket, and alarms cannot be published to
  # a topic that is encrypted with the key of SNS. `kms_key_arn` sets your own key for the bucket and the data volumes.
  - CKV_AWS_26   # SNS topic
  - CKV_AWS_145  # bucket
  - CKV_AWS_158  # log groups
  - CKV_AWS_173  # environment variables of functions, which contain no secrets
  - CKV_AWS_189  # volumes
  # The bucket. Segments are never overwritten, so versions and events have no use, and a copy in another region costs as much as the
  # original. Access logs cost more than the requests of a small cluster.
  - CKV_AWS_18   # access logs
  - CKV_AWS_21   # versions
  - CKV_AWS_144  # replication
  - CKV2_AWS_62  # events
  # Records of traffic are a decision for the whole account.
  - CKV_AWS_91   # access logs of the load balancer
  - CKV2_AWS_11  # flow logs of the network
  # Logs are for troubleshooting, not for audits: see log_retention_days.
  - CKV_AWS_338
  # Functions. Failed events return to their queue, which has a dead-letter queue. The zip comes from the machine that runs Terraform, which
  # could sign anything.
  - CKV_AWS_50   # X-Ray
  - CKV_AWS_116  # dead-letter queue of the function
  - CKV_AWS_272  # signature of the zip
  # `terraform destroy` removes everything except for a bucket with records.
  - CKV_AWS_150
  # The default for all instance types with a network card of their own (Nitro). Changing the field would replace the machine.
  - CKV_AWS_135
  # The status checks of machines have a value per minute without it.
  - CKV_AWS_126
  # Groups are attached by other modules, which the check does not follow.
  - CKV2_AWS_5
