package provider_test

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// newProcessWorld returns a world with the images work:web:3, which has the given stop signal, and work:web:4. Both have users.
func newProcessWorld(t *testing.T, signal string) *world {
	t.Helper()
	w := newContainerWorld(t, currentIncus)
	for _, name := range []string{"web:3", "web:4"} {
		w.incus.AddContainerImage(workRegistry, name, domain.ImageConfig{Entrypoint: []string{"start"}, Command: []string{"web", "a b"}, StopSignal: signal})
	}
	files := map[string][]byte{
		"/etc/passwd": []byte("root:x:0:0::/root:/bin/sh\nwww:x:33:34::/var/www:/bin/false\n"),
		"/etc/group":  []byte("root:x:0:\nwww:x:34:\nvideo:x:44:other,www\n"),
	}
	w.incus.OnRead = func(_, path string) []byte { return files[path] }
	return w
}

func (w *world) configOf(name string) map[string]string {
	w.t.Helper()
	i, ok := w.incus.Instance(name)
	if !ok {
		w.t.Fatalf("%s does not exist; the server has %v", name, w.incus.Names())
	}
	return i.Config
}

func (w *world) launchOf(name string) launcher.Settings {
	w.t.Helper()
	settings, _ := launcher.Parse(w.configOf(name)[launcher.Key])
	return settings
}

func TestProcessAndStopSignalOfANewContainer(t *testing.T) {
	t.Parallel()
	const image = "start|web|a b"
	for name, tc := range map[string]struct {
		imageSignal     string
		arguments       values
		signal, command string // command is empty if LXC's init is process 1
	}{
		"defaults":           {"", nil, "SIGTERM", image},
		"image's signal":     {"quit", nil, "SIGQUIT", image},
		"invalid signal":     {"TERM\nlxc.hook.stop = x", nil, "SIGTERM", image},
		"user's signal":      {"SIGQUIT", values{"stop_signal": "SIGHUP"}, "SIGHUP", image},
		"App type's signal":  {"SIGHUP", values{"type": "nginx"}, "SIGQUIT", image},
		"command":            {"", values{"command": []any{"redis", "--save", ""}}, "SIGTERM", "redis|--save|"},
		"args":               {"", values{"args": []any{"job", `a\b`}}, "SIGTERM", `start|job|a\b`},
		"no args":            {"", values{"args": []any{}}, "SIGTERM", "start"},
		"command and args":   {"", values{"command": []any{"run"}, "args": []any{"job"}}, "SIGTERM", "run|job"},
		"key in config":      {"", values{"config": values{"oci.entrypoint": "own 'x y'"}}, "SIGTERM", "own|x y"},
		"init":               {"", values{"init": true}, "SIGTERM", image},
		"init, image signal": {"SIGQUIT", values{"init": true}, "SIGQUIT", image},
		"own raw.lxc":        {"", values{"config": values{"raw.lxc": "lxc.execute.cmd = own"}}, "SIGINT", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newProcessWorld(t, tc.imageSignal)
			r, config := w.app(), containerApp(values{"image": "work:web:3"}, tc.arguments)
			r.mustApply(config)
			r.mustBeSettled(config)
			want := "lxc.signal.halt = " + tc.signal
			if tc.command != "" {
				want += "\nlxc.execute.cmd =\nlxc.init.cmd = \"/.launcher\"\nlxc.init.uid = 0\nlxc.init.gid = 0"
			}
			if got := w.launchOf("web-g0"); strings.Join(got.Command, "|") != tc.command || got.Init != (tc.arguments["init"] != nil) {
				t.Errorf("the launcher gets %+v", got)
			}
			if got, _, _ := strings.Cut(w.configOf("web-g0")["raw.lxc"], "\n#"); got != want {
				t.Errorf("raw.lxc = %q, want %q", got, want)
			}
		})
	}
}

func TestEachProcessArgumentReplacesTheInstanceAndIsImported(t *testing.T) {
	t.Parallel()
	for argument, value := range (values{
		"args": []any{"a\nb"}, "user": "www", "init": true, "stdin_open": true,
		"shm_size": "1g", "tmpfs": []any{"/tmp"}, "extra_hosts": []any{"nas:192.0.2.7"},
	}) {
		w := newProcessWorld(t, "")
		r, config := w.app(), containerApp(values{"image": "work:web:3"})
		r.mustApply(config)
		config[argument] = value
		r.mustApply(config)
		r.mustBeSettled(config)
		if got := w.incus.Names(); !slices.Equal(got, []string{"web-g1"}) {
			t.Errorf("%s: the server has %v", argument, got)
		}
		imported := w.app()
		w.mustNot("import", imported.importBy("web", nil))
		imported.mustBeSettled(config)
		if said := texts(r.plan(with(config, "image", "work:web:4")).diagnostics); strings.Contains(said, "outside Terraform") {
			t.Errorf("%s: the plan says %s", argument, said)
		}
	}
}

func TestUserByName(t *testing.T) {
	t.Parallel()
	for user, want := range map[string]string{"www": "33:34", "www:video": "33:44", "7:video": "7:44", "www:9": "33:9"} {
		w := newProcessWorld(t, "")
		w.app().mustApply(containerApp(storing("/data"), values{"image": "work:web:3", "user": user}))
		c := w.configOf("web")
		if got := w.launchOf("web"); got.User != user || !slices.Contains(got.Derived, "HOME") {
			t.Errorf("%s: the launcher gets %+v", user, got)
		}
		if got := c["oci.uid"] + ":" + c["oci.gid"]; got != want {
			t.Errorf("%s: got %q, want %q", user, got, want)
		}
		v, _, err := w.incus.Client(t).GetStoragePoolVolume(t.Context(), incustest.DefaultPool, "web-0-data")
		if w.must(err); want != v.Config["initial.uid"]+":"+v.Config["initial.gid"] {
			t.Errorf("%s: the volume has %v", user, v.Config)
		}
	}
}

func TestWhatTheImageLacksStopsNoInstance(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	w.incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		if i.Name == "web" {
			t.Error("the old instance was stopped")
		}
		return nil
	}
	r, config := w.app(), containerApp(storing("/data"), values{"image": "work:web:3"})
	r.mustApply(config)
	says(t, r.apply(with(config, "user", "nginx")), "Change refused", `no user "nginx"`, `"www"`)
	says(t, r.apply(with(config, "user", "www:audio")), "Change refused", `no group "audio"`)
	large := strings.Repeat("x", 200_000)
	says(t, r.plan(with(config, "args", []any{large})).diagnostics, "Change refused", "the command has 200000 bytes")
	if got := w.incus.Names(); !slices.Equal(got, []string{"web"}) {
		t.Errorf("the server has %v", got)
	}
}

func TestInstanceThatReadTheImageIsDeletedAfterAKilledApply(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	r, config := w.app(), containerApp(storing("/data"), values{"image": "work:web:3"})
	r.mustApply(config)
	left := incus.InstancesPost{}
	read := w.incus.OnRead
	w.incus.OnRead = func(name, path string) []byte {
		if i, _ := w.incus.Instance(name); strings.HasPrefix(name, "web-read-") {
			left = incus.InstancesPost{Name: name, InstancePut: i.Put()}
		}
		return read(name, path)
	}
	says(t, r.apply(with(config, "user", "nginx")), "Change refused")
	left.Source = incus.InstanceSource{Type: "image", Fingerprint: left.Config[domain.KeyImage]}
	for _, next := range []values{config, with(config, "user", "www")} {
		w.createUnmanaged(left)
		w.mustNot("refresh", r.refresh())
		r.mustApply(next)
		r.mustBeSettled(next)
		if got := w.incus.Names(); !slices.Equal(got, []string{"web"}) {
			t.Errorf("the server has %v", got)
		}
	}
}

func TestExecCheckRunsAsTheContainersUser(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	var checks atomic.Int32
	w.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		as := cmp.Or(c.Launcher, &launcher.Settings{})
		value, set := as.Variables["EMPTY"]
		if checks.Add(1); c.User != 0 || as.User != "www" || as.Dir != "/srv" || !set || value != "" {
			t.Errorf("the check ran as %+v", c)
		}
		return incus.ExecResult{}, nil
	}
	w.app().mustApply(containerApp(values{
		"image": "work:web:3", "user": "www", "working_dir": "/srv", "environment": values{"EMPTY": ""},
		"health": values{"exec": values{"command": []any{"check"}}},
	}))
	if checks.Load() == 0 {
		t.Error("no check ran")
	}
}

func TestTmpfsAndHostsReachTheInstance(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	config := nas(probed, values{
		"image": "work:web:3", "shm_size": "1.5gb", "tmpfs": []any{"/cache:rw,size=2MiB,mode=1770,gid=5"},
		"extra_hosts": []any{"a:192.0.2.7", "a=[2001:db8::7]", "b:2001:db8::8"}, "environment": values{"a.b": "", "C": "c"},
	})
	r := w.machine()
	r.mustApply(config)
	r.mustBeSettled(config)
	i, _ := w.incus.Instance("nas")
	var got []string
	for _, d := range i.Devices {
		if d["source"] == "tmpfs:" {
			got = append(got, strings.Join([]string{d["path"], d["size"], d["initial.mode"], d["initial.gid"]}, ","))
		}
	}
	if slices.Sort(got); !slices.Equal(got, []string{"/cache,2097152B,1770,5", "/dev/shm,1610612736B,,"}) {
		t.Errorf("the tmpfs devices are %q", got)
	}
	const want = `"variables":{"a.b":""},"derived":["HOSTNAME","TERM"],"hosts":["192.0.2.7\ta","2001:db8::7\ta","2001:db8::8\tb"]`
	if got := i.Config[launcher.Key]; !strings.Contains(got, want) {
		t.Errorf("the launcher gets %s", got)
	}
}

func TestInvalidProcessArgumentsAreRefused(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	for _, tc := range []struct {
		title     string
		arguments values
	}{
		{"Invalid command", values{"command": []any{"", "a"}}},
		{"Invalid command", values{"args": []any{"a\x00"}}},
		{"Invalid host", values{"extra_hosts": []any{"nas"}}},
		{"Invalid host", values{"extra_hosts": []any{"a b:192.0.2.7"}}},
		{"Invalid host", values{"extra_hosts": []any{"a:fe80::1%x\n192.0.2.7 bank"}}},
		{"Invalid size", values{"shm_size": "lots"}},
		{"Invalid size", values{"tmpfs": []any{"/tmp:size=0"}}},
		{"Invalid tmpfs", values{"tmpfs": []any{"tmp"}}},
		{"Invalid tmpfs", values{"tmpfs": []any{"/tmp:noexec"}}},
		{"Invalid tmpfs", values{"tmpfs": []any{"/dev/shm"}, "shm_size": "1g"}},
		{"Invalid tmpfs", with(storing("/data"), "tmpfs", []any{"/data"})},
		{"Invalid environment variable", values{"environment": values{"a\nb": "c"}}},
		{"Reserved configuration key", values{"args": []any{"a"}, "config": values{"oci.entrypoint": "b"}}},
		{"Reserved configuration key", values{"user": "www", "config": values{"oci.uid": "1"}}},
	} {
		says(t, w.app().plan(containerApp(tc.arguments)).diagnostics, tc.title)
	}
}

func TestProcessArgumentsOnASystemImage(t *testing.T) {
	t.Parallel()
	for argument, value := range (values{"args": []any{"a"}, "user": "www", "init": true, "extra_hosts": []any{"nas:192.0.2.7"}}) {
		says(t, newWorld(t).app().apply(counted(1, values{argument: value})), "Change refused", argument, "require a container image")
	}
}

func TestPlanNamesWhatDiffersInARestrictedProject(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	w.incus.ConfigureProject("default", map[string]string{"restricted": "true", "restricted.devices.unix-char": "allow"})
	config := containerApp(storing("/data"), values{
		"image": "work:web:3", "user": "www", "environment": values{"EMPTY": ""},
		"devices": values{"tty": values{"type": "unix-char", "path": "/dev/ttyUSB0", "gid": "44", "required": "false"}},
	})
	said := w.app().plan(config).diagnostics
	warns(t, said, "one second", "not process 1")
	warns(t, said, `set user = "www:44"`)
	says(t, w.app().plan(with(config, "extra_hosts", []any{"nas:192.0.2.7"})).diagnostics, "Change refused", "which extra_hosts needs")
	warns(t, w.app().apply(config), "supplementary groups (44)")
	if c := w.configOf("web"); c["raw.lxc"] != "" || c["oci.uid"] != "33" || c["oci.entrypoint"] != launcher.Path || len(w.launchOf("web").Variables) != 1 {
		t.Errorf("the instance has %v", c)
	}
}
