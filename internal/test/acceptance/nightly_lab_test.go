//go:build lab

package acceptance_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const nightShop = `services:
  server: {image: "%[1]s/server", restart: always, ports: ["%[2]d:8080"], volumes: ["data:/data", "../logs:/logs"]}
%[3]s
volumes: {data: {}}
`

const leadsToInstaller = `mkdir -p /tmp/www/cgi-bin /tmp/www/install; cd /tmp/www; echo Welcome >install/index.html
printf '#!/bin/sh\nprintf "Status: 302 Found\\r\\nLocation: /install/\\r\\n\\r\\n"\n' >cgi-bin/index.cgi
chmod +x cgi-bin/index.cgi; httpd -p 8080; trap 'exit 0' TERM; sleep 3600 & wait`

// TestOfficialTenNights runs the nightly job with the variables that cron has, and reads its story by day.
func TestOfficialTenNights(t *testing.T) {
	s, tags := newStage(t), newMovingTag(t)
	s.ownImages(s.project)
	run := s.cli()
	const cron = "  cron: {image: example/service:1, restart: always}"
	run.file("shop/compose.yaml", fmt.Sprintf(nightShop, tags.address, 39771, cron))
	run.write(s.provider() + stack("shop", "follow_tags = true"))
	publish := func(version string, variables ...string) {
		tags.release(version, append(variables, "STANDIN_PAGE=1")...)
	}
	publish("1.0.0")
	u := s.shellIn(run)
	u.types(0, "homelabops apply -auto-approve")

	night := func(status int, texts ...string) {
		t.Helper()
		out := u.types(status, `env -i HOME=$HOME PATH=/usr/bin:/bin TERRAFORM=$TERRAFORM TF_CLI_CONFIG_FILE=$TF_CLI_CONFIG_FILE `+
			`$(type -P homelabops) nightly $PWD </dev/null | cat`, texts...)
		if len(texts) == 0 && out != "" {
			t.Errorf("a quiet night has a report: %s", out)
		}
	}
	day := func(ofStatus, ofOutdated string) {
		t.Helper()
		u.types(0, "homelabops status", ofStatus)
		u.types(0, "homelabops outdated shop", ofOutdated)
	}

	night(0) // its own log is in a mounted folder
	publish("1.0.1")
	night(0, "Updated", "replace server 1.0.0", "(patch)")

	publish("1.0.2", "STANDIN_ENDS=1")
	night(1, "Rolled back", "Update held back")
	day("is not installed: this build was rolled back", "held: this build was rolled back")
	night(0, "Still held", "1.0.2")

	publish("2.0.0")
	night(1, "Update held back", "another major version")
	day("is not installed: this is another major version", "held: this is another major version")

	tags.fault.Store(new(func(*http.Request) int { return http.StatusServiceUnavailable }))
	night(1, "Tag not checked")
	if out := u.types(0, "homelabops status"); strings.Contains(out, "HELD") {
		t.Error("status guesses without the registry")
	}
	tags.fault.Store(nil)
	night(0, "Still held", "2.0.0")
	u.types(0, "homelabops plan", "shop held:", "No changes")

	run.file("shop/compose.yaml", fmt.Sprintf(nightShop, tags.address, 39772, ""))
	night(1, "remove cron", "This night has removed the service cron", "ports: tcp://0.0.0.0:39771 → tcp://0.0.0.0:39772", "Still held")

	tags.pushLike("example/service:1", "server", []string{"latest"}, map[string]any{
		"Labels":     map[string]string{"org.opencontainers.image.version": "1.0.3"},
		"Entrypoint": []string{"sh", "-c", leadsToInstaller},
	})
	night(1, "Page has changed", "/install", "Updated")
	day("DOUBT: shop/server", "No container image has an update")

	night(0)
	u.types(0, "$TERRAFORM destroy -auto-approve >/dev/null")
}
