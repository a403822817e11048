# A network without internet access: three private subnets, one per zone, and endpoints for S3 and SQS. Instances install
# everything else from the bucket. In an existing network, the module creates only security groups and the endpoint for operators.

data "aws_partition" "current" {}
data "aws_region" "current" {}

data "aws_availability_zones" "available" {
  #checkov:skip=CKV_AWS_394:subnets and volumes ignore later changes of the list
  state = "available"
  # Excludes local zones, which lack instance types and have other prices.
  filter {
    name   = "opt-in-status"
    values = ["opt-in-not-required"]
  }
}

locals {
  zones = var.zones != null ? var.zones : slice(data.aws_availability_zones.available.names, 0, 3)

  is_own = var.existing == null
  vpc_id = local.is_own ? aws_vpc.this[0].id : var.existing.vpc_id
  subnets = concat(
    [for subnet in aws_subnet.private : { id = subnet.id, zone = subnet.availability_zone }],
    [for subnet in data.aws_subnet.existing : { id = subnet.id, zone = subnet.availability_zone }],
  )
}

resource "aws_vpc" "this" {
  count                = local.is_own ? 1 : 0
  cidr_block           = var.cidr
  enable_dns_support   = true
  enable_dns_hostnames = true
  tags                 = { Name = var.name }
}

resource "aws_subnet" "private" {
  count             = local.is_own ? 3 : 0
  vpc_id            = local.vpc_id
  cidr_block        = cidrsubnet(var.cidr, 4, count.index)
  availability_zone = local.zones[count.index]
  tags              = { Name = "${var.name}-${count.index + 1}" }

  lifecycle {
    # The list of zones can change at any time, and another zone would replace the subnet with all its machines.
    ignore_changes = [availability_zone]
  }
}

resource "aws_route_table" "private" {
  count  = local.is_own ? 1 : 0
  vpc_id = local.vpc_id
  tags   = { Name = var.name }
}

resource "aws_route_table_association" "private" {
  count          = local.is_own ? 3 : 0
  subnet_id      = aws_subnet.private[count.index].id
  route_table_id = aws_route_table.private[0].id
}

# Removes all rules of the default group, which would otherwise allow connections between its members.
resource "aws_default_security_group" "unused" {
  count  = local.is_own ? 1 : 0
  vpc_id = aws_vpc.this[0].id
}

# --- endpoints

data "aws_iam_policy_document" "s3_endpoint" {
  #checkov:skip=CKV_AWS_283:an endpoint policy grants nothing, it limits the requests that the policies of the callers allow
  statement {
    sid = "LogBucketOnly"
    actions = [
      "s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload", "s3:ListBucket",
      "s3:GetBucketLocation", "s3:GetLifecycleConfiguration",
    ]
    resources = [
      var.bucket_arn,
      "${var.bucket_arn}/*",
    ]
    principals {
      type        = "AWS"
      identifiers = ["*"]
    }
  }
  # The package manager of Amazon Linux 2023 reads this bucket of AWS.
  statement {
    sid       = "OperatingSystemPackages"
    actions   = ["s3:GetObject"]
    resources = ["arn:${data.aws_partition.current.partition}:s3:::al2023-repos-${data.aws_region.current.region}-de612dc2/*"]
    principals {
      type        = "AWS"
      identifiers = ["*"]
    }
  }
}

# Free of charge, unlike gateways that charge per byte.
resource "aws_vpc_endpoint" "s3" {
  count             = local.is_own ? 1 : 0
  vpc_id            = local.vpc_id
  vpc_endpoint_type = "Gateway"
  service_name      = "com.amazonaws.${data.aws_region.current.region}.s3"
  route_table_ids   = [aws_route_table.private[0].id]
  policy            = data.aws_iam_policy_document.s3_endpoint.json
  tags              = { Name = "${var.name}-s3" }
}

# Used by frontends that poll queues and by metadata nodes that send messages. Lambda polls its queues from outside the network.
resource "aws_vpc_endpoint" "sqs" {
  count               = local.is_own && var.sqs_endpoint ? 1 : 0
  vpc_id              = local.vpc_id
  vpc_endpoint_type   = "Interface"
  service_name        = "com.amazonaws.${data.aws_region.current.region}.sqs"
  subnet_ids          = aws_subnet.private[*].id
  security_group_ids  = [aws_security_group.endpoint.id]
  private_dns_enabled = true
  tags                = { Name = "${var.name}-sqs" }
}

# Used by machines that send their logs. Functions do not need it.
resource "aws_vpc_endpoint" "logs" {
  count               = local.is_own && var.logs_endpoint ? 1 : 0
  vpc_id              = local.vpc_id
  vpc_endpoint_type   = "Interface"
  service_name        = "com.amazonaws.${data.aws_region.current.region}.logs"
  subnet_ids          = aws_subnet.private[*].id
  security_group_ids  = [aws_security_group.endpoint.id]
  private_dns_enabled = true
  tags                = { Name = "${var.name}-logs" }
}

# Used by workers that read their access token.
resource "aws_vpc_endpoint" "ssm" {
  count               = local.is_own && var.ssm_endpoint ? 1 : 0
  vpc_id              = local.vpc_id
  vpc_endpoint_type   = "Interface"
  service_name        = "com.amazonaws.${data.aws_region.current.region}.ssm"
  subnet_ids          = aws_subnet.private[*].id
  security_group_ids  = [aws_security_group.endpoint.id]
  private_dns_enabled = true
  tags                = { Name = "${var.name}-ssm" }
}

# Used by the function that publishes tables.
resource "aws_vpc_endpoint" "glue" {
  count               = local.is_own && var.glue_endpoint ? 1 : 0
  vpc_id              = local.vpc_id
  vpc_endpoint_type   = "Interface"
  service_name        = "com.amazonaws.${data.aws_region.current.region}.glue"
  subnet_ids          = aws_subnet.private[*].id
  security_group_ids  = [aws_security_group.endpoint.id]
  private_dns_enabled = true
  tags                = { Name = "${var.name}-glue" }
}

# SSH access for operators, authorized by IAM, without keys, public addresses or a bastion host. Free of charge.
resource "aws_ec2_instance_connect_endpoint" "operators" {
  count              = var.operator_access ? 1 : 0
  subnet_id          = local.subnets[0].id
  security_group_ids = [aws_security_group.operators.id]
  preserve_client_ip = false
  tags               = { Name = "${var.name}-operators" }
}

moved {
  from = aws_vpc.this
  to   = aws_vpc.this[0]
}

moved {
  from = aws_route_table.private
  to   = aws_route_table.private[0]
}

moved {
  from = aws_default_security_group.unused
  to   = aws_default_security_group.unused[0]
}

moved {
  from = aws_vpc_endpoint.s3
  to   = aws_vpc_endpoint.s3[0]
}
