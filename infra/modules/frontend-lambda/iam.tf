data "aws_iam_policy_document" "trust" {
  statement {
    sid     = "Lambda"
    actions = ["sts:AssumeRole"]
    principals {
      type        = "Service"
      identifiers = ["lambda.amazonaws.com"]
    }
  }
}

data "aws_caller_identity" "current" {}
data "aws_partition" "current" {}
data "aws_region" "current" {}

locals {
  log_arn = trimsuffix(var.log_objects_arn, "*")

  # The queues that invoke each function.
  source_queues = { sqs-ingest = var.ingest[*].queue_arn, maintenance = [var.maintenance_queue_arn] }

  # These functions only read: `monitor` for the objects that are missing after a restore, and `glue` for the metadata files of tables.
  readers = ["monitor", "glue"]
}

data "aws_iam_policy_document" "function" {
  for_each = local.function_names

  dynamic "statement" {
    for_each = var.kms_key_arn[*]
    content {
      sid       = "UseTheKeyOfTheBucket"
      actions   = contains(local.readers, each.key) ? ["kms:Decrypt"] : ["kms:Decrypt", "kms:GenerateDataKey"]
      resources = [statement.value]
    }
  }
  statement {
    sid       = "AccessTheLog"
    actions   = contains(local.readers, each.key) ? ["s3:GetObject"] : ["s3:GetObject", "s3:PutObject"]
    resources = each.key == "glue" ? [for folder in ["cluster", "tables/*/metadata"] : "${local.log_arn}${folder}/*"] : [var.log_objects_arn]
  }
  # Without this permission, S3 returns 403 instead of 404 for missing objects.
  statement {
    sid       = "DetectMissingObjects"
    actions   = ["s3:ListBucket"]
    resources = [var.bucket_arn]
  }
  # A function that reports the status deletes this list when no object is missing any more.
  dynamic "statement" {
    for_each = contains(["http", "http-tokens", "monitor"], each.key) ? [1] : []
    content {
      sid       = "DeleteListOfMissingObjects"
      actions   = ["s3:DeleteObject"]
      resources = ["${local.log_arn}cluster/missing-*"]
    }
  }
  statement {
    sid       = "WriteLogs"
    actions   = ["logs:CreateLogStream", "logs:PutLogEvents"]
    resources = ["${aws_cloudwatch_log_group.function[each.key].arn}:*"]
  }

  dynamic "statement" {
    for_each = each.key == "maintenance" ? [1] : []
    content {
      sid       = "DeleteUnreferencedObjects"
      actions   = ["s3:DeleteObject"]
      resources = [var.log_objects_arn]
    }
  }

  dynamic "statement" {
    for_each = contains(keys(local.source_queues), each.key) ? [local.source_queues[each.key]] : []
    content {
      sid       = "ReceiveMessages"
      actions   = ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"]
      resources = statement.value
    }
  }

  dynamic "statement" {
    for_each = each.key == "sqs-ingest" ? [1] : []
    content {
      sid       = "SendDeadLetters"
      actions   = ["sqs:SendMessage"]
      resources = var.ingest[*].dead_letter_arn
    }
  }

  dynamic "statement" {
    for_each = each.key == "glue" ? [var.glue] : []
    content {
      sid       = "PublishTables"
      actions   = ["glue:GetTables", "glue:GetTable", "glue:CreateTable", "glue:UpdateTable", "glue:DeleteTable"]
      resources = statement.value.arns
    }
  }

  # Lambda uses this role to connect the function to the network.
  dynamic "statement" {
    for_each = var.vpc == null ? [] : [1]
    content {
      sid = "ManageNetworkInterfaces"
      actions = [
        "ec2:CreateNetworkInterface", "ec2:DescribeNetworkInterfaces", "ec2:DescribeSubnets",
        "ec2:DeleteNetworkInterface", "ec2:AssignPrivateIpAddresses", "ec2:UnassignPrivateIpAddresses",
      ]
      resources = ["*"]
    }
  }
  # The code of the function has the same role, but must not manage network interfaces.
  dynamic "statement" {
    for_each = var.vpc == null ? [] : [1]
    content {
      sid       = "DenyToCode"
      effect    = "Deny"
      actions   = ["ec2:*"]
      resources = ["*"]
      condition {
        test     = "ArnEquals"
        variable = "lambda:SourceFunctionArn"
        values = [join(":", [
          "arn:${data.aws_partition.current.partition}:lambda:${data.aws_region.current.region}",
          "${data.aws_caller_identity.current.account_id}:function:${each.value}",
        ])]
      }
    }
  }
}

resource "aws_iam_role" "function" {
  for_each           = local.function_names
  name               = each.value
  assume_role_policy = data.aws_iam_policy_document.trust.json
}

resource "aws_iam_role_policy" "function" {
  for_each = local.function_names
  name     = each.key
  role     = aws_iam_role.function[each.key].id
  policy   = data.aws_iam_policy_document.function[each.key].json
}
