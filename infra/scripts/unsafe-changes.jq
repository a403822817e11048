# Prints the resources of a plan whose changes must not accompany the replacement of the metadata node $node.
.resource_changes[]
| select(.module_address == "module.metadata_cluster" and .change.before != null)
| (.change.actions | index("delete") != null) as $deleted
| select(
    if .type == "aws_ebs_volume" then $deleted or .change.after.size < .change.before.size
    elif .index == $node then false
    elif .type == "aws_volume_attachment" then $deleted
    # The provider stops an instance to change one of these attributes.
    elif .type == "aws_instance" then $deleted or ([.change.before, .change.after | [.instance_type, .user_data, .user_data_base64]] | .[0] != .[1])
    else false
    end
  )
| .address
