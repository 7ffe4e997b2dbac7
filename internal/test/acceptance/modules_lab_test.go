//go:build lab

package acceptance_test

import (
	"os"
	"testing"
)

// onServerTest is a test of the module that creates its stack.
const onServerTest = `run "on_a_server" {
  variables {
    folder = "tests/stacks"
    domain = "example.net"
  }

  assert {
    condition     = endswith(output.backends["wiki"], ":80")
    error_message = "The backend must have the port of nginx."
  }
}
`

// TestOfficialModuleOfStacks runs `terraform test` with the module's own test, which mocks the provider, and with one that doesn't.
func TestOfficialModuleOfStacks(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.w.Env = append(run.w.Env, "HOMELABOPS_ADDRESS=unix://"+s.Socket(), "HOMELABOPS_PROJECT="+s.project)
	if err := os.CopyFS(run.w.Dir, os.DirFS("../../../examples/modules/stacks")); err != nil {
		t.Fatal(err)
	}
	run.file("tests/server.tftest.hcl", onServerTest)

	out, err := run.w.Run(t.Context(), "test", "-no-color")
	outputHas(t, run.expect(0, out, err), "2 passed, 0 failed")
	if err := s.has(); err != nil {
		t.Error(err)
	}
}
