check "paperless" {
  data "homelabops_stack_health" "paperless" {
    name = "paperless"
  }

  assert {
    condition     = data.homelabops_stack_health.paperless.healthy
    error_message = "A service of Paperless is not healthy."
  }
}
