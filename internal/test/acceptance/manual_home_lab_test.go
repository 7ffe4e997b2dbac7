//go:build lab

package acceptance_test

import (
	"os"
	"strings"
	"testing"
)

// TestOfficialManualOnTheHomeServer applies each step of "Build a home server".
func TestOfficialManualOnTheHomeServer(t *testing.T) {
	const page = "templates/guides/home-server.md.tmpl"
	r, folder := newLearner(t, "home"), serverFolder(t)
	r.cli.installCommand()
	r.ofTheLab = append(r.ofTheLab, folder, "/mnt/usb/homelab", "39798", "80", "39799", "443", ".localhost", ".example.net")

	// Caddy signs the certificates below localhost itself. The monitor's receiver is a closed port of its own container.
	inLab := strings.NewReplacer(
		`"example.net"`, `"localhost"`, `"80:80", "443:443"`, `"39798:80", "39799:443"`,
		"/mnt/usb/homelab", folder, "0 1 * * *", "@every 9000h", "https://hc-ping.com", "http://localhost:9",
	)
	block := func(heading, language string) string { return inLab.Replace(fromPage(t, page, heading, language)) }
	copyExample := func(name string) {
		text, err := os.ReadFile("../../../examples/home-server/" + name)
		if err != nil {
			t.Fatal(err)
		}
		r.cli.file(name, string(text))
	}
	addToStacks := func(line string) {
		r.edits("main.tf", "  variables ", line+"  variables ")
		r.edits("news.tf", "  variables ", line+"  variables ")
	}
	apply := func() { r.types(0, "homelabops apply -auto-approve") }
	serves := func(url, want string) {
		outputHas(t, r.types(0, "curl -fsSk --retry 10 --retry-all-errors --retry-delay 1 "+url), want)
	}

	tags := newMovingTag(t)
	tags.publishHomeServer("", "")
	r.mirrors(tags)

	copyExample("vault.yaml")
	r.cli.write(block("1. Run an application", "terraform"))
	apply()

	r.cli.file("door.tf", block("2. Give it a domain", "hcl"))
	apply()
	serves("https://vault.localhost:39799/release", "1.37.5")

	copyExample("news.yaml")
	r.cli.file("news.tf", block("3. Add an application", "hcl"))
	r.cli.file("terraform.tfvars", block("Store the passwords", "hcl"))
	upstream, site, _ := strings.Cut(block("Add it to the proxy", "text"), "\n")
	r.edits("door.tf", "upstreams = {\n", "upstreams = {\n"+upstream+"\n")
	r.edits("door.tf", "sites = {\n", "sites = {\n"+site)
	apply()
	serves("https://news.localhost:39799/healthcheck", "OK")

	r.cli.file("backup.tf", block("4. Back up every night", "hcl"))
	r.cli.file("terraform.tfvars", r.read("terraform.tfvars")+block("Choose a password", "hcl"))
	addToStacks(block("Choose what is backed up", "hcl"))
	apply()
	outputHas(t, r.types(0, "homelabops backup"), "of vault is in offsite", "of news is in offsite")

	r.cli.file("monitor.tf", block("5. Get alerts", "hcl"))
	apply()

	addToStacks(block("6. Update every night", "hcl"))
	r.edits("door.tf", "  replicas ", "follow_tag = true\n  replicas ")
	apply()
	r.types(0, "homelabops status")
	r.cli.settled()
	r.cli.destroy()
}
