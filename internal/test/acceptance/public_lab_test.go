//go:build lab

package acceptance_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// publicExample says how to try an example. It must hold for the public images and for their stand-ins.
type publicExample struct {
	folder  string   // in examples; empty for the two files of the README
	stack   string   // the one that is updated and backed up
	service string   // the one that is updated
	data    string   // the path of its volume
	later   string   // a later image for it; without one, the update only sets a variable
	urls    []string // must answer without an error of the server
}

var publicExamples = []publicExample{
	{stack: "dashboard", service: "heimdall", data: "/config", later: "linuxserver/heimdall:2.7.5", urls: []string{"http://localhost:8080/"}},
	{
		folder: "home-server", stack: "vault", service: "vaultwarden", data: "/data",
		urls: []string{"https://vault.localhost:8443/alive", "https://media.localhost:8443/health", "https://news.localhost:8443/healthcheck"},
	},
	{folder: "stacks/immich", stack: "immich", service: "server", data: "/data", urls: []string{"http://localhost:2283/api/server/ping"}},
	{
		folder: "stacks/miniflux", stack: "miniflux", service: "db", data: "/var/lib/postgresql/data", later: "postgres:17.10",
		urls: []string{"http://localhost:8080/healthcheck"},
	},
	{folder: "stacks/monitoring", stack: "monitoring", service: "grafana", data: "/var/lib/grafana", urls: []string{"http://localhost:3000/api/health"}},
	{
		folder: "stacks/nextcloud", stack: "nextcloud", service: "app", data: "/var/www/html", urls: []string{"https://cloud.localhost:8443/status.php"},
	},
}

// TestPublicExamples tries one example after the other, because they publish the same ports.
func TestPublicExamples(t *testing.T) {
	stacks, err := filepath.Glob("../../../examples/stacks/*/main.tf")
	if err != nil || len(stacks) != len(publicExamples)-2 {
		t.Fatalf("publicExamples must have the README, the home server and each of %v (%v)", stacks, err)
	}

	for _, example := range publicExamples {
		t.Run(example.stack, func(t *testing.T) { example.try(newStageOn(t, lab.Attach(t))) })
	}
}

// try creates the example, updates it, fails an update that deletes a file, makes a backup, and starts the stack from that in a sandbox.
func (e publicExample) try(s *stage) {
	run := s.cli()
	config := e.install(s, run)
	instance := e.stack + "-" + e.service
	marker := e.data + "/marker"
	change := func(keys string) {
		run.file("change_override.tf", fmt.Sprintf("resource \"homelabops_stack\" %q {\n  contents = [%q]\n}\n",
			e.stack, fmt.Sprintf("services: {%s: {%s}}", e.service, keys)))
	}

	run.apply(config)
	e.answers(s.t)
	run.settled()
	s.inside(instance, "echo kept >"+marker)

	update := `environment: {UPDATED: "yes"}`
	if e.later != "" {
		update += fmt.Sprintf(", image: %q", e.later)
	}
	change(update)
	run.apply(config)
	e.answers(s.t)
	s.prints(instance, "echo $UPDATED $(cat "+marker+")", "yes kept")

	change(update + `, entrypoint: [sh, -c, "rm ` + marker + ` && echo the marker is deleted; exit 1"]`)
	out := run.fails(config)
	if !regexp.MustCompile(`(?s)Error: (Rolled back|Rehearsal failed).*the marker is deleted`).MatchString(out) {
		s.t.Errorf("want a rollback of an update that has deleted the marker:\n%s", out)
	}
	e.answers(s.t)
	s.prints(instance, "cat "+marker, "kept")

	change(update)
	s.backUp(e.stack)
	outputHas(s.t, run.applies(config), "Drill passed")
	run.settled()
	run.destroy()
}

// install copies the example, adds a backup into a folder of the server, and returns its main.tf.
func (e publicExample) install(s *stage, run *cli) (config string) {
	run.w.Env = append(run.w.Env, "HOMELABOPS_ADDRESS=unix://"+s.Socket(), "HOMELABOPS_PROJECT="+s.project)
	for _, name := range []string{"admin_password", "backup_password", "database_password"} {
		run.w.Env = append(run.w.Env, "TF_VAR_"+name+"=notARealSecret1")
	}

	if e.folder == "" {
		config = fromPage(s.t, "README.md", "", "terraform")
		run.file("compose.yaml", fromPage(s.t, "README.md", "", "yaml"))
	} else {
		config = e.copyFiles(s.t, run)
	}

	backupFile := "backup.tf"
	if strings.Contains(config, `resource "homelabops_backup"`) {
		backupFile = "backup_override.tf"
	}
	run.file(backupFile, offsite(serverFolder(s.t)))
	run.file("stack_override.tf", fmt.Sprintf("resource \"homelabops_stack\" %q {\n%s\n}\n", e.stack, backedUp(`drill_every = "30d"`)))
	return config
}

// copyFiles changes what a user would change, and returns main.tf.
func (e publicExample) copyFiles(t *testing.T, run *cli) (config string) {
	t.Helper()
	edit := strings.NewReplacer(
		"example.net", "localhost", // Caddy signs these certificates itself
		"/srv/media", serverFolder(t),
		`"443:443"`, `"8443:443"`, // the lab's registry has that port
	)

	files, _ := filepath.Glob("../../../examples/" + e.folder + "/*") // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		run.file(filepath.Base(file), edit.Replace(string(text)))
		if filepath.Base(file) == "main.tf" {
			config = edit.Replace(string(text))
		}
	}
	return config
}

// answers asks the server for each URL. Caddy gets its certificates only after its start, so it retries for a minute.
func (e publicExample) answers(t *testing.T) {
	t.Helper()
	client := http.Client{
		Timeout:       30 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DisableKeepAlives: true,
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // Caddy has signed them itself
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				_, port, _ := strings.Cut(address, ":")
				return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+port)
			},
		},
	}

	for _, url := range e.urls {
		ask := func() (int, error) {
			response, err := client.Get(url)
			if err != nil {
				return 0, err
			}
			defer response.Body.Close()
			if response.StatusCode >= http.StatusInternalServerError {
				return 0, fmt.Errorf("%s answers %s", url, response.Status)
			}
			return response.StatusCode, nil
		}

		status, err := backoff.Retry(t.Context(), ask, backoff.WithBackOff(backoff.NewConstantBackOff(time.Second)), backoff.WithMaxElapsedTime(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s answers %d", url, status)
	}
}
