//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
)

// TestLabRollbackUsesThePreviousPorts changes the image, the health check and the endpoint in one update, which fails.
func TestLabRollbackUsesThePreviousPorts(t *testing.T) {
	t.Parallel()
	s := newStageOn(t, lab.Attach(t), "web/1.0.0", "web/1.1.0")
	run := s.cli()
	endpoint := fmt.Sprintf("endpoint = { listen_address = %q, ports = [{ listen = 80, target = 8080 }] }", s.listen)
	good := s.keeper("web/1.0.0", "retain = false", true, endpoint)
	run.apply(good)
	out := run.fails(strings.NewReplacer("web/1.0.0", "web/1.1.0", "= 8080", "= 9090").Replace(good))
	if !strings.Contains(out, "Error: Rolled back") {
		t.Errorf("want a rollback:\n%s", out)
	}
	run.write(good)
	run.settled()
	run.destroy()
}
