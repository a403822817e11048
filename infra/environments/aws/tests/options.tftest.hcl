# Workers, a KMS key and TLS.

mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_availability_zones" {
    defaults = { names = ["us-east-1a", "us-east-1b", "us-east-1c"] }
  }
}

variables {
  name        = "test"
  bucket      = "test"
  kms_key_arn = "arn:aws:kms:us-east-1:000000000000:key/1"
  token = {
    parameter_arn       = "arn:aws:ssm:us-east-1:000000000000:parameter/token"
    extension_layer_arn = "arn:aws:lambda:us-east-1:000000000000:layer:extension:1"
  }
}

run "all_options_fit_together" {
  command = plan

  variables {
    region           = "us-east-1"
    carnax_version   = "1"
    lambda_zip       = "main.tf"
    frontend_service = true
    frontend_tls     = { certificate_arn = "arn:aws:acm:us-east-1:000000000000:certificate/1", host = "carnax.example.com" }
    workers          = { count = { zip = "main.tf", queue = "work", token = var.token, timeout_seconds = 900 } }
  }

  assert {
    condition     = output.frontend_endpoint == "https://carnax.example.com" && contains(keys(output.wakeup_queues), "count")
    error_message = "The endpoint has no TLS, or the worker no queue."
  }
}

run "a_wakeup_stays_invisible_while_its_worker_runs" {
  command = plan
  module { source = "../../modules/queues" }

  variables {
    queues                 = {}
    wakeup_queues          = ["long", "other"]
    worker_timeout_seconds = { long = 900 }
  }

  assert {
    condition     = aws_sqs_queue.work["long"].visibility_timeout_seconds == 900 && aws_sqs_queue.work["other"].visibility_timeout_seconds == 180
    error_message = "Lambda refuses the queue, or another queue has changed."
  }
}

run "workers_reach_the_load_balancer" {
  command = plan
  module { source = "../../modules/network" }

  variables {
    bucket_arn = "arn:aws:s3:::test"
  }

  assert {
    condition     = toset(values(aws_vpc_security_group_egress_rule.worker)[*].to_port) == toset([443, 8080])
    error_message = "Workers reach other ports than those of the HTTP API."
  }
}

run "a_worker_gets_only_the_name_of_its_token" {
  command = plan
  module { source = "../../modules/queue-worker" }

  variables {
    zip              = "main.tf"
    endpoints        = ["http://frontend:8080"]
    queue            = "work"
    wakeup_queue_arn = "arn:aws:sqs:us-east-1:000000000000:test"
  }

  assert {
    condition = alltrue([
      aws_lambda_function.worker.environment[0].variables.CARNAX_TOKEN_PARAMETER == var.token.parameter_arn,
      contains(flatten(data.aws_iam_policy_document.worker.statement[*].actions), "ssm:GetParameter"),
    ])
    error_message = "The worker cannot read its token."
  }
}

run "the_bucket_and_its_readers_use_the_key" {
  command = plan
  module { source = "../../modules/storage" }

  variables {
    log_prefix = "log"
  }

  assert {
    condition = alltrue([
      one(aws_s3_bucket_server_side_encryption_configuration.log.rule).apply_server_side_encryption_by_default[0].kms_master_key_id == var.kms_key_arn,
      contains(flatten(data.aws_iam_policy_document.table_reader.statement[*].actions), "kms:Decrypt"),
    ])
    error_message = "The bucket has another key, or readers cannot use it."
  }
}
