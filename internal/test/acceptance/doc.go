// Package acceptance tests the provider as users run it: with the Terraform CLI, on a real Incus. The tests have the build tag lab.
// A file is named after the App type, resource or guide that it tests. harness_lab_test.go has the rig that they share.
package acceptance
