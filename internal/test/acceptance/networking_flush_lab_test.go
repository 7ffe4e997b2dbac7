//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// flushScene is a server whose firewall gets flushed.
type flushScene struct {
	*stage
	shell  func(command string) string // runs it on the server
	reload string                      // the command that flushes
	box    *inbox
}

// A flush affects all servers of the lab, so this test runs alone.
func TestOfficialFlushedFirewallIsNoticedAndRepaired(t *testing.T) {
	changeServer(t, "true", "true")
	s := newStageOn(t, lab.Attach(t))
	flushScene{s, func(command string) string { return mustShell(t, command) }, "nft flush ruleset", s.inbox()}.outlivesFlushes()
}

func TestOnHostRestartOfNftablesIsNoticedAndRepaired(t *testing.T) {
	host := lab.AttachHost(t)
	s := newStageOn(t, host.Lab)
	t.Cleanup(func() { host.Shell(t, "systemctl stop nftables; ufw reload; systemctl restart incus") })
	flushScene{s, func(command string) string { return host.Shell(t, command) }, "systemctl restart nftables", s.inboxAt("10.83.0.1")}.outlivesFlushes()

	t.Log("with the guide's change, a reload keeps the rules")
	host.Shell(t, "cp /etc/nftables.conf /root; "+fromPage(t, "templates/guides/install.md", "Keep the rules of Incus", "shell"))
	host.Shell(t, "systemctl reload nftables && nft list table inet incus && mv /root/nftables.conf /etc")
}

func (s flushScene) outlivesFlushes() {
	t, run := s.t, s.cli()
	run.file("shop/compose.yaml", `services:
  web: {image: "example/service:${TAG}", restart: always, environment: {STANDIN_PORTS: 8080 9090}, ports: ["39301:8080"]}`)
	run.file("blog/compose.yaml", `services: {web: {image: "example/service:1", restart: always}}`)
	config := func(tag int) string {
		return s.provider() + stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag)) + stack("blog") +
			homeMonitor(fmt.Sprintf("ping_url = %q", s.box.url)) + `resource "homelabops_app" "wiki" {
  name    = "wiki"
  type    = "generic-stateless"
  image   = "example/service:1"
  ports   = ["39302:8080"]

  replicas = 1
  rollout = { min_healthy_time = "1s", settle_time = "1s", allow_downtime = true }
}`
	}
	run.apply(config(1))
	run.settled()
	user := s.shellIn(run)

	chains := func() string {
		return s.shell(`nft list chains | grep -oE 'chain [a-z]+\.(hl-|` + s.project + `_)\S+' | sort`)
	}
	isIsolated := func(want string) {
		t.Helper()
		s.prints("blog-web", fetch(s.addressOf("shop-web")+":9090/name"), want)
	}
	before, started := chains(), s.startOf("shop-web")
	isIsolated("closed")

	s.shell(s.reload)
	flushed := time.Now()
	isIsolated("shop-web")
	status := user.types(0, "homelabops status", "has lost rules of Incus", "restores those of blog, shop, wiki")
	s.box.gets(t, flushed, "PROBLEM", "firewall has lost the rules of Incus")
	says(t, run.planned(), "Firewall rules are lost", "3 to change")

	run.apply("")
	isIsolated("closed")
	if after := chains(); after != before || !s.startOf("shop-web").Equal(started) {
		t.Errorf("shop-web was restarted, or the chains were\n%s\nand are\n%s", before, after)
	}
	advice := regexp.MustCompile("`incus (network\\s+set[^`]*)`").FindStringSubmatch(status)
	restoreOwnBridge := func(command string) { s.onServer(strings.Fields(command)...) }
	restoreOwnBridge(advice[1])
	run.settled()
	s.box.gets(t, flushed, "RESOLVED", "firewall has lost the rules of Incus")

	t.Log("a flush during an update doesn't fail it")
	updating := make(chan struct{})
	go func() {
		defer close(updating)
		for !strings.Contains(s.incus("list", "shop-web-", "--format", "csv", "--columns", "n"), "shop-web-g") {
			time.Sleep(200 * time.Millisecond)
		}
		s.shell(s.reload)
	}()
	run.apply(config(2))
	<-updating
	isIsolated("closed")
	run.apply("")

	t.Log("nor does it fail a destroy")
	s.shell(s.reload)
	run.destroy()
	restoreOwnBridge("network unset " + s.Network() + " ipv4.firewall")
}
