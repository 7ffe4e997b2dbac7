//go:build lab

package bench

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
)

// loggingSite notes the agent of each request for its page.
const loggingSite = `configs:
  page:
    content: |
      #!/bin/sh
      echo "$${HTTP_USER_AGENT:-visitor}" >>/tmp/agents
      printf 'Content-Type: text/plain\r\n\r\nok'
services:
  web:
    image: example/service:${TAG}
    restart: always
    ports: ["` + webPort + `:8080"]
    configs: [{source: page, target: /tmp/www/cgi-bin/index.cgi, mode: 0755}]
`

// BenchmarkPageCheck updates a service with and without the page check.
func BenchmarkPageCheck(b *testing.B) {
	const pairs = 7
	w := twins{rig: newRig(b)}
	w.must(w.Write("compose.yaml", loggingSite))

	updates := 0
	update := func(asksPage bool) time.Duration {
		updates++
		w.must(w.Write("main.tf", fmt.Sprintf(`resource "homelabops_stack" "site" {
  name      = "site"
  files     = ["compose.yaml"]
  variables = { TAG = %d }
  rollout   = { min_healthy_time = "0s", settle_time = "1s" }
  overrides = { web = { page = { enabled = %t } } }
}
`, 1+updates%2, asksPage)))
		return w.closedHere(webPort, w.apply)
	}
	update(true)

	for pair := range pairs {
		var with, without time.Duration
		var agents []string
		withPage := func() {
			with = update(true)
			log, err := w.client.ReadInstanceFiles(b.Context(), "site-web", "/tmp/agents")
			w.must(err)
			agents = strings.Fields(string(log))
		}
		inTurn(pair, withPage, func() { without = update(false) })

		requests := slices.IndexFunc(agents, func(agent string) bool { return agent != page.Agent })
		compare("port closed, with the page check beside without it", 0, with, without).section = pageCheck
		record("requests for the page before the first visitor", "", 1, float64(requests)).section = pageCheck
	}
	w.run(w.Destroy)
}
