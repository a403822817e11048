variable "name" {
  description = "Prefix of all resource names."
  type        = string
}

variable "zip" {
  description = "Path of the package, a zip with the binary `bootstrap`."
  type        = string
  validation {
    # Terraform cannot unpack a zip, but the name of its first entry starts at byte 30. package/lambda.sh states the architecture there.
    condition = !anytrue([
      for other in setsubtract(["arm64", "x86_64"], [var.architecture]) :
      endswith(var.zip, "-${other}.zip") || can(regex("^.{40}${base64encode(substr("built-for-${other}", 0, 15))}", filebase64(var.zip)))
    ])
    error_message = "The package was not built for ${var.architecture}. Build it on such a machine, or change `architecture`."
  }
}

variable "architecture" {
  description = "Architecture of the binary in the package: arm64 or x86_64."
  type        = string
  default     = "arm64"
  validation {
    condition     = contains(["arm64", "x86_64"], var.architecture)
    error_message = "Expected arm64 or x86_64."
  }
}

variable "memory_mib" {
  description = "Memory of each function in MiB. The CPU share is proportional to it."
  type        = number
  default     = 512
}

variable "timeout_seconds" {
  description = "Time limit of an event in seconds, except for maintenance and Glue. Long polls end earlier."
  type        = number
  default     = 30
}

variable "maintenance_timeout_seconds" {
  description = "Time limit of maintenance in seconds: it runs until no job is due. The visibility timeout of its queue must not be shorter."
  type        = number
  default     = 900
}

variable "concurrency_max" {
  description = "Maximum number of concurrent events per function. With -1, only the limit of the account applies."
  type = object({
    http        = optional(number, -1)
    http-tokens = optional(number, -1)
    sqs-ingest  = optional(number, -1)
    maintenance = optional(number, -1)
    monitor     = optional(number, -1)
    glue        = optional(number, -1)
  })
  default = {}
}

variable "metadata_addresses" {
  description = "Addresses of the metadata nodes, as HOST:PORT."
  type        = list(string)
}

variable "object_store" {
  description = "Object store URL of the cluster, as s3://BUCKET/PREFIX."
  type        = string
}

variable "object_store_endpoint" {
  description = "Endpoint of an S3-compatible object store. Empty for Amazon S3."
  type        = string
  default     = ""
}

variable "s3_path_style" {
  type    = bool
  default = false
}

variable "bucket_arn" {
  type = string
}

variable "log_objects_arn" {
  description = "ARN pattern of the objects that frontends read and write."
  type        = string
}

variable "url_authorization" {
  description = "Authorization of the function URL. AWS_IAM: callers sign their requests. NONE: anyone can call the function."
  type        = string
  default     = "AWS_IAM"
  validation {
    condition     = contains(["AWS_IAM", "NONE"], var.url_authorization)
    error_message = "Expected AWS_IAM or NONE."
  }
}

variable "callers" {
  description = "ARNs of existing IAM roles that may call the function URL with AWS_IAM."
  type        = set(string)
  default     = []
  validation {
    # Lambda limits the policy of a function to 20 KB, and each role takes up to 1 KB.
    condition     = length(var.callers) <= 16
    error_message = "Too many roles: limit 16. Allow the function URL in the IAM policies of further ones."
  }
}

variable "public_url" {
  description = <<-TEXT
    Whether to create a second function URL, for clients without AWS credentials, such as browsers and query engines. It is reachable
    from the internet, and requests need an access token.
  TEXT
  type        = bool
  default     = false
}

variable "url_invoke_mode" {
  description = "Response mode of the function URL: BUFFERED or RESPONSE_STREAM."
  type        = string
  default     = "BUFFERED"
}

variable "public_url_invoke_mode" {
  description = "Response mode of the public URL: BUFFERED, or RESPONSE_STREAM, which delivers each event of a stream at once."
  type        = string
  default     = "BUFFERED"
  validation {
    condition     = contains(["BUFFERED", "RESPONSE_STREAM"], var.public_url_invoke_mode)
    error_message = "Expected BUFFERED or RESPONSE_STREAM."
  }
}

variable "cors_origins" {
  description = "Origins of web pages that may use the API from a browser, such as https://app.example.com."
  type        = list(string)
  default     = []
}

variable "ingest" {
  description = <<-TEXT
    Queues whose messages become records, with the topic and the source of the record key (`group`, `none`, `attribute:NAME` or
    `json:/POINTER`). The function moves invalid messages to the dead-letter queue, so that they do not block their message group.
  TEXT
  type = list(object({
    name                    = string
    queue_arn               = string
    dead_letter_url         = string
    dead_letter_arn         = string
    topic                   = string
    key                     = optional(string)
    batch_size              = optional(number, 10)
    batching_window_seconds = optional(number, 0)
    concurrency_max         = optional(number)
    enabled                 = optional(bool, true)
  }))
  default = []
}

variable "access" {
  description = <<-TEXT
    tokens: requests need an access token. iam: the IAM caller is the principal, and needs ACLs unless it is in `iam_admins`. open-to-the-network:
    IAM callers have all permissions, and so have anonymous ones until the cluster has a token. The default is tokens, or open-to-the-network with AWS_IAM.
  TEXT
  type        = string
  default     = null
  validation {
    condition     = var.access == null ? true : contains(["tokens", "iam", "open-to-the-network"], var.access)
    error_message = "Expected tokens, iam or open-to-the-network."
  }
  validation {
    condition     = var.access != "iam" || (var.url_authorization == "AWS_IAM" && length(var.iam_admins) > 0)
    error_message = "The value iam needs a URL with AWS_IAM, and an ARN in iam_admins."
  }
}

variable "iam_admins" {
  description = "ARNs of the IAM roles and users that have all permissions with access = iam."
  type        = list(string)
  default     = []
}

variable "functions" {
  description = "Values for single functions, by role. They replace `memory_mib` and `concurrency_max`, and extend `settings`."
  type = map(object({
    memory_mib      = optional(number)
    concurrency_max = optional(number)
    settings        = optional(map(string), {})
  }))
  default = {}
  validation {
    condition     = length(setsubtract(keys(var.functions), ["http", "http-tokens", "sqs-ingest", "maintenance", "monitor", "glue"])) == 0
    error_message = "Unknown function: expected http, http-tokens, sqs-ingest, maintenance, monitor or glue."
  }
  validation {
    condition = (
      coalesce(try(var.functions["maintenance"].memory_mib, null), 1024) >= 1024 &&
      coalesce(try(var.functions["maintenance"].concurrency_max, null), 2) >= 2
    )
    error_message = "The function maintenance needs at least 1024 MiB and a concurrency of 2."
  }
}

variable "settings" {
  description = "Additional environment variables of all functions, such as CARNAX_BODY_BYTES_MAX."
  type        = map(string)
  default     = {}
}

variable "vpc" {
  description = "Network in which the functions reach the metadata nodes. Null if the nodes have public addresses."
  type        = object({ subnet_ids = list(string), security_group_ids = list(string) })
  default     = null
}

variable "interfaces_group" {
  description = "Network of an additional security group, which keeps roles until Lambda has released its network interfaces. Set it with `vpc`."
  type        = object({ vpc_id = string })
  default     = null
}

variable "log_retention_days" {
  type    = number
  default = 30
}

variable "maintenance_queue_arn" {
  description = "ARN of the queue whose messages start maintenance."
  type        = string
}

variable "maintenance_schedule" {
  description = "Schedule of maintenance, which does not depend on messages in the queue. It cannot be disabled: null selects the default."
  type        = string
  default     = "rate(5 minutes)"
  nullable    = false
}

variable "monitor_schedule" {
  description = "How often the state of the cluster is sent to CloudWatch, as metrics in the namespace `Carnax`. Null for never."
  type        = string
  default     = "rate(1 minute)"
}

variable "kms_key_arn" {
  description = "ARN of the KMS key of the bucket. Null for the keys of S3."
  type        = string
  default     = null
}

variable "glue" {
  description = "The output `glue` of the module `storage`: a database, to which a function publishes the tables. Null for no such function."
  type        = object({ database = string, arns = list(string) })
  default     = null
}

variable "glue_prefixes" {
  description = "Prefixes of the topics whose tables get an entry in Glue. Empty for all."
  type        = list(string)
  default     = []
}

variable "glue_keyed" {
  description = "Whether tables with keys get an entry in Glue."
  type        = bool
  default     = false
}
