# What the modules create, without an account: `terraform test`.

mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
}

variables {
  name               = "test"
  metadata_addresses = ["node-1:7001"]
  object_store       = "s3://test/log"
  bucket_arn         = "arn:aws:s3:::test"
  log_objects_arn    = "arn:aws:s3:::test/log/*"
}

run "frontends_serve_kafka_clients_and_outlive_a_lost_quorum" {
  command = plan
  module { source = "../../modules/frontend-service" }

  variables {
    vpc_id               = "vpc-1"
    subnet_ids           = ["subnet-1"]
    security_group_id    = "sg-1"
    artifact_objects_arn = "arn:aws:s3:::test/artifacts/*"
    artifacts            = "s3://test/artifacts/1"
  }

  assert {
    condition = strcontains(
      one([
        for file in yamldecode(base64decode(aws_launch_template.frontend.user_data)).write_files :
        file.content if file.path == "/etc/carnax/frontend.env"
      ]),
      "CARNAX_KAFKA_LISTEN=0.0.0.0:${aws_lb_target_group.kafka.port}",
    )
    error_message = "The frontends do not listen on the port of the target group."
  }

  assert {
    condition     = aws_lb_listener.kafka.tcp_idle_timeout_seconds > 600
    error_message = "The load balancer drops connections that Kafka clients still use."
  }

  assert {
    condition     = aws_autoscaling_group.frontend.health_check_type == "EC2"
    error_message = "Frontends are replaced while they are not ready."
  }
}

run "the_public_url_serves_browsers_and_maintenance_has_a_schedule" {
  command = plan
  module { source = "../../modules/frontend-lambda" }

  variables {
    zip                    = "main.tf"
    maintenance_queue_arn  = "arn:aws:sqs:us-east-1:000000000000:test"
    public_url             = true
    public_url_invoke_mode = "RESPONSE_STREAM"
    cors_origins           = ["https://a.example.com", "https://b.example.com"]
    maintenance_schedule   = null
  }

  assert {
    condition     = aws_cloudwatch_event_rule.schedule["maintenance"].schedule_expression == "rate(5 minutes)"
    error_message = "Maintenance depends on the messages of the metadata nodes."
  }

  assert {
    condition = alltrue([
      aws_lambda_function_url.tokens[0].invoke_mode == "RESPONSE_STREAM",
      aws_lambda_function.function["http-tokens"].environment[0].variables.CARNAX_LAMBDA_RESPONSES == "streamed",
    ])
    error_message = "The URL or its function does not stream."
  }

  assert {
    condition = (
      aws_lambda_function.function["http-tokens"].environment[0].variables.CARNAX_CORS_ORIGINS == "https://a.example.com,https://b.example.com"
    )
    error_message = "The function does not know the origins."
  }
}

run "servers_reach_the_files_of_tables_and_readers_nothing_else" {
  module { source = "../../modules/storage" }

  variables {
    bucket = "test"
  }

  assert {
    condition     = one(data.aws_iam_policy_document.table_reader.statement[0].resources) == "${trimsuffix(output.log_objects_arn, "*")}tables/*"
    error_message = "Readers get other objects than the tables below the prefix of the servers."
  }

  assert {
    condition = toset(flatten(data.aws_iam_policy_document.table_reader.statement[*].actions)) == toset([
      "s3:GetObject", "s3:GetObjectVersion", "s3:ListBucket", "s3:GetBucketLocation",
    ])
    error_message = "Readers may do more or less than read."
  }
}
