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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// newProcessWorld returns a world with the images work:web:3, which has the given stop signal, and work:web:4. Both have users.
func newProcessWorld(t *testing.T, signal string) *World {
	t.Helper()
	w := newContainerWorld(t, currentIncus)
	for _, name := range []string{"web:3", "web:4"} {
		w.Incus.AddContainerImage(WorkRegistry, name, domain.ImageConfig{Entrypoint: []string{"start"}, Command: []string{"web", "a b"}, StopSignal: signal})
	}
	files := map[string][]byte{
		"/etc/passwd": []byte("root:x:0:0::/root:/bin/sh\nwww:x:33:34::/var/www:/bin/false\n"),
		"/etc/group":  []byte("root:x:0:\nwww:x:34:\nvideo:x:44:other,www\n"),
	}
	w.Incus.OnRead = func(_, path string) []byte { return files[path] }
	return w
}

func TestProcessAndStopSignalOfANewContainer(t *testing.T) {
	t.Parallel()
	const image = "start|web|a b"
	for name, tc := range map[string]struct {
		imageSignal     string
		arguments       Values
		signal, command string // command is empty if LXC's init is process 1
	}{
		"defaults":           {"", nil, "SIGTERM", image},
		"image's signal":     {"quit", nil, "SIGQUIT", image},
		"invalid signal":     {"TERM\nlxc.hook.stop = x", nil, "SIGTERM", image},
		"user's signal":      {"SIGQUIT", Values{"stop_signal": "SIGHUP"}, "SIGHUP", image},
		"App type's signal":  {"SIGHUP", Values{"type": "nginx"}, "SIGQUIT", image},
		"command":            {"", Values{"command": []any{"redis", "--save", ""}}, "SIGTERM", "redis|--save|"},
		"args":               {"", Values{"args": []any{"job", `a\b`}}, "SIGTERM", `start|job|a\b`},
		"no args":            {"", Values{"args": []any{}}, "SIGTERM", "start"},
		"command and args":   {"", Values{"command": []any{"run"}, "args": []any{"job"}}, "SIGTERM", "run|job"},
		"init":               {"", Values{"init": true}, "SIGTERM", image},
		"init, image signal": {"SIGQUIT", Values{"init": true}, "SIGQUIT", image},
		"own raw.lxc":        {"", Values{"config": Values{"raw.lxc": "lxc.execute.cmd = own"}}, "SIGINT", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newProcessWorld(t, tc.imageSignal)
			r, config := w.App(), containerApp(Values{"image": "work:web:3"}, tc.arguments)
			r.MustApply(config)
			r.MustBeSettled(config)
			want := "lxc.signal.halt = " + tc.signal
			if tc.command != "" {
				want += "\nlxc.execute.cmd =\nlxc.init.cmd = \"/.launcher\"\nlxc.init.uid = 0\nlxc.init.gid = 0\n" + launcher.ServerResolvConfLine
			}
			if got := w.LaunchOf("web-g0"); strings.Join(got.Command, "|") != tc.command || got.Init != (tc.arguments["init"] != nil) {
				t.Errorf("the launcher gets %+v", got)
			}
			if got, _, _ := strings.Cut(w.ConfigOf("web-g0")["raw.lxc"], "\n#"); got != want {
				t.Errorf("raw.lxc = %q, want %q", got, want)
			}
		})
	}
}

func TestEachProcessArgumentReplacesTheInstanceAndIsImported(t *testing.T) {
	t.Parallel()
	for argument, value := range (Values{
		"args": []any{"a\nb"}, "user": "www", "init": true, "stdin_open": true,
		"shm_size": "1g", "tmpfs": []any{"/tmp"}, "extra_hosts": []any{"nas:192.0.2.7"},
	}) {
		w := newProcessWorld(t, "")
		r, config := w.App(), containerApp(Values{"image": "work:web:3"})
		r.MustApply(config)
		config[argument] = value
		r.MustApply(config)
		r.MustBeSettled(config)
		if got := w.Incus.Names(); !slices.Equal(got, []string{"web-g1"}) {
			t.Errorf("%s: the server has %v", argument, got)
		}
		imported := w.App()
		w.MustNot("import", imported.ImportBy("web", nil))
		imported.MustBeSettled(config)
		if said := Texts(r.Plan(With(config, "image", "work:web:4")).Diagnostics); strings.Contains(said, "outside Terraform") {
			t.Errorf("%s: the plan says %s", argument, said)
		}
	}
}

func TestUserByName(t *testing.T) {
	t.Parallel()
	for user, want := range map[string]string{"www": "33:34", "www:video": "33:44", "7:video": "7:44", "www:9": "33:9"} {
		w := newProcessWorld(t, "")
		w.App().MustApply(containerApp(storing("/data"), Values{"image": "work:web:3", "user": user}))
		c := w.ConfigOf("web")
		if got := w.LaunchOf("web"); got.User != user || !slices.Contains(got.DerivedVars, "HOME") {
			t.Errorf("%s: the launcher gets %+v", user, got)
		}
		if got := c["oci.uid"] + ":" + c["oci.gid"]; got != want {
			t.Errorf("%s: got %q, want %q", user, got, want)
		}
		v, _, err := w.Incus.Client(t).GetStoragePoolVolume(t.Context(), incustest.DefaultPool, "web-0-data")
		if w.Must(err); want != v.Config["initial.uid"]+":"+v.Config["initial.gid"] {
			t.Errorf("%s: the volume has %v", user, v.Config)
		}
	}
}

func TestWhatTheImageLacksStopsNoInstance(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	w.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		if i.Name == "web" {
			t.Error("the old instance was stopped")
		}
		return nil
	}
	r, config := w.App(), containerApp(storing("/data"), Values{"image": "work:web:3"})
	r.MustApply(config)
	Says(t, r.Apply(With(config, "user", "nginx")), "Change refused", `no user "nginx"`, `"www"`)
	Says(t, r.Apply(With(config, "user", "www:audio")), "Change refused", `no group "audio"`)
	large := strings.Repeat("x", 200_000)
	Says(t, r.Plan(With(config, "args", []any{large})).Diagnostics, "Change refused", "the command has 200000 bytes")
	if got := w.Incus.Names(); !slices.Equal(got, []string{"web"}) {
		t.Errorf("the server has %v", got)
	}
}

func TestInstanceThatReadTheImageIsDeletedAfterAKilledApply(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	r, config := w.App(), containerApp(storing("/data"), Values{"image": "work:web:3"})
	r.MustApply(config)
	left := incus.InstancesPost{}
	read := w.Incus.OnRead
	w.Incus.OnRead = func(name, path string) []byte {
		if i, _ := w.Incus.Instance(name); strings.HasPrefix(name, "web-read-") {
			left = incus.InstancesPost{Name: name, InstancePut: i.Put()}
		}
		return read(name, path)
	}
	Says(t, r.Apply(With(config, "user", "nginx")), "Change refused")
	left.Source = incus.InstanceSource{Type: "image", Fingerprint: left.Config[domain.KeyImage]}
	for _, next := range []Values{config, With(config, "user", "www")} {
		w.CreateUnmanaged(left)
		w.MustNot("refresh", r.Refresh())
		r.MustApply(next)
		r.MustBeSettled(next)
		if got := w.Incus.Names(); !slices.Equal(got, []string{"web"}) {
			t.Errorf("the server has %v", got)
		}
	}
}

func TestExecCheckRunsAsTheContainersUser(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	var checks atomic.Int32
	w.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		as := cmp.Or(c.Launcher, &launcher.Settings{})
		value, set := as.Variables["EMPTY"]
		if checks.Add(1); c.User != 0 || as.User != "www" || as.Dir != "/srv" || !set || value != "" {
			t.Errorf("the check ran as %+v", c)
		}
		return incus.ExecResult{}, nil
	}
	w.App().MustApply(containerApp(Values{
		"image": "work:web:3", "user": "www", "working_dir": "/srv", "environment": Values{"EMPTY": ""},
		"health": Values{"exec": Values{"command": []any{"check"}}},
	}))
	if checks.Load() == 0 {
		t.Error("no check ran")
	}
}

func TestTmpfsAndHostsReachTheInstance(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	config := Nas(Probed, Values{
		"image": "work:web:3", "shm_size": "1.5gb", "tmpfs": []any{"/cache:rw,size=2MiB,mode=1770,gid=5"},
		"extra_hosts": []any{"a:192.0.2.7", "a=[2001:db8::7]", "b:2001:db8::8"}, "environment": Values{"a.b": "", "C": "c"},
	})
	r := w.Machine()
	r.MustApply(config)
	r.MustBeSettled(config)
	i, _ := w.Incus.Instance("nas")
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
		arguments Values
	}{
		{"Invalid command", Values{"command": []any{"", "a"}}},
		{"Invalid command", Values{"args": []any{"a\x00"}}},
		{"Invalid host", Values{"extra_hosts": []any{"nas"}}},
		{"Invalid host", Values{"extra_hosts": []any{"a b:192.0.2.7"}}},
		{"Invalid host", Values{"extra_hosts": []any{"a:fe80::1%x\n192.0.2.7 bank"}}},
		{"Invalid size", Values{"shm_size": "lots"}},
		{"Invalid size", Values{"tmpfs": []any{"/tmp:size=0"}}},
		{"Invalid tmpfs", Values{"tmpfs": []any{"tmp"}}},
		{"Invalid tmpfs", Values{"tmpfs": []any{"/tmp:noexec"}}},
		{"Invalid tmpfs", Values{"tmpfs": []any{"/dev/shm"}, "shm_size": "1g"}},
		{"Invalid tmpfs", With(storing("/data"), "tmpfs", []any{"/data"})},
		{"Invalid environment variable", Values{"environment": Values{"a\nb": "c"}}},
		{"Reserved configuration key", Values{"config": Values{"oci.entrypoint": "b"}}},
		{"Reserved configuration key", Values{"config": Values{"oci.uid": "1"}}},
	} {
		Says(t, w.App().Plan(containerApp(tc.arguments)).Diagnostics, tc.title)
	}
}

func TestProcessArgumentsOnASystemImage(t *testing.T) {
	t.Parallel()
	for argument, value := range (Values{"args": []any{"a"}, "user": "www", "init": true, "extra_hosts": []any{"nas:192.0.2.7"}}) {
		Says(t, NewWorld(t).App().Apply(Counted(1, Values{argument: value})), "Change refused", argument, "require a container image")
	}
}

func TestPlanNamesWhatDiffersInARestrictedProject(t *testing.T) {
	t.Parallel()
	w := newProcessWorld(t, "")
	w.Incus.ConfigureProject("default", map[string]string{"restricted": "true", "restricted.devices.unix-char": "allow"})
	config := containerApp(storing("/data"), Values{
		"image": "work:web:3", "user": "www", "environment": Values{"EMPTY": ""},
		"devices": Values{"tty": Values{"type": "unix-char", "path": "/dev/ttyUSB0", "gid": "44", "required": "false"}},
	})
	said := w.App().Plan(config).Diagnostics
	Warns(t, said, "one second", "not process 1")
	Warns(t, said, `set user = "www:44"`)
	Says(t, w.App().Plan(With(config, "extra_hosts", []any{"nas:192.0.2.7"})).Diagnostics, "Change refused", "which extra_hosts needs")
	Warns(t, w.App().Apply(config), "supplementary groups (44)")
	if c := w.ConfigOf("web"); c["raw.lxc"] != "" || c["oci.uid"] != "33" || c["oci.entrypoint"] != launcher.Path || len(w.LaunchOf("web").Variables) != 1 {
		t.Errorf("the instance has %v", c)
	}
}
