package install

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/binary"
	programs "github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func TestMain(m *testing.M) {
	programs.UsePlaceholders()
	m.Run()
}

func TestStateOfAnAgent(t *testing.T) {
	const architecture = "x86_64"
	program, err := binary.For(architecture)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		change func(*placement)
		want   string
	}{
		{"an agent with the wanted settings stays", func(*placement) {}, Running},
		{"a node without an agent gets one", func(s *placement) { s.existingAgents = nil }, Missing},
		{"a stopped agent is reported", func(s *placement) { s.existingAgents[0].Status = incus.StatusStopped }, Stopped},
		{"a second instance is from an interrupted update", func(s *placement) { s.existingAgents = append(s.existingAgents, s.existingAgents[0]) }, Outdated},
		{"a candidate is from an interrupted update", func(s *placement) { s.existingAgents[0].Config[app.KeyPhase] = string(app.Candidate) }, Outdated},
		{"an agent that the server doesn't trust is replaced", func(s *placement) { s.existingAgents[0].Settings.Certificate = "removed" }, Outdated},
		{"an agent is replaced if the server has another address", func(s *placement) { s.settings.Address = "127.0.0.1:9443" }, Outdated},
		{"an agent of another build is replaced", func(s *placement) { s.existingAgents[0].Settings.ProgramDigest = "other" }, Outdated},
		{"an agent stays if the provider has no build for its node", func(s *placement) {
			s.architecture = "s390x"
			s.existingAgents[0].Settings.ProgramDigest = "other"
		}, Running},
		{"another format alone replaces no agent", func(s *placement) { s.settings.Format++ }, Running},
	} {
		wanted := backup.Settings{Name: "offsite", Format: app.Format, Address: "127.0.0.1:8443"}
		agent := backup.Agent{Settings: wanted}
		agent.Status = incus.StatusRunning
		agent.Config = map[string]string{app.KeyPhase: string(app.Active)}
		agent.Settings.Certificate = "trusted"
		agent.Settings.ProgramDigest = program.Digest
		s := placement{settings: wanted, architecture: architecture, existingAgents: backup.Agents{agent}}
		c.change(&s)
		if got := s.state([]string{"trusted"}); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
