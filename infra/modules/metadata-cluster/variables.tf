variable "name" {
  description = "Prefix of all resource names."
  type        = string
}

variable "vpc_id" {
  type = string
}

variable "subnets" {
  description = "One subnet per node, in different zones. The order determines the node numbers and must never change."
  type        = list(object({ id = string, zone = string }))
  validation {
    condition     = length(var.subnets) == 3 && length(distinct(var.subnets[*].zone)) == 3
    error_message = "Expected three subnets in three zones: the loss of a zone with two nodes would stop the cluster."
  }
}

variable "security_group_id" {
  type = string
}

variable "zone_name" {
  description = "Private DNS zone for the names of the nodes."
  type        = string
  default     = "carnax.internal"
}

variable "instance_type" {
  type    = string
  default = "t4g.small"
}

variable "architecture" {
  description = "Architecture of the instance type and the binaries: arm64 or x86_64."
  type        = string
  default     = "arm64"
  validation {
    condition     = contains(["arm64", "x86_64"], var.architecture)
    error_message = "Expected arm64 or x86_64."
  }
}

variable "volume_gib" {
  description = "Size of the data volume of each node in GiB. It contains the Raft log and the last snapshots. It can grow, but not shrink."
  type        = number
  default     = 20
}

variable "final_snapshot" {
  description = "Whether to create a snapshot when a volume is destroyed."
  type        = bool
  default     = true
}

variable "object_store" {
  description = "Object store URL of the cluster, as s3://BUCKET/PREFIX."
  type        = string
}

variable "bucket_arn" {
  type = string
}

variable "log_objects_arn" {
  description = "ARN pattern of the objects that nodes read and write."
  type        = string
}

variable "artifact_objects_arn" {
  description = "ARN pattern of the binaries that nodes install."
  type        = string
}

variable "artifacts" {
  description = "S3 URL of the folder with carnax-metadata-node, carnax-frontend, carnax and SHA256SUMS."
  type        = string
}

variable "maintenance_queue" {
  description = "The queue to which the nodes send messages about maintenance jobs. Null if they cannot reach it."
  type        = object({ url = string, arn = string })
  default     = null
}

variable "wakeup_queue_arns" {
  description = "ARNs of the queues to which the nodes send wake-ups."
  type        = list(string)
  default     = []
}

variable "log_group" {
  description = "CloudWatch log group to which the machines send their logs. Null for none."
  type        = object({ name = string, arn = string })
  default     = null
}

variable "settings" {
  description = "Additional environment variables, such as CARNAX_TOPIC_DEFAULT_DURABILITY."
  type        = map(string)
  default     = {}
}

variable "kms_key_arn" {
  description = "ARN of your KMS key for new objects in the bucket and new data volumes. Null for the keys of AWS."
  type        = string
  default     = null
}
