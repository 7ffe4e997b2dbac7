//go:build lab

package alloy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/daemon"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

// These tests run a fake Alloy from package lab. The fake responds as Alloy's documentation describes.

// level returns a configuration with the given log level.
func level(of string) string { return fmt.Sprintf("logging {\n  level = %q\n}\n", of) }

// loaded returns the configuration that the fake Alloy has loaded.
func loaded(t *testing.T, c *renderertest.Container) string {
	t.Helper()
	request := incus.ExecPost{Command: []string{"nc", "127.0.0.1", "12345"}, Stdin: strings.NewReader("GET /config HTTP/1.0\r\n\r\n")}
	result, err := c.Exec(t.Context(), c.Target.Instance, request)
	if err != nil {
		t.Fatal(err)
	}
	_, body, _ := strings.Cut(string(result.Stdout), "\r\n\r\n")
	return body
}

func TestLabAlloyReportsSyntaxErrorsAndReloads(t *testing.T) {
	t.Parallel()
	for image, where := range map[string]string{"alloy-standin/1.0.0": "listens everywhere", "alloy-standin/1.1.0": "listens on its loopback"} {
		t.Run(where, func(t *testing.T) {
			t.Parallel()
			r := Renderer{}
			a, invalid := alloyApp(t, level("old")), alloyApp(t, "logging }\n")
			c := renderertest.Deploy(t, r, invalid, image)
			err := r.Healthy(t.Context(), c.Prober, invalid, c.Target)
			if !errors.Is(err, renderer.ErrTerminal) || !strings.Contains(err.Error(), Path+":1:9: expected block") {
				t.Errorf("%v", err)
			}
			reload := func(config string) error {
				next := alloyApp(t, config)
				return r.Reload(t.Context(), c, next, c.Target.Instance, renderertest.Desired(t, r, next))
			}
			// expect checks that the configuration is loaded and on disk, and that no other files are left.
			expect := func(config string) {
				t.Helper()
				if got := loaded(t, c); got != config {
					t.Errorf("%q is loaded, want %q", got, config)
				}
				file, _, err := c.Client.GetInstanceFile(t.Context(), c.Target.Instance, Path)
				if err != nil || string(file) != config {
					t.Errorf("the file contains %q, want %q (%v)", file, config, err)
				}
				if _, info, err := c.Client.GetInstanceFile(t.Context(), c.Target.Instance, "/etc/alloy"); err != nil || len(info.Entries) != 1 {
					t.Errorf("the folder contains %v (%v)", info.Entries, err)
				}
			}
			// Alloy isn't running, because its configuration is invalid. The init system restarts it with the fixed configuration.
			if err := reload(level("old")); err != nil {
				t.Fatal(err)
			}
			c.AwaitHealthy(t, r, a)
			expect(level("old"))
			if err := reload(level("new")); err != nil {
				t.Fatal(err)
			}
			expect(level("new"))
			err = reload("logging {\n")
			if !errors.Is(err, daemon.ErrRefused) || !strings.Contains(err.Error(), Path+":2:1: expected }, got EOF") {
				t.Errorf("error for an invalid configuration: %v", err)
			}
			t.Log(err)
			expect(level("new"))
			if err := r.Healthy(t.Context(), c.Prober, a, c.Target); err != nil {
				t.Errorf("after a rejected reload: %v", err)
			}
			if err := reload(level("newer")); err != nil {
				t.Fatal(err)
			}
			expect(level("newer"))
		})
	}
}
