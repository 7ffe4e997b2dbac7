//go:build lab

package acceptance_test

import (
	"context"
	"testing"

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

	s.inside("loud-web", "{ seq 30000; echo 'no such table'; } >/dev/console; until grep -q 'such table' /.launcher-logs/*; do sleep 1; done")
	for range 2 {
		says(t, instances.LastOutput(t.Context(), "loud-web", false), "30000", "no such table")
	}
}
