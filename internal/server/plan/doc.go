// Package plan decides what a run does: it compares an App's desired state with its inventory. It sends no requests and is deterministic,
// so `terraform plan` and `terraform apply` reach the same decisions.
package plan
