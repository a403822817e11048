# The variables `low_latency` and `feature_level_max` reach their servers, and are off by default.

mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_availability_zones" {
    defaults = { names = ["us-east-1a", "us-east-1b", "us-east-1c"] }
  }
}

variables {
  region             = "us-east-1"
  bucket             = "test"
  carnax_version     = "1"
  lambda_zip         = "main.tf"
  frontend_service   = true
  frontend_plaintext = true
}

run "the_default_changes_no_setting" {
  command = plan

  assert {
    condition     = length(local.node_settings) + length(local.frontend_settings) == 0
    error_message = "A default raises the possible bill."
  }
}

run "low_latency_sets_the_durability_and_the_budget" {
  command = plan

  variables {
    low_latency = true
  }

  assert {
    condition     = local.node_settings.CARNAX_TOPIC_DEFAULT_DURABILITY == "quorum" && local.frontend_settings.CARNAX_INLINE_BYTES_PER_SECOND == "2MiB"
    error_message = "New topics wait for uploads."
  }
}

run "feature_level_max_holds_the_level" {
  command = plan

  variables {
    feature_level_max = 16
  }

  assert {
    condition     = local.node_settings.CARNAX_FEATURE_LEVEL_MAX == "16"
    error_message = "The feature level rises by itself."
  }
}

run "metadata_nodes_get_their_settings" {
  command = apply
  module { source = "../../modules/metadata-cluster" }

  variables {
    name                 = "test"
    vpc_id               = "vpc-1"
    subnets              = [for zone in ["a", "b", "c"] : { id = "subnet-${zone}", zone = "us-east-1${zone}" }]
    security_group_id    = "sg-1"
    object_store         = "s3://test/log"
    bucket_arn           = "arn:aws:s3:::test"
    log_objects_arn      = "arn:aws:s3:::test/log/*"
    artifact_objects_arn = "arn:aws:s3:::test/artifacts/*"
    artifacts            = "s3://test/artifacts/1"
    settings             = { CARNAX_TOPIC_DEFAULT_DURABILITY = "quorum" }
  }

  assert {
    condition = strcontains(
      one([for file in yamldecode(aws_instance.node["1"].user_data).write_files : file.content if file.path == "/etc/carnax/metadata-node.env"]),
      "\nCARNAX_TOPIC_DEFAULT_DURABILITY=quorum\n",
    )
    error_message = "The node does not get the setting."
  }
}
