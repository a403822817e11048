# An existing network, an identity provider, IAM callers as principals, and the values of single functions.

mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_availability_zones" {
    defaults = { names = ["us-east-1a", "us-east-1b", "us-east-1c"] }
  }
  mock_data "aws_vpc" {
    defaults = { cidr_block = "172.20.0.0/16", enable_dns_support = true, enable_dns_hostnames = true }
  }
}

variables {
  name = "test"
}

run "a_cluster_fits_into_an_existing_network" {
  command = plan

  variables {
    region         = "us-east-1"
    bucket         = "test"
    carnax_version = "1"
    lambda_zip     = "main.tf"
    network        = { vpc_id = "vpc-1", subnet_ids = ["subnet-1", "subnet-2", "subnet-3"] }
    workers        = { mail = { zip = "main.tf", queue = "mail", runtime = "python3.13" } }
  }

  assert {
    condition     = module.network.subnets[*].id == ["subnet-1", "subnet-2", "subnet-3"] && output.metadata_addresses[0] == "node-1.test.carnax.internal:7001"
    error_message = "The nodes are in other subnets, or their names conflict with those of another cluster."
  }
}

run "an_existing_network_keeps_its_routes_and_endpoints" {
  command = plan
  module { source = "../../modules/network" }

  variables {
    bucket_arn              = "arn:aws:s3:::test"
    existing                = { vpc_id = "vpc-1", subnet_ids = ["subnet-1", "subnet-2", "subnet-3"], service_cidrs = ["172.20.0.0/16"] }
    sqs_endpoint            = true
    identity_provider_cidrs = ["192.0.2.0/24", "172.20.0.0/16"]
  }

  assert {
    condition = 0 == sum([
      length(aws_vpc.this), length(aws_default_security_group.unused), length(aws_route_table_association.private),
      length(aws_route.identity_provider), length(aws_nat_gateway.this), length(aws_vpc_endpoint.s3), length(aws_vpc_endpoint.sqs),
    ])
    error_message = "The module changes the network of other applications."
  }

  assert {
    condition     = keys(aws_vpc_security_group_egress_rule.identity_provider) == ["192.0.2.0/24"] && length(aws_vpc_security_group_egress_rule.services) == 4
    error_message = "A rule is missing, or exists twice."
  }
}

run "only_the_url_with_iam_trusts_the_caller_and_functions_have_their_own_values" {
  command = plan
  module { source = "../../modules/frontend-lambda" }

  variables {
    zip                   = "main.tf"
    metadata_addresses    = ["node-1:7001"]
    object_store          = "s3://test/log"
    bucket_arn            = "arn:aws:s3:::test"
    log_objects_arn       = "arn:aws:s3:::test/log/*"
    maintenance_queue_arn = "arn:aws:sqs:us-east-1:000000000000:test"
    public_url            = true
    access                = "iam"
    iam_admins            = ["arn:aws:iam::000000000000:role/a", "arn:aws:iam::000000000000:user/b"]
    functions             = { http-tokens = { memory_mib = 2048, concurrency_max = 20, settings = { CARNAX_ACCESS = "iam", CARNAX_LOG = "debug" } } }
  }

  assert {
    condition     = [for role, function in aws_lambda_function.function : role if function.environment[0].variables.CARNAX_ACCESS != "tokens"] == ["http"]
    error_message = "A function that anyone can invoke trusts its request context."
  }

  assert {
    condition     = aws_lambda_function.function["http"].environment[0].variables.CARNAX_IAM_ADMINS == join(",", var.iam_admins)
    error_message = "The function does not know its administrators."
  }

  assert {
    condition = [
      for function in [aws_lambda_function.function["http"], aws_lambda_function.function["http-tokens"]] :
      "${function.memory_size} ${function.reserved_concurrent_executions} ${lookup(function.environment[0].variables, "CARNAX_LOG", "none")}"
    ] == ["512 -1 none", "2048 20 debug"]
    error_message = "The values reach another function, or none."
  }
}

run "a_worker_without_a_token_invokes_the_frontend_only_through_its_url" {
  command = plan
  module { source = "../../modules/queue-worker" }

  variables {
    zip               = "main.tf"
    runtime           = "python3.13"
    endpoints         = ["https://id.lambda-url.us-east-1.on.aws/"]
    frontend_function = { arn = "arn:aws:lambda:us-east-1:000000000000:function:test-http" }
    queue             = "work"
    wakeup_queue_arn  = "arn:aws:sqs:us-east-1:000000000000:test"
  }

  assert {
    condition = [
      for statement in data.aws_iam_policy_document.worker.statement : one(statement.condition).variable
      if contains(statement.actions, "lambda:InvokeFunction")
    ] == ["lambda:InvokedViaFunctionUrl"]
    error_message = "The worker can forge its caller, or cannot call the URL."
  }

  assert {
    condition     = aws_lambda_function.worker.handler == "worker.handler"
    error_message = "A function in Python has the handler of a binary."
  }
}
