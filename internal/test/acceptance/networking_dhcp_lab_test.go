//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// The firewall drops only what comes from this test's bridge, so that other tests can run beside it.
func TestOfficialStackWithoutAddressesNamesTheFirewall(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	bridge := network.Network{Project: s.project, Owner: "shop"}.ForBridge(network.Bridge{Generation: 1}).Name()
	closed := fmt.Sprintf("nft flush table inet filter; nft add rule inet filter input iifname %s drop", bridge)
	changeServer(t, `nft add table inet filter
		for hook in input forward; do nft "add chain inet filter $hook { type filter hook $hook priority 0; }"; done
		`+closed, "nft delete table inet filter")
	run.file("shop/compose.yaml", `services:
  web: {image: "example/service:1", restart: always}
  db: {image: "example/service:1", restart: always}`)
	config := s.provider() + stack("shop")
	out := run.fails(config)
	t.Log(out[strings.Index(out, "Error: "):])
	open := strings.Join(regexp.MustCompile(`(?m)^  nft .*$`).FindAllString(out, -1), "\n")
	if !words("no answer from the bridge "+bridge).MatchString(out) || open == "" {
		t.Fatal("the error lacks the bridge or the commands")
	}
	mustShell(t, open)
	run.apply("")
	s.prints("shop-web", fetch("db:8080/name"), "shop-db")

	mustShell(t, closed)
	s.incus("restart", "--force", "shop-db")
	s.eventually("shop-db", "/.launcher logs; "+fetch("127.0.0.1:8080/name"), func(out string) bool { // it starts all the same
		return strings.Contains(out, "The server's firewall probably drops") && strings.Contains(out, "shop-db")
	})
	s.incus("stop", "--force", "shop-db")
	outputHas(t, run.fails(config), "ufw allow in on hl-+")
	mustShell(t, open)
	run.apply("")
	s.prints("shop-web", fetch("db:8080/name"), "shop-db")
	run.settled()
	run.destroy()
}
