//go:build lab

package acceptance_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// changingApplication has one page on two ports. Its later releases first run a command, and another one for each request. Its
// neighbour always commits small writes.
const changingApplication = `volumes: {data: , recordings: }
configs:
  page:
    content: |
      #!/bin/sh
      [ $$RELEASE = 1 ] || { %s; }
      printf 'Content-Type: text/plain\r\n\r\nok'
services:
  web:
    image: example/service:${TAG}
    restart: always
    init: true
    entrypoint: [sh, -c, "[ $$RELEASE = 1 ] || { %s; }; httpd -p 8081 -h /www; exec httpd -f -p 8080 -h /www"]
    expose: [8080, 8081]
    healthcheck: {test: [CMD, pidof, httpd], interval: 5s, start_period: 1m}
    configs: [{source: page, target: /www/cgi-bin/index.cgi, mode: 0755}]
    volumes: [data:/cache]
  recorder:
    image: example/service:1
    restart: always
    init: true
    entrypoint: [sh, -c, "while :; do head -c 100 /dev/zero | dd of=/cache/journal conv=notrunc,fsync 2>/dev/null; sleep 0.03; done"]
    healthcheck: {test: [CMD, "true"], interval: 5s}
    volumes: [recordings:/cache]
`

const applicationWithDefaults = `
resource "homelabops_stack" "app" {
  name      = "app"
  files     = ["compose.yaml"]
  variables = { TAG = %d }
}
`

// TestOfficialDeadlineFollowsTheWork runs all rows at once, because they mostly wait.
func TestOfficialDeadlineFollowsTheWork(t *testing.T) {
	t.Parallel()
	const (
		fails    = `printf 'Status: 500 Oops\r\n'`
		migrates = "for n in $$(seq 420); do head -c 1000000 /dev/zero >/cache/table; sleep 1; done; echo done >>/cache/log"
		counts   = "for n in $$(seq 33); do echo step $$n of 33; sleep 11; done; echo done >>/cache/log"
	)

	var rows sync.WaitGroup
	for name, c := range map[string]struct{ onRequest, atStart, cause string }{
		"an idle error":                 {fails, ":", "without a sign of work"},
		"seven minutes before ports":    {":", migrates, ""},
		"seven minutes with errors":     {"[ -e /cache/log ] || " + fails, "(" + migrates + ") & :", ""},
		"six minutes with logged steps": {":", counts, ""},
		"a slow first answer":           {"[ -e /cache/log ] || { sleep 70; echo done >>/cache/log; }", ":", ""},
		"a database that is offline":    {"[ -e /cache/log ] || { nc 127.0.0.1 5432; " + fails + "; }", "(sleep 100; echo done >>/cache/log) & :", ""},
	} {
		rows.Go(func() {
			t.Run(name, func(t *testing.T) {
				s := newStageOn(t, lab.Attach(t))
				run := s.cli()
				run.file("compose.yaml", fmt.Sprintf(changingApplication, c.onRequest, c.atStart))
				run.apply(s.provider() + fmt.Sprintf(applicationWithDefaults, 1))
				defer run.destroy()

				update := s.provider() + fmt.Sprintf(applicationWithDefaults, 2)
				if c.cause != "" {
					began := time.Now()
					run.rollsBack(update, c.cause)
					t.Logf("the apply took %s", time.Since(began).Round(time.Second))
					return
				}
				run.apply(update)
				s.prints("app-web", "cat /cache/log", "done")
			})
		})
	}
	rows.Wait()
}
