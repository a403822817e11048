variable "endpoint" {
  description = "URL of LocalStack."
  type        = string
  default     = "http://localhost:4566"
}

variable "name" {
  description = "Prefix of all resource names. Environments with different names can share a LocalStack instance."
  type        = string
  default     = "carnax"
}

variable "lambda_zip" {
  description = "Path of the Lambda package, a zip with the binary `bootstrap`."
  type        = string
}

variable "architecture" {
  description = "Architecture of the binary in the package: arm64 or x86_64."
  type        = string
  default     = "x86_64"
}

variable "metadata_addresses" {
  description = "Addresses at which the functions reach the metadata nodes, as HOST:PORT."
  type        = list(string)
  default     = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"]
}

variable "worker" {
  description = "A function that works on a queue of Carnax, and that the wake-up queue `worker` starts. Null for none."
  type        = object({ zip = string, queue = string, settings = optional(map(string), {}) })
  default     = null
}

variable "frontend_endpoints" {
  description = "URLs at which the function of `worker` reaches the frontends."
  type        = list(string)
  default     = ["http://127.0.0.1:8080"]
}

variable "object_store_endpoint" {
  description = "URL at which the functions reach S3. Empty for the value of `endpoint`."
  type        = string
  default     = ""
}

variable "feature_level_max" {
  description = "Feature level at which the cluster stays, so that it can return to the previous release (docs/operate/upgrades.md). With null, the level rises by itself. The metadata nodes need the variables of the output `node_settings`."
  type        = number
  default     = null
}

variable "low_latency" {
  description = "Whether new topics get append.durability=quorum. The metadata nodes need the variables of the output `node_settings`."
  type        = bool
  default     = false
}

variable "ingest" {
  description = "The topic and the source of the record key for each queue. The queues are `ordered` (FIFO) and `standard`."
  type        = map(object({ topic = string, key = optional(string) }))
  default = {
    ordered  = { topic = "ordered" }
    standard = { topic = "standard" }
  }
  validation {
    condition     = alltrue([for name in keys(var.ingest) : contains(["ordered", "standard"], name)])
    error_message = "Unknown queue: expected `ordered` or `standard`."
  }
}

variable "max_receive_count" {
  description = "Number of receives after which a message moves to the dead-letter queue."
  type        = number
  default     = 100
}

variable "visibility_timeout_seconds" {
  type    = number
  default = 180
}

variable "maintenance_schedule" {
  description = "Schedule of maintenance, which also runs without messages of the metadata nodes. Null for every five minutes."
  type        = string
  default     = null
}

# The following variables are those of environments/aws.

variable "queues" {
  description = "Queues whose messages become records, by name. Null for those of `ingest`."
  type = map(object({
    fifo                    = bool
    topic                   = string
    key                     = optional(string)
    max_receive_count       = optional(number)
    batch_size              = optional(number)
    batching_window_seconds = optional(number)
    concurrency_max         = optional(number)
  }))
  default = null
}

variable "wakeup_queues" {
  type    = set(string)
  default = ["wakeups"]
}

# Managed policies are ignored, because LocalStack does not have those of an account.
variable "workers" {
  type = map(object({
    zip             = string
    queue           = string
    runtime         = optional(string)
    handler         = optional(string)
    settings        = optional(map(string), {})
    timeout_seconds = optional(number, 30)
    memory_mib      = optional(number, 256)
    concurrency_max = optional(number, 4)
    allow           = optional(list(object({ actions = list(string), resources = list(string) })), [])
  }))
  default = {}
}

variable "public_url" {
  type    = bool
  default = true
}

variable "function_settings" {
  type    = map(string)
  default = {}
}

variable "functions" {
  type = map(object({
    memory_mib      = optional(number)
    concurrency_max = optional(number)
    settings        = optional(map(string), {})
  }))
  default = {}
}
