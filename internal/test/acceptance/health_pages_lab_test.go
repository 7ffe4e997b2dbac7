//go:build lab

package acceptance_test

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// behindNginx has an application whose only page comes from the web server in front of it. Release 3 damages its data, and keeps running.
// The ports of the service odd answer in each way that a page shouldn't.
const behindNginx = `volumes: {data: }
configs:
  page:
    content: |
      #!/bin/sh
      grep -qx row /cache/rows || { echo "Error: no such table" >&2; printf 'Status: 500 Oops\r\n'; }
      printf 'Content-Type: text/plain\r\n\r\nok'
  site:
    content: "server { listen 8444 ssl; ssl_certificate /pem; ssl_certificate_key /pem; location / { proxy_pass http://web:9000; } }"
  pem: {file: ./pem}
  odd:
    content: |
      echo $$1 >>/cache/asked
      case $$1 in
      8001) echo "220 no HTTP" ;;
      8003) printf 'HTTP/1.0 200 OK\r\n\r\n'; yes ;;
      8004) printf 'HTTP/1.0 302 Found\r\nContent-Length: 0\r\nLocation: /%s\r\n\r\n' $$$$ ;;
      8005) printf 'HTTP/1.0 302 Found\r\nContent-Length: 0\r\nLocation: http://other.test/\r\n\r\n' ;;
      8006) printf 'HTTP/1.0 500 Oops\r\n\r\n' ;;
      esac
      cat >/dev/null
services:
  front:
    image: nginx:1.28.0
    restart: always
    configs: [pem, {source: site, target: /etc/nginx/conf.d/default.conf}]
    ports: ["39841:8444"]
    depends_on: [web]
  web:
    image: example/service:${TAG}
    restart: always
    init: true
    entrypoint: [sh, -c, "service; exec httpd -f -p 9000 -h /www"]
    environment: {STANDIN_DATA: /cache, STANDIN_ENDS: 0}
    configs: [{source: page, target: /www/cgi-bin/index.cgi, mode: 0755}]
    volumes: [data:/cache]
  odd:
    image: example/service:${TAG}
    restart: always
    entrypoint: [sh, -c, "for port in $$(seq 8001 8006); do nc -ll -p $$port -e sh /odd $$port & done; exec service"]
    configs: [odd]
    expose: [8001, 8002, 8003, 8004, 8005, 8006]
`

const siteWithPages = `
resource "homelabops_stack" "site" {
  name      = "site"
  files     = ["site/compose.yaml"]
  variables = { TAG = %d }

  rollout = { min_healthy_time = "1s", settle_time = "1s", healthy_deadline = "30s" }
  %s
}
`

// appWithoutAShell answers 500 in v1.11.0.
const appWithoutAShell = `
resource "homelabops_app" "bare" {
  name     = "bare"
  type     = "generic-stateless"
  image    = "traefik/whoami:%s"
  replicas = 1
  ports    = ["39842:8080"]
  rollout  = { min_healthy_time = "1s", settle_time = "1s", healthy_deadline = "30s" }
}
`

// selfSigned returns a certificate and its key.
func selfSigned(t *testing.T) string {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}

	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return string(certificate) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
}

func TestOfficialPagesJudgeAnUpdate(t *testing.T) {
	const brokenFront = "its page / on port 8444 answers 500"
	u := newUpgrade(newStage(t), recording.Latest)
	run := u.now
	run.file("site/compose.yaml", behindNginx)
	run.file("site/pem", selfSigned(t))
	base := u.provider()
	site := func(tag int, more ...string) string {
		return base + fmt.Sprintf(siteWithPages, tag, strings.Join(more, "\n  "))
	}

	t.Log("the first update of an earlier release's instances is rolled back")
	u.earlier.apply(site(1) + fmt.Sprintf(appWithoutAShell, "v1.10.3"))
	defer run.destroy()
	u.inside("site-web", "echo row >/cache/rows")
	rolledBack := run.fails(site(3) + fmt.Sprintf(appWithoutAShell, "v1.11.0"))
	t.Log(rolledBack)
	says(t, rolledBack, "Rolled back", brokenFront, "Last output of site-web", "no such table", "its page / on port 8080 answers 500")
	u.prints("site-web", "cat /cache/rows", "row")

	t.Log("no odd port stops a good update, and one with another protocol is not asked again")
	box := u.inbox()
	base += offsite(serverFolder(t)) + fmt.Sprintf("resource \"homelabops_monitor\" \"home\" {\n  name = \"home\"\n  ping_url = %q\n}\n", box.url)
	drilled := backedUp(`drill_every = "30d"`)
	u.inside("site-odd", "rm /cache/asked")
	if out := run.applies(site(2, drilled)); strings.Contains(out, "Page has changed") {
		t.Errorf("a good update warns:\n%s", out)
	}
	u.prints("site-odd", "sort -u /cache/asked | xargs", "8003 8004 8005 8006") // 8002 has been silent twice
	run.settled()

	t.Log("a rehearsal, the monitor and a drill see the broken page")
	started := u.startOf("site-front")
	says(t, run.fails(rehearsed(site(3, drilled))), "Rehearsal failed", brokenFront)
	u.inside("site-web", "echo damaged >/cache/rows")
	u.incus("restart", "--force", "site-odd") // the monitor asks at once after any start in the stack
	box.gets(t, time.Now(), "PROBLEM", "site-front: "+brokenFront)
	says(t, u.incus("exec", "monitor-home", "--", "status"), "page broken")
	u.backUp()
	u.inside("site-web", "echo row >/cache/rows")
	repaired := time.Now()
	says(t, run.fails(site(2, drilled)), "Drill failed", brokenFront)
	box.gets(t, repaired, "RESOLVED", "site-front: "+brokenFront)
	if !u.startOf("site-front").Equal(started) {
		t.Error("a broken page has restarted its service")
	}

	t.Log("the advice of the error lets that version pass, and a broken page doesn't judge the next one")
	advice := regexp.MustCompile(`overrides = \{ "front" = .*? \} \} \}`).FindString(strings.Join(strings.Fields(rolledBack), " "))
	run.apply(site(3, drilled, advice))
	run.apply(site(2, drilled))
	u.prints("site-web", "cat /cache/rows", "migrated")
}
