data "homelabops_nodes" "all" {}

output "nodes" {
  value = data.homelabops_nodes.all.names
}
