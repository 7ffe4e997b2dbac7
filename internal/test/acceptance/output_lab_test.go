//go:build lab

package acceptance_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

func TestOfficialLongOutputOutlivesAReadOfTheConsole(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("compose.yaml", `services: {web: {image: "example/service:1", restart: always}}`)
	run.apply(s.provider() + `resource "homelabops_stack" "loud" {
  name  = "loud"
  files = ["compose.yaml"]
  ` + quickStack + "\n}\n")
	defer run.destroy()

	client, err := incus.New(incus.Config{Address: "unix://" + s.Socket(), Project: s.project})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	log := func(_ context.Context, message string, fields map[string]any) { t.Log(message, fields) }
	instances := instance.Client{Incus: client, Clock: retry.SystemClock{}, Log: log}

	s.inside("loud-web", "{ seq 30000; echo 'no such table'; } >/dev/console")
	s.prints("loud-web", "for second in $(seq 30); do grep -q 'such table' /.launcher-logs/* && echo logged && break; sleep 1; done", "logged")
	for range 2 {
		says(t, instances.LastOutput(t.Context(), "loud-web", false), "30000", "no such table")
	}
	s.inside("loud-web", "echo 'a later line' >/dev/console")
	says(t, instances.LastOutput(t.Context(), "loud-web", false), "30000", "no such table", "a later line")

	first := s.startOf("loud-web")
	if _, err := runShell("kill -KILL " + s.pidOf("loud-web")); err != nil {
		t.Fatal(err)
	}
	await(t, "loud-web is restarted", func() bool { return s.startOf("loud-web").After(first) })
	s.eventually("loud-web", "echo 'starting again' | tee /dev/console", func(out string) bool { return out == "starting again" })
	says(t, instances.OutputAtExit(t.Context(), "loud-web"), "30000", "no such table")
	says(t, instances.OutputSince(t.Context(), "loud-web", first.Add(-time.Minute)), "no such table", "(restarted)", "starting again")
	if output := instances.OutputSince(t.Context(), "loud-web", s.startOf("loud-web")); strings.Contains(output, "no such table") {
		t.Errorf("the output since the restart includes the earlier run:\n%s", output)
	}
}
