//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
)

const effectsFile = `services:
  web:
    image: example/service:${TAG}
    restart: always
    ports: ["39751:8080"]
    volumes: [data:/data, ./:/project:ro]
    healthcheck: {test: pidof httpd, interval: 1s}
volumes: {data: }
`

// TestOfficialShortPlanNamesWhatIsLost compares the short plan of each dangerous change with what its apply does.
func TestOfficialShortPlanNamesWhatIsLost(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	configure := func(tag int, volumes string) {
		run.write(s.provider() + stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag)) + `resource "homelabops_app" "cache" {
		  name     = "cache"
		  type     = "generic-stateless"
		  image    = "example/service:1"
		  replicas = 1
		  health   = { tcp = { port = 8080 } }
		  rollout  = { allow_downtime = true, min_healthy_time = "1s" }
		  volumes  = ` + volumes + "\n}\n")
	}
	const scratch = `{ tmp = { path = "/scratch", retain = false } }`
	run.file("shop/compose.yaml", effectsFile)
	configure(1, scratch)
	u := s.shellIn(run)
	u.types(0, "$TERRAFORM workspace new production >/dev/null; homelabops apply -auto-approve")

	t.Log("a new tag, with a saved plan in a mounted folder")
	configure(2, scratch)
	if out := u.types(0, "homelabops plan -out=shop/plan.out", "web 1 → 2"); strings.Count(out, "\n") > 5 {
		t.Error("the plan of one tag has more than 5 lines")
	}
	u.types(0, "homelabops apply shop/plan.out", "Apply complete")

	t.Log("a replacement")
	u.types(0, "homelabops apply -auto-approve -replace=homelabops_stack.shop", "REPLACE", "down until", "deletes no volume")

	t.Log("an instance and its volume are deleted by hand, and an App loses its last volume")
	s.incus("delete", "--force", "shop-web")
	s.incus("storage", "volume", "delete", s.Pool(), "shop-data")
	configure(2, "null")
	u.types(0, "homelabops apply -auto-approve", "no longer has volume shop-data", "STARTS EMPTY", "cache-0-tmp is no longer mounted")

	t.Log("a destroy")
	u.types(0, "homelabops apply -destroy -auto-approve", "production", "deletes the DATA of volume cache-0-tmp", "--full -destroy")
	if left := s.incus("storage", "volume", "list", s.Pool()); strings.Contains(left, "cache-0-tmp") || !strings.Contains(left, "shop-data") {
		t.Errorf("the destroy has left these volumes:\n%s", left)
	}
}
