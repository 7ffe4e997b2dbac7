//go:build lab

package acceptance_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// tutorial returns the first configuration on a page, and a CLI that can apply it word for word.
func (s *stage) tutorial(page string) (string, *cli) {
	s.t.Helper()
	text, err := os.ReadFile("../../../" + page)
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

func TestOfficialGettingStarted(t *testing.T) {
	s := newStage(t)
	config, run := s.tutorial("templates/guides/first-app.md")
	run.apply(config)
	config = strings.ReplaceAll(config, "1.34.3", "1.35.0")
	run.plans(config, "recreate")
	run.apply("")
	run.rollsBackCommand(config, `["false"]`)
	run.destroy()
	s.incus("storage", "volume", "delete", "default", "vaultwarden-0-data")
}
