//go:build lab

package acceptance_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// TestTortureOfficialKilledPhasesKeepTheStackServing kills an apply in each part of an import, a rehearsal and a drill. No apply follows before
// the stack has to serve.
func TestTortureOfficialKilledPhasesKeepTheStackServing(t *testing.T) {
	s, source := newStage(t), serverFolder(t)
	run, sandbox := s.cli(), temporary.SandboxName("shop")
	mustShell(t, "head -c 30M /dev/urandom >"+source+"/file")
	run.file("shop/compose.yaml", twoVolumes)
	run.apply(s.provider() + stack("shop"))
	started := s.instance("shop-web").LastUsedAt
	serves := func(after string) {
		t.Helper()
		killed := time.Now()
		soon(t, "the stack serves after a kill at "+after, func() error {
			return errors.Join(s.exec(t.Context(), "shop-web", fetch("db:8080/name")), s.exec(t.Context(), "shop-db", fetch("web:8080/name")))
		})
		t.Logf("killed at %q: the stack serves after %.0f s", after, time.Since(killed).Seconds())
		if !s.instance("shop-web").LastUsedAt.Equal(started) {
			t.Fatal("it was restarted")
		}
		s.expireLocks()
	}
	killAtEach := func(config string, lines ...string) {
		t.Helper()
		run.write(config)
		for _, line := range lines {
			run.killAt(line)
			serves(line)
		}
	}
	inSandbox := []string{"create the sandbox", sandbox + "-web: start", "delete the sandbox"}
	update := rehearsed(stack("shop", "variables = { TAG = 2 }"))
	imported := stack("shop", fmt.Sprintf("volumes = { more = { import_from = %q } }", source))
	withImport := strings.NewReplacer("media: }", "media: , more: }", "media:/cache", "media:/cache, more:/more").Replace(twoVolumes)

	withAgent := s.provider() + offsite(serverFolder(t))
	for round, base := range []string{s.provider(), withAgent} {
		run.apply(base + stack("shop", fmt.Sprintf("variables = { ROUND = %d }", round))) // without a change, Terraform would not call the provider
		s.isTidy()
		killAtEach(base+update, append(inSandbox, "clone the volumes")...)
		if base == withAgent {
			run.signalAfter("clone the volumes", func() { s.awaitFreeze("shop-web") }, syscall.SIGKILL)
			serves("the freeze")
		}
		run.file("shop/compose.yaml", withImport)
		killAtEach(base+imported, "into volume shop-more")
		run.file("shop/compose.yaml", twoVolumes)
	}

	drilled := withAgent + stack("shop", backedUp(`drill_every = "30d"`))
	run.apply(drilled)
	s.backUp()
	killAtEach(drilled, append(inSandbox, "restore backup")...)
	says(t, run.applies(drilled), "Drill passed")
	s.isTidy()
}

// awaitFreeze returns as soon as an instance is frozen. The CLI of Incus would be too slow to see that.
func (s *stage) awaitFreeze(name string) {
	s.t.Helper()
	client, err := incus.New(incus.Config{Address: "unix://" + s.Socket(), Project: s.project})
	if err != nil {
		s.t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if raw, _, err := client.GetInstance(s.t.Context(), name); err == nil && raw.Status == incus.StatusFrozen {
			return
		}
	}
	s.t.Errorf("%s was never frozen", name)
}
