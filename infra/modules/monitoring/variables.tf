variable "name" {
  description = "Prefix of all resource names."
  type        = string
}

variable "email" {
  description = "Email address for alarms, which must confirm the subscription. Empty for none."
  type        = string
  default     = ""
}

variable "functions" {
  description = "Names of the Lambda functions, by role."
  type        = map(string)
  default     = {}
}

variable "load_balancer" {
  description = "Dimensions of the load balancer metrics. Null without a load balancer."
  type        = object({ load_balancer = string, target_group = string })
  default     = null
}

variable "machine_logs" {
  description = "Whether to create a log group for metadata nodes and frontends."
  type        = bool
  default     = false
}

variable "log_retention_days" {
  type    = number
  default = 30
}
