//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// home is a copy of an example on a server with its own bridge. As on a new Incus server, the bridge resolves the names of instances.
type home struct {
	*stage
	cli    *cli
	config string // main.tf with the values of this server
	subnet string // first three numbers of the bridge's addresses
}

// homePassword is the value of all secret variables.
const homePassword = "s3cret"

var appBlocks = regexp.MustCompile(`(?m)^(resource "homelabops_app"|module) "\w+"`)

// newHome copies the examples, and edits the given folder as a user would.
func newHome(t *testing.T, folder string) *home {
	t.Helper()
	t.Parallel()
	l, n := lab.Attach(t), lab.Number(t)
	bridge, subnet := fmt.Sprint("home", n), fmt.Sprint("192.168.", n)
	l.ExtraNetwork(t, bridge, "ipv4.address="+subnet+".1/24", "ipv4.dhcp.ranges="+subnet+".100-"+subnet+".200", "ipv6.address=none")
	h := &home{stage: newStageOn(t, l), subnet: subnet}
	h.incus("profile", "device", "set", "default", "eth0", "network="+bridge)

	// The bridge also simulates the home network, and a veth pair simulates the server's network card. The pair needs no cleanup: it is
	// deleted with the network namespace of tools/incus7.
	card := bridge + "-card"
	ip := exec.CommandContext(t.Context(), "ip", "-batch", "-")
	ip.Stdin = strings.NewReader(fmt.Sprintf("link add %[1]s up type veth peer name %[2]s-port\nlink set %[2]s-port master %[2]s up\n", card, bridge))
	if out, err := ip.CombinedOutput(); err != nil {
		t.Fatalf("create a network card: %v: %s", err, out)
	}

	h.cli = h.stage.cli()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(h.incus("list", "--format", "csv"), h.incus("network", "list-leases", bridge, "--format", "csv"))
		}
	})
	w := h.cli.w
	h.must(os.CopyFS(w.Dir, os.DirFS("../../../examples")))
	w.Dir = filepath.Join(w.Dir, folder)
	w.Env = []string{"HOMELABOPS_ADDRESS=unix://" + h.Socket(), "HOMELABOPS_PROJECT=" + h.project}
	for _, name := range []string{"admin_password", "backup_password", "cluster_password", "database_password", "secret_key"} {
		w.Env = append(w.Env, "TF_VAR_"+name+"="+homePassword)
	}
	text, err := os.ReadFile(filepath.Join(w.Dir, "main.tf"))
	h.must(err)
	h.config = strings.NewReplacer(
		"192.168.1.10", h.listen, "192.168.1.", subnet+".", "enp3s0", card,
		"example.net", "localhost", // Caddy signs these certificates itself
		"codeberg.org/", "docker.io/", // the lab's registry
		"/srv/media", w.Dir,
		`"5432:5432"`, `"15432:5432"`, "${local.server_address}:5432/${local.database}", h.listen+":15432/${local.database}", // postgres-ha has 5432
		`source = "/dev/dri/renderD128"`, `source = "/dev/zero"`, `"/dev/ttyUSB0" #`, `"/dev/zero" #`,
	).Replace(string(text))

	h.shortenRollouts("null")
	out, err := w.Run(t.Context(), "get", "-no-color")
	h.cli.expect(0, out, err)
	return h
}

// shortenRollouts shortens the health gates of all Apps. deadline is an expression for the healthy_deadline of the first App.
func (h *home) shortenRollouts(deadline string) {
	var override strings.Builder
	for _, block := range appBlocks.FindAllString(h.config, -1) {
		fmt.Fprintln(&override, block, `{ rollout = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "5s", healthy_deadline =`, deadline, "} }")
		deadline = "null"
	}
	h.must(h.cli.w.Write("override.tf", override.String()))
}

func (h *home) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// sh runs a script in an instance and returns its output. The test fails if a command fails.
func (h *home) sh(instance, script string) string {
	h.t.Helper()
	return strings.TrimSpace(h.incus("exec", instance, "--", "sh", "-exc", script))
}

// url returns the example's output "url".
func (h *home) url() string {
	h.t.Helper()
	url, err := h.cli.w.Command(h.t.Context(), "output", "-raw", "url").Output()
	h.must(err)
	return string(url)
}

// checkLogin logs in to the database of an App with the settings that the App has received.
func (h *home) checkLogin(app string) {
	h.t.Helper()
	h.incus("exec", app+"-db", "--", "psql", "--no-password", h.sh(app, "cat /tmp/database"), "-c", "select 1")
}
