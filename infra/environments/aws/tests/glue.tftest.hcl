# Tables in Glue. testing/serverless runs the function with its policy, and evaluates that of the bucket.

mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_availability_zones" {
    defaults = { names = ["us-east-1a", "us-east-1b", "us-east-1c"] }
  }
  mock_data "aws_caller_identity" {
    defaults = { account_id = "000000000000" }
  }
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
}

variables {
  name           = "test"
  region         = "us-east-1"
  bucket         = "test"
  carnax_version = "1"
  lambda_zip     = "main.tf"
}

run "without_glue_nobody_is_locked_out" {
  command = plan

  assert {
    condition     = local.table_writers == null && module.storage.glue == null && !contains(keys(output.function_names), "glue")
    error_message = "An upgrade restricts the bucket, or publishes tables."
  }
}

run "one_variable_publishes_and_protects_the_tables" {
  command = plan

  variables {
    glue_database = "shop"
  }

  assert {
    condition     = output.function_names.glue == "test-glue" && module.storage.glue.database == "shop"
    error_message = "There is no function, or no database."
  }

  assert {
    condition     = toset(local.table_writers) == toset(formatlist("arn:aws:iam::000000000000:role/test-%s", ["http", "maintenance", "metadata"]))
    error_message = "A role of the cluster is locked out, or the name of a role that it does not have is exempt."
  }
}

run "other_writers_are_added_also_without_glue" {
  command = plan

  variables {
    frontend_service   = true
    frontend_plaintext = true
    table_writers      = ["arn:aws:iam::111111111111:role/west/follower"]
  }

  assert {
    condition     = length(setsubtract(concat(var.table_writers, ["arn:aws:iam::000000000000:role/test-frontend"]), local.table_writers)) == 0
    error_message = "The frontend service or the follower is locked out."
  }
}

run "values_that_would_never_match_are_refused" {
  command = plan

  variables {
    glue_database = "my-shop"
    glue_prefixes = ["orders*"]
    table_writers = ["arn:aws:sts::000000000000:assumed-role/follower/session"]
  }

  expect_failures = [var.glue_database, var.glue_prefixes, var.table_writers]
}
