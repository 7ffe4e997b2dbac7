//go:build lab

package acceptance_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/load"
)

// tutorial returns the first configuration on a page, and a CLI that can apply it word for word.
func (s *stage) tutorial(page string) (string, *cli) {
	s.t.Helper()
	text, err := os.ReadFile("../../" + page)
	if err != nil {
		s.t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```terraform\n(.*?)```").FindSubmatch(text)
	if example == nil {
		s.t.Fatalf("%s contains no example", page)
	}
	run := s.cli()
	run.w.Env = append(run.w.Env, "HOMELABOPS_ADDRESS=unix://"+s.Socket(), "HOMELABOPS_PROJECT="+s.project)
	return string(example[1]), run
}

// rollsBackCommand adds a command to the App in config, and checks that the apply rolls back to config.
func (c *cli) rollsBackCommand(config, command string) {
	c.t.Helper()
	out := c.fails(strings.Replace(config, "replicas =", "command = "+command+"\nreplicas =", 1))
	c.t.Log(out)
	for _, part := range []string{"Error: Rolled back", "did not become healthy", "Cause: the main process of"} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), part) {
			c.t.Errorf("the output does not contain %q", part)
		}
	}
	c.write(config)
	c.settled()
}

// TestOfficialReadme follows README.md. It needs Incus 7, see tools/incus7.
func TestOfficialReadme(t *testing.T) {
	config, run := newStage(t).tutorial("README.md")
	other := lab.NewNeighbour(t)
	run.apply(config)
	run.settled()
	answers(t, nil, "http://localhost:8080/", "Welcome to nginx 1.28.0")
	requests := load.StartFrom(t.Context(), other.Dial, "http://"+other.Server+":8080/", 2)
	config = strings.ReplaceAll(config, "1.28.0", "1.28.1")
	run.apply(config)
	run.rollsBackCommand(config, `["nginx", "-x"]`)
	if result := requests.Stop(); result.Failed > 0 || result.Bodies["Welcome to nginx 1.28.1"] == 0 {
		t.Errorf("during the update and the rollback: %s, %v", result, result.Bodies)
	}
	run.destroy()
}

func TestOfficialGettingStarted(t *testing.T) {
	s := newStage(t)
	config, run := s.tutorial("docs/guides/getting-started.md")
	run.apply(config)
	config = strings.ReplaceAll(config, "1.34.3", "1.35.0")
	run.plans(config, "recreate")
	run.apply("")
	run.rollsBackCommand(config, `["false"]`)
	run.destroy()
	s.incus("storage", "volume", "delete", "default", "vaultwarden-0-data")
}
