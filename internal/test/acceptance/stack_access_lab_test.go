//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

const serviceWithClients = `
resource "homelabops_stack" "shop" {
  name     = "shop"
  contents = ["services: { db: { image: 'example/service:1', restart: always } }"]
}

resource "homelabops_app" "client" {
  for_each    = { named = { db = { app = "shop-db" } }, neighbour = null }
  name        = each.key
  type        = "generic-stateless"
  image       = "example/service:1"
  replicas    = 1
  upstreams   = each.value
  environment = { ROUND = "%d" }
  rollout     = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
  depends_on  = [homelabops_stack.shop]
}
`

// TestOfficialServiceAdmitsOnlyTheAppThatNamesIt has a stack without ports and without a monitor.
func TestOfficialServiceAdmitsOnlyTheAppThatNamesIt(t *testing.T) {
	changeServer(t, "true", "true")
	s := newStageOn(t, lab.Attach(t))
	run := s.cli()
	for round := range 2 {
		run.apply(s.provider() + fmt.Sprintf(serviceWithClients, round))
		url := "http://" + s.addressOf("shop-db") + ":8080/name"
		for name, isAdmitted := range map[string]bool{"named": true, "neighbour": false} {
			err := s.exec(t.Context(), fmt.Sprintf("%s-g%d", name, round), "timeout 5 wget -qO- "+url)
			if (err == nil) != isAdmitted || (err != nil && !strings.Contains(err.Error(), "refused")) {
				t.Errorf("round %d: %s gets %v", round, name, err)
			}
		}
		run.settled()
	}

	mustShell(t, "nft flush ruleset")
	await(t, "the plan notices the flush", func() bool { return strings.Contains(run.planned(), nftables.Title) })
	run.apply(s.provider() + fmt.Sprintf(serviceWithClients, 1))
	if s.exec(t.Context(), "neighbour-g1", "timeout 5 wget -qO- "+s.addressOf("shop-db")+":8080/name") == nil {
		t.Error("the apply has not isolated the stack again")
	}
	run.destroy()
}
