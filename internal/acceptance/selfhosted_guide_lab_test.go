//go:build lab

package acceptance_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// guideBlocks returns the code blocks of one language in the guide to the examples.
func (h *home) guideBlocks(language string) (blocks []string) {
	text, err := os.ReadFile("../../templates/guides/examples.md")
	h.must(err)
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

// restoreDatabase changes Immich's database, and restores it with the commands in the guide.
func restoreDatabase(h *home) {
	follow := func(block int) {
		for line := range strings.Lines(h.guideBlocks("shell")[block]) {
			h.incus(strings.Fields(line)[1:]...)
		}
	}
	sql := func(statement string) {
		h.incus("exec", "immich-db", "--", "psql", "-U", "postgres", "immich", "-c", statement)
	}
	sql("create table albums ()")
	follow(0)
	sql("drop table albums")
	follow(1)
	h.cli.apply("")
	sql("select from albums")
	h.get(h.url() + "/api/server/ping")
}

// TestOfficialComposeGuide applies the guide's converted Compose file. The application must restart after a crash.
func TestOfficialComposeGuide(t *testing.T) {
	s := newStage(t)
	h := &home{stage: s, cli: s.cli()}
	h.cli.apply(s.provider() + h.guideBlocks("terraform")[0])
	h.get("http://127.0.0.1:8000/alive")
	// The command may fail, because the instance stops.
	out, _ := s.Incus(t.Context(), "exec", "--project", s.project, "vaultwarden", "--", "sh", "-c", "touch /dev/shm/old; killall -KILL application")
	h.get("http://127.0.0.1:8000/alive")
	if h.sh("vaultwarden", "ls /dev/shm") != "" {
		t.Errorf("the instance has not restarted: %s", out)
	}
	h.cli.settled()
	h.cli.destroy()
}
