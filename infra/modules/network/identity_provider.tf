# Lets the functions fetch the keys of an identity provider. Security groups keep all machines from using the route. One NAT gateway is
# enough for these few requests; if its zone fails, only logins are affected.

locals {
  nat_count = local.is_own && length(var.identity_provider_cidrs) > 0 ? 1 : 0
}

resource "aws_vpc_security_group_egress_rule" "identity_provider" {
  # EC2 refuses a second rule for the same range.
  for_each          = setsubtract(var.identity_provider_cidrs, local.is_own ? [] : var.existing.service_cidrs)
  description       = "HTTPS to the identity provider"
  security_group_id = aws_security_group.lambda.id
  cidr_ipv4         = each.value
  from_port         = 443
  to_port           = 443
  ip_protocol       = "tcp"
}

resource "aws_route" "identity_provider" {
  for_each               = toset(local.is_own ? var.identity_provider_cidrs : [])
  route_table_id         = aws_route_table.private[0].id
  destination_cidr_block = each.value
  nat_gateway_id         = aws_nat_gateway.this[0].id
}

resource "aws_nat_gateway" "this" {
  count         = local.nat_count
  allocation_id = aws_eip.nat[0].id
  subnet_id     = aws_subnet.public[0].id
  tags          = { Name = var.name }

  depends_on = [aws_internet_gateway.this]
}

resource "aws_eip" "nat" {
  count  = local.nat_count
  domain = "vpc"
  tags   = { Name = var.name }
}

resource "aws_subnet" "public" {
  count             = local.nat_count
  vpc_id            = local.vpc_id
  cidr_block        = cidrsubnet(var.cidr, 4, 15)
  availability_zone = aws_subnet.private[0].availability_zone
  tags              = { Name = "${var.name}-nat" }
}

resource "aws_internet_gateway" "this" {
  count  = local.nat_count
  vpc_id = local.vpc_id
  tags   = { Name = var.name }
}

resource "aws_route_table" "public" {
  count  = local.nat_count
  vpc_id = local.vpc_id
  tags   = { Name = "${var.name}-nat" }
}

resource "aws_route" "internet" {
  count                  = local.nat_count
  route_table_id         = aws_route_table.public[0].id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this[0].id
}

resource "aws_route_table_association" "public" {
  count          = local.nat_count
  subnet_id      = aws_subnet.public[0].id
  route_table_id = aws_route_table.public[0].id
}
