mock_provider "homelabops" {
  mock_resource "homelabops_stack" {
    defaults = {
      services = {
        web = { address = "10.0.0.2", port = 8080 }
      }
    }
  }
}

run "one_stack_for_each_folder" {
  variables {
    folder = "tests/stacks"
    domain = "example.net"
  }

  assert {
    condition     = output.backends == { wiki = "10.0.0.2:8080" }
    error_message = "Each folder must have a backend."
  }
}
