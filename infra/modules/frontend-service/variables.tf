variable "name" {
  description = "Prefix of all resource names."
  type        = string
}

variable "vpc_id" {
  type = string
}

variable "subnet_ids" {
  type = list(string)
}

variable "security_group_id" {
  type = string
}

variable "instance_type" {
  description = "At least 4 GiB of memory. A frontend derives its budgets from it."
  type        = string
  default     = "t4g.medium"
}

variable "architecture" {
  description = "Architecture of the instance type and the binaries: arm64 or x86_64."
  type        = string
  default     = "arm64"
}

variable "size_min" {
  description = "Minimum number of frontends. Two tolerate the loss of a zone."
  type        = number
  default     = 2
}

variable "size_max" {
  type    = number
  default = 6
}

variable "metadata_addresses" {
  description = "Addresses of the metadata nodes, as HOST:PORT."
  type        = list(string)
}

variable "object_store" {
  description = "Object store URL of the cluster, as s3://BUCKET/PREFIX."
  type        = string
}

variable "bucket_arn" {
  type = string
}

variable "log_objects_arn" {
  type = string
}

variable "artifact_objects_arn" {
  type = string
}

variable "artifacts" {
  description = "S3 URL of the folder with carnax-frontend and SHA256SUMS."
  type        = string
}

variable "ingest_queue_arns" {
  description = "ARNs of the queues that the frontends may poll."
  type        = list(string)
  default     = []
}

variable "ingest_dead_letter_arns" {
  description = "ARNs of the queues to which the frontends may send invalid messages: `dead_letters` in CARNAX_INGEST."
  type        = list(string)
  default     = []
}

variable "access" {
  description = "tokens: requests need an access token. open-to-the-network: every client has all permissions until the cluster has a token."
  type        = string
  default     = "tokens"
  validation {
    condition     = contains(["tokens", "open-to-the-network"], var.access)
    error_message = "Expected tokens or open-to-the-network."
  }
}

variable "settings" {
  description = "Additional environment variables, such as CARNAX_LINGER_MS."
  type        = map(string)
  default     = {}
}

variable "log_group" {
  description = "CloudWatch log group to which the machines send their logs. Null for none."
  type        = object({ name = string, arn = string })
  default     = null
}

variable "kms_key_arn" {
  description = "ARN of the KMS key of the bucket. Null for the keys of S3."
  type        = string
  default     = null
}

variable "tls" {
  description = "A certificate in ACM, and a name in it that you point at the load balancer. The HTTP API then uses TLS on port 443 instead of port 8080."
  type        = object({ certificate_arn = string, host = string })
  default     = null
}
