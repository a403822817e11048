# Three metadata nodes, one per zone. Each node consists of a replaceable instance, a permanent volume and a permanent DNS name.
# Instances are replaced by `scripts/replace-metadata-node.sh`, never by `terraform apply`, which could replace all three at
# once and cause an outage.

data "aws_region" "current" {}

data "aws_ssm_parameter" "image" {
  name = "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-${var.architecture}"
}

locals {
  nodes     = { for index, subnet in var.subnets : tostring(index + 1) => subnet }
  names     = { for node in keys(local.nodes) : node => "node-${node}.${var.zone_name}" }
  addresses = [for node in sort(keys(local.nodes)) : "${local.names[node]}:7001"]
  send_logs = var.log_group == null ? "" : templatefile("${path.module}/../monitoring/templates/cloud-init-logs.yaml.tftpl", {
    unit = "carnax-metadata-node.service"
    script = templatefile("${path.module}/../monitoring/templates/send-logs.sh.tftpl", {
      log_group = var.log_group.name
      name      = "metadata"
    })
  })
}

resource "aws_ebs_volume" "node" {
  for_each          = local.nodes
  availability_zone = each.value.zone
  type              = "gp3"
  size              = var.volume_gib
  encrypted         = true
  kms_key_id        = var.kms_key_arn
  final_snapshot    = var.final_snapshot
  tags              = { Name = "${var.name}-metadata-${each.key}" }

  lifecycle {
    # Another zone or key would replace the volume with the Raft log.
    ignore_changes = [availability_zone, kms_key_id]
  }
}

resource "aws_instance" "node" {
  for_each               = local.nodes
  ami                    = data.aws_ssm_parameter.image.value
  instance_type          = var.instance_type
  subnet_id              = each.value.id
  vpc_security_group_ids = [var.security_group_id]
  iam_instance_profile   = aws_iam_instance_profile.node.name
  user_data = templatefile("${path.module}/templates/cloud-init.yaml.tftpl", {
    install = templatefile("${path.module}/templates/install.sh.tftpl", {
      artifacts = var.artifacts
      region    = data.aws_region.current.name
      volume_id = replace(aws_ebs_volume.node[each.key].id, "-", "")
    })
    send_logs     = local.send_logs
    metadata_unit = file("${path.module}/templates/carnax-metadata-node.service")
    operator_unit = file("${path.module}/templates/carnax-operator.service")
    metadata_environment = templatefile("${path.module}/templates/metadata-node.env.tftpl", {
      bootstrap    = join(",", local.addresses)
      name         = local.names[each.key]
      object_store = var.object_store
      region       = data.aws_region.current.name
      queue        = one(var.maintenance_queue[*].url)
      settings     = var.settings
    })
  })

  metadata_options {
    http_endpoint = "enabled"
    http_tokens   = "required"
    # Prevents containers from getting the credentials of the node.
    http_put_response_hop_limit = 1
  }

  root_block_device {
    encrypted   = true
    volume_type = "gp3"
    volume_size = 8
  }

  tags = { Name = "${var.name}-metadata-${each.key}" }

  lifecycle {
    # A new image or version is used only when the node is replaced explicitly, with `-replace`.
    ignore_changes = [ami, user_data]
  }
}

resource "aws_volume_attachment" "node" {
  for_each    = local.nodes
  device_name = "/dev/sdf"
  volume_id   = aws_ebs_volume.node[each.key].id
  instance_id = aws_instance.node[each.key].id
  # Stops the node and unmounts the file system before the volume is detached.
  stop_instance_before_detaching = true
}

resource "aws_route53_zone" "private" {
  name = var.zone_name
  vpc { vpc_id = var.vpc_id }
}

# Raft and the frontends use the DNS name, which stays the same when the instance and its address change.
resource "aws_route53_record" "node" {
  for_each = local.nodes
  zone_id  = aws_route53_zone.private.zone_id
  name     = local.names[each.key]
  type     = "A"
  ttl      = 10
  records  = [aws_instance.node[each.key].private_ip]
}
