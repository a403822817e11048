# Second plans. plans/changes.py checks every variable with the real provider.

mock_provider "aws" {
  mock_data "aws_iam_policy_document" {
    defaults = { json = "{}" }
  }
  mock_data "aws_region" {
    defaults = { region = "us-east-1" }
  }
}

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
  queue                = { url = "https://sqs.us-east-1.amazonaws.com/000000000000/test", arn = "arn:aws:sqs:us-east-1:000000000000:test" }
}

run "nodes_know_their_volume_and_queue_and_grow_their_file_system" {
  module { source = "../../modules/metadata-cluster" }

  variables {
    maintenance_queue = var.queue
  }

  assert {
    condition = alltrue([
      for text in [
        "Elastic_Block_Store_${aws_ebs_volume.node["2"].id}\n", "CARNAX_MAINTENANCE_QUEUE=${var.queue.url}\n",
        "systemctl enable --now carnax-grow.timer\n", "xfs_growfs -d /var/lib/carnax\n",
      ] : strcontains(join("", yamldecode(aws_instance.node["2"].user_data).write_files[*].content), text)
    ])
    error_message = "The user data is incomplete."
  }
}

run "another_instance_type_stops_no_node_and_is_reported" {
  command = plan
  module { source = "../../modules/metadata-cluster" }

  variables {
    maintenance_queue = var.queue
    instance_type     = "m7g.large"
  }

  expect_failures = [check.nodes_are_current]

  assert {
    condition     = alltrue([for node in aws_instance.node : node.instance_type == "t4g.small"])
    error_message = "The plan stops the nodes."
  }
}

run "a_replaced_node_gets_new_user_data_and_the_others_are_reported" {
  command = plan
  module { source = "../../modules/metadata-cluster" }

  plan_options {
    replace = [aws_instance.node["1"]]
  }

  expect_failures = [check.nodes_are_current]

  assert {
    condition     = output.outdated_nodes == ["2", "3"] && !strcontains(aws_instance.node["1"].user_data, "CARNAX_MAINTENANCE_QUEUE")
    error_message = "Other nodes are outdated."
  }
}
