output "vpc_id" {
  value = local.vpc_id
}

output "subnets" {
  description = "The private subnets, one per zone, in the order of the zones."
  value       = local.subnets

  precondition {
    condition     = local.is_own || length(toset(data.aws_subnet.existing[*].availability_zone)) == 3
    error_message = "The three subnets must be in three zones."
  }
}

output "security_groups" {
  value = {
    metadata = aws_security_group.metadata.id
    frontend = aws_security_group.frontend.id
    lambda   = aws_security_group.lambda.id
    worker   = aws_security_group.worker.id
  }
}
