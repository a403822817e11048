# An existing network keeps its routes and endpoints. A second endpoint for a service would conflict with the first, and the policy of the
# endpoint for S3 would cut off other users of the subnets from their buckets.

data "aws_subnet" "existing" {
  count  = local.is_own ? 0 : 3
  id     = var.existing.subnet_ids[count.index]
  vpc_id = var.existing.vpc_id
}

data "aws_prefix_list" "s3" {
  count = local.is_own ? 0 : 1
  name  = "com.amazonaws.${data.aws_region.current.region}.s3"
}

resource "aws_vpc_security_group_egress_rule" "services" {
  for_each = {
    for pair in setproduct(["frontend", "lambda", "metadata", "worker"], local.is_own ? [] : var.existing.service_cidrs) :
    join(" ", pair) => { role = pair[0], cidr = pair[1] }
  }
  description       = "AWS services through the existing network"
  security_group_id = merge(local.groups, { worker = aws_security_group.worker.id })[each.value.role]
  cidr_ipv4         = each.value.cidr
  from_port         = 443
  to_port           = 443
  ip_protocol       = "tcp"
}
