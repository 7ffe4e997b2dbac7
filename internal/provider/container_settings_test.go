package provider_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestRawLXCOfProfileAndConfigAndStopSignalAllApply(t *testing.T) {
	t.Parallel()
	const a, b, halt = "lxc.environment = A=1", "lxc.environment = B=2", "lxc.signal.halt = "
	for name, tc := range map[string]struct {
		profile, config, signal string
		want                    []string // LXC uses the last signal
	}{
		"profile":               {a, "", "", []string{halt + "SIGINT", a}},
		"config":                {"", b, "SIGQUIT", []string{halt + "SIGQUIT", b}},
		"all":                   {a, b, "SIGQUIT", []string{halt + "SIGQUIT", a, b}},
		"line in both":          {a, a + "\n" + b, "", []string{halt + "SIGINT", a, b}},
		"signal of the profile": {halt + "SIGHUP", "", "", []string{halt + "SIGINT", halt + "SIGHUP"}},
		"two signals":           {halt + "SIGHUP", "", "SIGQUIT", []string{halt + "SIGQUIT", halt + "SIGHUP", halt + "SIGQUIT"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newContainerWorld(t, currentIncus)
			w.Must(w.Incus.Client(t).CreateProfile(t.Context(), incus.Profile{Name: "raw", Config: map[string]string{"raw.lxc": tc.profile}}))
			r, config := w.App(), containerApp(Values{"profiles": []any{"default", "raw"}})
			if tc.config != "" {
				config["config"] = Values{"raw.lxc": tc.config}
			}
			if tc.signal != "" {
				config["stop_signal"] = tc.signal
			}
			for _, description := range []string{"created", "updated in place"} {
				config["description"] = description
				r.MustApply(config)
				r.MustBeSettled(config)
				i, _ := w.Incus.Instance("web-g0")
				if got := strings.Replace(i.Config["raw.lxc"], "# From the argument config:\n", "", 1); got != strings.Join(tc.want, "\n") {
					t.Errorf("%s: raw.lxc = %q, want %q", description, got, tc.want)
				}
			}
			if said := Texts(r.Plan(With(config, "image", "work:web:2")).Diagnostics); strings.Contains(said, "raw.lxc") {
				t.Errorf("the plan says %s", said)
			}
		})
	}
}

func TestRawLXCWithoutTheProvidersLinesIsNoDrift(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	r, config := w.App(), containerApp(Values{"stop_signal": "SIGQUIT", "config": Values{"raw.lxc": "lxc.environment = B=2"}})
	r.MustApply(config)
	w.Edit("web-g0", func(i *incus.Instance) { i.Config["raw.lxc"] = "lxc.environment = B=2" }) // as earlier releases have set it
	r.MustBeSettled(config)
	w.Edit("web-g0", func(i *incus.Instance) { i.Config["raw.lxc"] = "lxc.environment = B=3" })
	w.MustNot("refresh", r.Refresh())
	Warns(t, r.Plan(config).Diagnostics, "will be reset: raw.lxc")
}

func TestPlanChecksTheFeaturesThatAreUsed(t *testing.T) {
	t.Parallel()
	const quoting = "network_allocations_network"
	for _, tc := range []struct {
		missing, since string
		uses           Values
	}{
		{"storage_initial_owner", "6.8", storing("/data")},
		{"instance_oci_entrypoint", "6.11", Values{"user": "1000"}},
		{"instance_oci_entrypoint", "6.11", Values{"type": "alloy", "params": Values{"config": "logging {}"}}},
		{"container_disk_tmpfs", "6.16", Values{"devices": Values{"shm": Values{"type": "disk", "source": "tmpfs:", "path": "/dev/shm"}}}},
		{"oci_network_config", "7.0.1", Values{"config": Values{"oci.dns.nameservers": "192.0.2.53"}}},
	} {
		w := newContainerWorld(t, incustest.WithOldContainers("6.7", tc.missing))
		Says(t, w.App().Plan(containerApp(tc.uses)).Diagnostics, "Change refused",
			"requires Incus "+tc.since, "this server has 6.7", "upgrade Incus to 7.0.2, or ")
		w.MustNot("plan without the feature", w.App().Plan(containerApp()).Diagnostics)
		w.MustNot("plan on a current server", newContainerWorld(t, currentIncus).App().Plan(containerApp(tc.uses)).Diagnostics)
	}
	w := newContainerWorld(t, incustest.WithOldContainers("6.12", quoting, "disk_attached"))
	w.MustNot("plan", w.App().Plan(containerApp(Values{"command": []any{"sh", "-c", `exec web "$(cat /key)" *`, "f(x)"}})).Diagnostics)
	Warns(t, w.App().Plan(containerApp(storing("/data"))).Diagnostics, "copying the files of the image", "6.13")
	w = newContainerWorld(t, incustest.WithOldContainers("6.12", "disk_attached"), "ci", "token")
	Says(t, w.App().Plan(containerApp()).Diagnostics, "Change refused", "logging in", "6.15", "skopeo login")
}

func TestContainerRunsOnOlderIncus(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, incustest.WithOldContainers("7.0.1"))
	digest := "@sha256:" + strings.Repeat("a", 64)
	w.Incus.AddRemoteImage(WorkRegistry, "oci", "web"+digest, "2")
	for _, r := range []*TestResource{w.App(), w.Machine()} {
		config := containerApp()
		if r.Kind == MachineType {
			config = Nas(Probed, Values{"image": "work:web:1", "network": incustest.DefaultNetwork})
		}
		r.MustApply(config)
		r.MustBeSettled(config)
		config["image"] = "work:web:2" + digest
		if said := Texts(r.Plan(config).Diagnostics); strings.Contains(said, "outside Terraform") {
			t.Errorf("the plan says %s", said)
		}
		r.MustApply(config)
		r.MustBeSettled(config)
	}
}

func TestLoginWithSpecialCharactersIsExplained(t *testing.T) {
	t.Parallel()
	passwords := map[string]bool{"s3-cr_e.t~$&+,;=": false, "p@ss": true, "a/b": true, "a:b": true, "50%": true, "wow!": true, "pä ss": true}
	for password, special := range passwords {
		w := newContainerWorld(t, incustest.WithOldContainers("7.0.1"), "ci", password)
		w.Incus.RefuseRemote(WorkRegistry, "oci", "web:1", "reading manifest: unauthorized")
		r := w.App()
		for _, said := range []string{Texts(r.Plan(containerApp()).Diagnostics), Texts(r.Apply(containerApp()))} {
			if strings.Contains(said, "characters such as @") != special || strings.Contains(said, password) {
				t.Errorf("%q: got %s", password, said)
			}
		}
	}
	if said := Texts(newContainerWorld(t, currentIncus, "ci", "p@ss").App().Plan(containerApp()).Diagnostics); strings.Contains(said, "characters") {
		t.Errorf("with a current server, the plan says %s", said)
	}
}

func TestImageThatIncusHasReusedRunsWithItsOwnSettings(t *testing.T) {
	t.Parallel()
	for warned, server := range map[bool]incustest.Option{true: incustest.WithOldContainers("7.3"), false: currentIncus} {
		w := newContainerWorld(t, func(s *incustest.Server) { server(s); incustest.WithExtensions("storage_volume_full")(s) })
		own := app.ImageConfig{Command: []string{"/new"}, User: "7:8", WorkingDir: "/srv", Env: map[string]string{"A": "new", "B": "new"}}
		w.Incus.AddRemoteTag(WorkRegistry, "web:1", "web:3", own)
		r := w.App()
		r.MustApply(containerApp())
		config := containerApp(Values{"image": "work:web:3", "environment": Values{"B": "mine"}})
		r.MustApply(config)
		r.MustBeSettled(config)
		i, _ := w.Incus.Instance("web-g1")
		for key, want := range map[string]string{"environment.A": "new", "environment.B": "mine", "oci.entrypoint": "/new", "oci.uid": "7", "oci.cwd": "/srv"} {
			if got := strings.Trim(i.Config[key], "'"); got != want {
				t.Errorf("%s is %q, want %q", key, got, want)
			}
		}
		if said := Texts(r.Plan(containerApp()).Diagnostics); strings.Contains(said, "environment.A") {
			t.Errorf("the plan takes the image's variable for a manual change: %s", said)
		}

		w.Incus.Registry().Fail(http.StatusForbidden)
		r.Configure(Values{"image_remotes": Values{"work": Values{"server": WorkRegistry, "protocol": "oci"}}, "trust_images": true})
		r.MustApply(With(config, "environment", Values{"B": "other"}))
		if i, _ := w.Incus.Instance("web-g2"); i.Config["environment.A"] != "new" {
			t.Errorf("without the registry, the next instance has %v", i.Config)
		}
		w.Incus.AddRemoteTag(WorkRegistry, "web:1", "web:4", own)
		said := Texts(r.Apply(containerApp(Values{"image": "work:web:4"})))
		if strings.Contains(said, `for "web:4", because both have the same files`) != warned || strings.Contains(said, "ERROR") {
			t.Errorf("want a warning: %t, got %s", warned, said)
		}
	}
}

// importContainer imports a container that was launched from work:web:1 with a command, a user and a working directory.
func importContainer(t *testing.T, command string) *TestResource {
	t.Helper()
	w := newContainerWorld(t, currentIncus)
	fingerprint, err := w.Incus.Client(t).EnsureImage(t.Context(), incus.ImageSource{Server: WorkRegistry, Protocol: "oci", Alias: "web:1"}, "container")
	w.Must(err)
	post := unmanaged(incus.InstancePut{Config: map[string]string{"oci.entrypoint": command, "oci.uid": "1000", "oci.gid": "2000", "oci.cwd": "/srv"}})
	post.Source = incus.InstanceSource{Type: "image", Fingerprint: fingerprint}
	w.CreateUnmanaged(post)
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	return r
}

func TestImportKeepsCommandUserAndWorkingDirectory(t *testing.T) {
	t.Parallel()
	r := importContainer(t, `web --title "My web" \*`)
	config := Nas(Values{"image": "work:web:1", "command": []any{"web", "--title", "My web", "*"}, "user": "1000:2000", "working_dir": "/srv"})
	if c := r.Plan(config); HasError(c.Diagnostics) || !c.Empty(r) {
		t.Errorf("the plan is not empty: %s", Texts(c.Diagnostics))
	}
	Says(t, r.Plan(Nas(Values{"image": "work:web:1", "user": "7", "working_dir": "/srv", "stop_signal": "SIGQUIT"})).Diagnostics, "Change refused",
		`command (instance: ["web" "--title" "My web" "*"], configuration: not set)`, `user (instance: "1000:2000", configuration: "7")`, "stop_signal")
}

func TestReplacementWarnsIfAnImportedCommandIsLost(t *testing.T) {
	t.Parallel()
	r := importContainer(t, `web --save ""`)
	command := []any{"web", "--save", ""}
	config := Nas(Values{"image": "work:web:1", "user": "1000:2000", "working_dir": "/srv", "description": "managed"})
	r.MustApply(With(config, "command", command))
	Warns(t, r.Plan(With(config, "image", "work:web:2")).Diagnostics, "doesn't set command, so the new instance gets the defaults")
}
