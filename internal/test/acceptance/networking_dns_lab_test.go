//go:build lab

package acceptance_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// TestLabNameResolvesAfterUpdateAndRollback uses an image that sends no host name by DHCP, so that only Incus can provide the name.
func TestLabNameResolvesAfterUpdateAndRollback(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	l.ExtraNetwork(t, "lab-names", "ipv4.address=198.18.77.1/24", "ipv6.address=none")
	s := newStageOn(t, l, "web/1.0.0", "web/1.1.0", "web/2.0.0-bad")
	run := s.cli()
	config := func(image string) string { return s.keeper(image, "retain = false", true, `network = "lab-names"`) }
	run.apply(config("web/1.0.0"))
	address := s.addresses("web")["web"]
	resolves := func(when string) {
		s.inside("web", "nslookup -type=a web.incus >/answer 2>&1; true")
		if answer := s.incus("file", "pull", "web/answer", "-"); !strings.Contains(answer, " "+address+"\n") {
			t.Errorf("%s, the name does not resolve to %s:\n%s", when, address, answer)
		}
	}
	resolves("after the creation")
	run.apply(config("web/1.1.0"))
	resolves("after the update")
	run.rollsBack(config("web/2.0.0-bad"), status500)
	resolves("after the rollback")
	run.destroy()
}
