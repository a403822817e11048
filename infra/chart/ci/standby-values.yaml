# A standby in a second region. The Secrets object-store and primary-store have the keys of the two buckets.
objectStore: { url: s3://carnax-west/prod, region: us-west-2 }
standby:
  mode: follow
  primary: { url: s3://carnax-east/prod, region: us-east-1 }
monitoring: { serviceMonitor: true, alerts: true }
