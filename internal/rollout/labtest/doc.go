// Package labtest tests the engine on a real Incus, without Terraform. The tests have the build tag lab. The files kill_*_lab_test.go have the
// tables that kill an apply at each API call or step. All tests are in one package, because only the tests of a package run in parallel.
package labtest
