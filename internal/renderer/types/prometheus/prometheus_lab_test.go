//go:build lab

package prometheus

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

// job returns a configuration with a single job of the given name.
func job(name string) string {
	return "scrape_configs:\n  - job_name: " + name + "\n    static_configs: [{targets: [\"localhost:9090\"]}]\n"
}

func get(t *testing.T, url string) string {
	t.Helper()
	response, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("GET %s: %s, %v: %s", url, response.Status, err, body)
	}
	return string(body)
}

// status returns the text values that Prometheus's API reports under /api/v1/status/<page>.
func status(t *testing.T, c *renderertest.Container, page string) map[string]string {
	t.Helper()
	var answer struct{ Data map[string]any }
	if err := json.Unmarshal([]byte(get(t, c.URL("9090")+"api/v1/status/"+page)), &answer); err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for key, value := range answer.Data {
		if text, ok := value.(string); ok {
			texts[key] = text
		}
	}
	return texts
}

func TestLabPrometheusReportsInvalidConfigurationAndReloadsWithoutARestart(t *testing.T) {
	t.Parallel()
	for _, image := range []string{"prometheus/bookworm", "prometheus/trixie"} {
		t.Run(image, func(t *testing.T) {
			t.Parallel()
			r := Renderer{}
			with := func(config string) renderer.App {
				return prometheusApp(t, map[string]any{"config": config, "retention": "3d", "args": []any{"--web.page-title=lab"}})
			}
			a, broken := with(job("old")), with("nonsense: 1\n")
			c := renderertest.Deploy(t, r, broken, image)
			err := r.Healthy(t.Context(), c.Prober, broken, c.Target)
			if !errors.Is(err, renderer.ErrTerminal) || !strings.Contains(err.Error(), "field nonsense not found") {
				t.Errorf("%v", err)
			}
			// Prometheus exited because of the invalid configuration. When init restarts it, it must use the fixed one.
			if err := r.Reload(t.Context(), c, a, c.Target.Instance, renderertest.Desired(t, r, a)); err != nil {
				t.Error(err)
			}
			c.AwaitHealthy(t, r, a)
			expectJob := func(job string) {
				t.Helper()
				if got := status(t, c, "config")["yaml"]; !strings.Contains(got, "job_name: "+job+"\n") {
					t.Errorf("the active configuration is %s, want job %s", got, job)
				}
				file, _, err := c.Client.GetInstanceFile(t.Context(), c.Target.Instance, Path)
				if err != nil || !strings.Contains(string(file), "job_name: "+job+"\n") {
					t.Errorf("the file contains %q, want job %s (%v)", file, job, err)
				}
			}
			expectJob("old")
			if got := status(t, c, "runtimeinfo")["storageRetention"]; got != "3d" {
				t.Errorf("the retention is %q", got)
			}
			if got := status(t, c, "flags"); got["web.page-title"] != "lab" || got["storage.tsdb.path"] != "/var/lib/prometheus" {
				t.Errorf("the flags are %v", got)
			}
			started := status(t, c, "runtimeinfo")["startTime"]
			reload := func(config string) error {
				next := prometheusApp(t, map[string]any{"config": config, "retention": "3d"})
				return r.Reload(t.Context(), c, next, c.Target.Instance, renderertest.Desired(t, r, next))
			}
			if err := reload(job("new")); err != nil {
				t.Fatal(err)
			}
			expectJob("new")
			for config, words := range map[string]string{
				job("x") + "nonsense: 1\n":                 "field nonsense not found",
				job("x") + "rule_files: [/etc/none.yml]\n": `"/etc/none.yml" does not point to an existing file`,
			} {
				err := reload(config)
				if !errors.Is(err, daemon.ErrRefused) || !strings.Contains(err.Error(), words) {
					t.Errorf("error for an invalid configuration: %v", err)
				}
				t.Log(err)
			}
			expectJob("new")
			if err := reload(job("old")); err != nil {
				t.Fatal(err)
			}
			expectJob("old")
			rejectsInvalidConfigurationWithoutPromtool(t, c)
			if got := status(t, c, "runtimeinfo")["startTime"]; got != started || got == "" {
				t.Errorf("Prometheus was restarted: its start time changed from %q to %q", started, got)
			}
		})
	}
}

// rejectsInvalidConfigurationWithoutPromtool needs a server with the job "old", and leaves it with the job "new".
func rejectsInvalidConfigurationWithoutPromtool(t *testing.T, c *renderertest.Container) {
	r := Renderer{}
	for _, config := range []string{job("new") + "nonsense: 1\n", job("new")} {
		next := prometheusApp(t, map[string]any{"config": config})
		file := renderertest.Desired(t, r, next).InPlace.Files[0]
		err := daemon.Web{Program: "prometheus", Port: 9090, Metric: "prometheus_config_last_reload"}.Reload(t.Context(), c, c.Target.Instance, file)
		refused, want := errors.Is(err, daemon.ErrRefused), "old"
		if config == job("new") {
			want = "new"
		}
		if refused != (want == "old") || (refused && !strings.Contains(err.Error(), "the log of prometheus has the cause")) {
			t.Errorf("%v", err)
		}
		if got := status(t, c, "config")["yaml"]; !strings.Contains(got, "job_name: "+want+"\n") {
			t.Errorf("the active configuration is %s, want job %s", got, want)
		}
	}
}
