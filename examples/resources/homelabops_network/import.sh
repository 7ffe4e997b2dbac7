# By name, or by project and name. The project must match the provider's project.
terraform import homelabops_network.site hl-site
