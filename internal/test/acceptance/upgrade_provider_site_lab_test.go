//go:build lab

package acceptance_test

import (
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// TestOfficialUpgradeWithANetworkAndDockersSocket lets an earlier provider put Apps on a network, and update one of them. The present provider
// must restart no application, and give new instances addresses that the earlier one has not used.
func TestOfficialUpgradeWithANetworkAndDockersSocket(t *testing.T) {
	t.Parallel()
	u := newClusterUpgrade(t, recording.Latest)
	config := u.configIn("site.tf")
	u.earlier.apply(config)
	u.now.file("terraform.tfvars", "release = 2\n")
	u.recordCommand("plan", "plan")
	u.earlier.apply(config)
	u.record("site")
	used := []string{u.addressOf("front-0-g1"), u.addressOf("front-1-g1"), u.addressOf("back")}

	changed := []string{"homelabops_docker_socket.home"}
	if network := "homelabops_network.site"; slices.Contains(u.plannedChanges(), network) { // if the program of the links has changed
		changed = append(changed, network)
	}
	u.checkOnlyAgentsAndLinksAreReplaced(changed...)
	u.prints("board-web", "test -S /var/run/docker.sock && echo socket", "socket")

	u.now.file("terraform.tfvars", "release = 1\n")
	u.now.apply("")
	for _, instance := range []string{"front-0-g2", "front-1-g2"} {
		u.prints("back", fetch(instance+":8080/release"), "1")
		if address := u.addressOf(instance); slices.Contains(used, address) {
			t.Errorf("%s has the address %s, which the earlier provider has given out", instance, address)
		}
	}
	u.now.destroy()
}
