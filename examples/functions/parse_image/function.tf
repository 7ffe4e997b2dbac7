# The result is "1.27".
output "version" {
  value = provider::homelabops::parse_image("nginx:1.27").version
}
