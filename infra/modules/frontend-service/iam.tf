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

data "aws_iam_policy_document" "frontend" {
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
  # Without this permission, S3 returns 403 instead of 404 for missing objects.
  statement {
    sid       = "DetectMissingObjects"
    actions   = ["s3:ListBucket"]
    resources = [var.bucket_arn]
  }
  # After a restore, a frontend that reports the status deletes this list when no object is missing any more.
  statement {
    sid       = "DeleteListOfMissingObjects"
    actions   = ["s3:DeleteObject"]
    resources = ["${trimsuffix(var.log_objects_arn, "*")}cluster/missing-*"]
  }
  statement {
    sid       = "InstallBinaries"
    actions   = ["s3:GetObject"]
    resources = [var.artifact_objects_arn]
  }
  dynamic "statement" {
    for_each = length(var.ingest_queue_arns) > 0 ? [1] : []
    content {
      sid = "ReceiveMessages"
      actions = [
        "sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:ChangeMessageVisibility", "sqs:GetQueueAttributes",
        "sqs:GetQueueUrl",
      ]
      resources = var.ingest_queue_arns
    }
  }
  dynamic "statement" {
    for_each = length(var.ingest_dead_letter_arns) > 0 ? [1] : []
    content {
      sid       = "SendDeadLetters"
      actions   = ["sqs:SendMessage"]
      resources = var.ingest_dead_letter_arns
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

resource "aws_iam_role" "frontend" {
  name               = "${var.name}-frontend"
  assume_role_policy = data.aws_iam_policy_document.trust.json
}

resource "aws_iam_role_policy" "frontend" {
  name   = "frontend"
  role   = aws_iam_role.frontend.id
  policy = data.aws_iam_policy_document.frontend.json
}

resource "aws_iam_instance_profile" "frontend" {
  name = "${var.name}-frontend"
  role = aws_iam_role.frontend.name
}
