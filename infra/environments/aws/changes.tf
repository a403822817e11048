# Refuses changes of variables that would break the cluster, and warns of those that an apply does not complete. The module `metadata-cluster` warns
# of nodes that must be replaced.

# Another value would replace the network, the security groups or the bucket of all three nodes at once.
resource "terraform_data" "fixed" {
  for_each = {
    region  = var.region
    name    = var.name
    bucket  = var.bucket
    cidr    = var.cidr
    network = var.network == null ? "none" : join(",", concat([var.network.vpc_id], var.network.subnet_ids))
  }
  input = each.value

  # Until the nodes exist, a value can be corrected, such as a bucket name that is taken.
  depends_on = [module.metadata_cluster]

  lifecycle {
    ignore_changes = [input]
    postcondition {
      condition     = self.input == each.value
      error_message = "The variable ${each.key} cannot change: expected ${self.input}, actual ${each.value}. Create another cluster instead."
    }
  }
}

resource "terraform_data" "kms_key" {
  input      = coalesce(var.kms_key_arn, "none")
  depends_on = [module.metadata_cluster]

  lifecycle {
    ignore_changes = [input]
  }
}

check "stored_data_has_the_key" {
  assert {
    condition     = terraform_data.kms_key.input == coalesce(var.kms_key_arn, "none")
    error_message = <<-TEXT
      The variable kms_key_arn has changed, but existing objects and data volumes keep their key. If that is a key of yours, keep it enabled, and
      allow kms:Decrypt for the roles of the cluster in its key policy before you apply. To confirm, apply with -replace=terraform_data.kms_key.
    TEXT
  }
}

locals {
  # Variables that differ from their defaults, although the feature that uses them is disabled.
  without_effect = concat(
    var.frontend_service ? [] : [
      for name, is_set in {
        client_cidrs           = length(var.client_cidrs) > 0
        frontend_instance_type = var.frontend_instance_type != null
        frontend_plaintext     = var.frontend_plaintext
        frontend_size_max      = var.frontend_size_max != 6
        frontend_size_min      = var.frontend_size_min != 2
        frontend_tls           = var.frontend_tls != null
      } : "${name} needs frontend_service" if is_set
    ],
    var.public_url || var.public_url_invoke_mode == "BUFFERED" ? [] : ["public_url_invoke_mode needs public_url"],
    var.public_url || !contains(keys(var.functions), "http-tokens") ? [] : ["functions.http-tokens needs public_url"],
    length(var.queues) > 0 || !contains(keys(var.functions), "sqs-ingest") ? [] : ["functions.sqs-ingest needs queues"],
    var.glue_database != null ? [] : [
      for name, is_set in {
        glue_keyed       = var.glue_keyed
        glue_prefixes    = length(var.glue_prefixes) > 0
        "functions.glue" = contains(keys(var.functions), "glue")
      } : "${name} needs glue_database" if is_set
    ],
    var.access == "iam" || length(var.iam_admins) == 0 ? [] : ["iam_admins needs access = iam"],
    var.network == null || var.cidr == "10.60.0.0/16" ? [] : ["cidr does not apply to an existing network"],
    var.zones == null || var.zones == tolist(module.network.subnets[*].zone) ? [] : ["zones applies only to new subnets"],
  )
}

check "variables_have_an_effect" {
  assert {
    condition     = length(local.without_effect) == 0
    error_message = "Variables without effect: ${join(", ", local.without_effect)}."
  }
}
