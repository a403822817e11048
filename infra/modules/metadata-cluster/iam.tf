data "aws_iam_policy_document" "trust" {
  statement {
    sid     = "Instances"
    actions = ["sts:AssumeRole"]
    principals {
      type        = "Service"
      identifiers = ["ec2.amazonaws.com"]
    }
  }
}

data "aws_iam_policy_document" "node" {
  statement {
    sid       = "ReadAndWriteTheLog"
    actions   = ["s3:GetObject", "s3:PutObject"]
    resources = [var.log_objects_arn]
  }
  dynamic "statement" {
    for_each = var.kms_key_arn[*]
    content {
      sid       = "UseTheKeyOfTheBucket"
      actions   = ["kms:Decrypt", "kms:GenerateDataKey"]
      resources = [statement.value]
    }
  }
  # Backups that are older than the last two snapshots. Metadata nodes never delete records.
  statement {
    sid     = "DeleteOldBackups"
    actions = ["s3:DeleteObject"]
    resources = [
      for folder in ["archive", "snapshots", "snapshot-parts"] :
      "${trimsuffix(var.log_objects_arn, "*")}*/${folder}/*"
    ]
  }
  # The node that creates the cluster writes an object to check that the bucket supports conditional writes.
  statement {
    sid       = "DeleteConditionalWriteCheck"
    actions   = ["s3:DeleteObject"]
    resources = ["${trimsuffix(var.log_objects_arn, "*")}conditional-write-check/*"]
  }
  # Without this permission, S3 returns 403 instead of 404 for missing objects, and a node with an empty disk could not
  # determine that no cluster exists yet.
  statement {
    sid       = "DetectMissingObjects"
    actions   = ["s3:ListBucket"]
    resources = [var.bucket_arn]
  }
  # Without it, the nodes miss the lifecycle rules that archive objects, and a new cluster those for a part of its prefix.
  statement {
    sid       = "CheckLifecycleRules"
    actions   = ["s3:GetLifecycleConfiguration"]
    resources = [var.bucket_arn]
  }
  statement {
    sid       = "InstallBinaries"
    actions   = ["s3:GetObject"]
    resources = [var.artifact_objects_arn]
  }
  dynamic "statement" {
    for_each = length(var.wakeup_queue_arns) > 0 || var.maintenance_queue != null ? [1] : []
    content {
      sid       = "SendNotifications"
      actions   = ["sqs:SendMessage", "sqs:GetQueueUrl"]
      resources = concat(var.wakeup_queue_arns, var.maintenance_queue[*].arn)
    }
  }
  dynamic "statement" {
    for_each = var.log_group[*]
    content {
      sid       = "SendLogs"
      actions   = ["logs:CreateLogStream", "logs:PutLogEvents"]
      resources = ["${statement.value.arn}:*"]
    }
  }
}

resource "aws_iam_role" "node" {
  name               = "${var.name}-metadata"
  assume_role_policy = data.aws_iam_policy_document.trust.json
}

resource "aws_iam_role_policy" "node" {
  name   = "metadata-node"
  role   = aws_iam_role.node.id
  policy = data.aws_iam_policy_document.node.json
}

resource "aws_iam_instance_profile" "node" {
  name = "${var.name}-metadata"
  role = aws_iam_role.node.name
}
