package sandbox

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

func newTrial() *trial {
	names := map[string]string{"shop": "sandbox", "shop-web": "sandbox-web", "shop-vpn": "sandbox-vpn"}
	return &trial{name: "sandbox", network: temporary.SandboxNetwork("default", "shop"), sandboxNames: names}
}

// deviceOf reads a device such as "disk source=/srv path=/data".
func deviceOf(text string) map[string]string {
	words := strings.Fields(text)
	device := map[string]string{"type": words[0]}
	for _, word := range words[1:] {
		key, value, _ := strings.Cut(word, "=")
		device[key] = value
	}
	return device
}

func TestWhatASandboxGetsOfEachDevice(t *testing.T) {
	const (
		same   = ""
		folder = "disk source=/srv path=/data"
		copied = "disk pool=default source=copy path=/data"
	)
	for _, c := range []struct {
		live, want string
		lacks      string
		standIn    bool // the sandbox has a copy of /srv and of /run
	}{
		{live: "disk pool=default path=/", want: same},
		{live: "tpm", want: same},
		{live: "none", want: same},
		{live: folder + " recursive=true propagation=rshared", want: folder + " readonly=true propagation=private", lacks: "write access to folder /srv"},
		{live: folder + " readonly=true recursive=true", want: folder + " readonly=true propagation=private"},
		{live: "disk pool=default source=mine path=/data", want: "disk pool=default source=mine path=/data readonly=true", lacks: "write access"},
		{live: "disk pool=default source=mine path=/data readonly=true", want: same},
		{live: folder, standIn: true, want: copied},
		{live: "disk source=/mnt path=/data", standIn: true, want: "disk source=/mnt path=/data readonly=true propagation=private", lacks: "write access"},
		{live: "unix-char source=/srv", standIn: true, want: "none", lacks: "device"},

		{live: "disk source=/run path=/data", standIn: true, want: "none", lacks: "device"},
		{live: "disk source=/var/run/docker.sock path=/socket readonly=true", want: "none", lacks: "device"},
		{live: "disk source=/srv/../dev path=/data", want: "none", lacks: "device"},
		{live: "disk source=/srv path=/run/postgresql", want: "none", lacks: "device"},
		{live: "disk pool=default source=sockets path=/run/postgresql readonly=true", want: "none", lacks: "device"},
		{live: "disk pool=default source=db.sock path=/data readonly=true", want: same},
		{live: "disk pool=default source=keys path=/run/secrets readonly=true", want: same},
		{live: "disk source=tmpfs: path=/run", want: same},
		{live: "disk pool=default path=/run", want: same},

		{live: "nic network=incusbr0", want: "none"},
		{live: "nic network=incusbr0 ipv4.address=10.0.0.9", want: "none", lacks: "the address 10.0.0.9"},
		{live: "nic nictype=macvlan parent=eno1", want: "none", lacks: "the network of eno1"},
		{live: "infiniband parent=ib0 ipv4.address=10.0.0.9", want: "none", lacks: "device"},
		{live: "proxy listen=tcp:0.0.0.0:80", want: "none"},
		{live: "gpu", want: "none", lacks: "device"},
	} {
		sandbox := newTrial()
		if c.standIn {
			sandbox.ReplaceHostPath = func(device map[string]string) map[string]string {
				return map[string]map[string]string{"/srv": deviceOf(copied), "/run": deviceOf(copied)}[device["source"]]
			}
		}

		sealed := sandbox.seal("web", nil, map[string]map[string]string{"one": deviceOf(c.live), "eth0": deviceOf("nic network=incusbr0")})

		var want map[string]string
		if c.want != same {
			want = deviceOf(c.want)
		}
		if !maps.Equal(sealed["one"], want) || sealed["eth0"]["network"] != sandbox.network.Name() {
			t.Errorf("%s: it gets %v", c.live, sealed)
		}
		if lacks := strings.Join(sandbox.missingFeatures, ", "); !strings.HasPrefix(lacks, c.lacks) || (lacks == "") != (c.lacks == "") {
			t.Errorf("%s: it lacks %q, want %q", c.live, lacks, c.lacks)
		}
	}
}

func TestWhichSettingsNoSandboxCanSeal(t *testing.T) {
	for _, c := range []struct {
		key, value string
		leaks      bool
	}{
		{"raw.lxc", "lxc.signal.halt = SIGQUIT", false},
		{"raw.lxc", "lxc.mount.entry = tmpfs tmp tmpfs", false},
		{"raw.lxc", "lxc.signal.halt = SIGQUIT\n lxc.net.1.type = none", true},
		{"raw.lxc", "lxc.namespace.share.net = 1", true},
		{"raw.lxc", "lxc.mount.entry = /srv srv none bind", true},
		{"raw.qemu", "-netdev user", true},
		{"raw.qemu.conf", "[netdev]", true},
	} {
		sandbox := newTrial()
		sandbox.seal("web", map[string]string{c.key: c.value}, nil)
		if got := len(sandbox.unsealableApps) > 0; got != c.leaks {
			t.Errorf("%s = %q leaks: %t", c.key, c.value, got)
		}
	}
}

func TestBridgeOfASandboxIsSealed(t *testing.T) {
	layout, err := newTrial().layout()
	if err != nil || len(layout) != 1 || !layout[0].Internal || !layout[0].Sealed || len(layout[0].Networks) > 0 {
		t.Errorf("got %+v, %v", layout, err)
	}
}

// inSandbox returns the service web of shop as a sandbox gets it, after a change of the live one.
func inSandbox(change func(*renderer.AppSpec)) renderer.App { return inTrial(newTrial(), change) }

func inTrial(sandbox *trial, change func(*renderer.AppSpec)) renderer.App {
	want := plan.Request{DesiredState: plan.DesiredState{Replicas: app.Replicas{Count: 1}}}
	want.App.AppSpec = renderer.AppSpec{Name: "shop-web", Owner: "shop", Config: map[string]string{app.KeyStack: "shop"}}
	change(&want.App.AppSpec)

	sandbox.Layout = network.Layout{{Names: map[string]string{"db": "shop-db", "web": "shop-web"}}}
	at := toolbox.Host{Devices: map[string]map[string]string{"root": deviceOf("disk pool=default path=/")}}
	maps.Copy(at.Devices, want.App.Devices)
	return sandbox.request(want, at).App
}

func TestAppInASandboxHasNoLiveVolume(t *testing.T) {
	a := inSandbox(func(a *renderer.AppSpec) {
		a.Volumes = []renderer.Volume{
			{Name: "own", Path: "/own"},
			{Name: "db", Path: "/db", Common: &renderer.CommonVolume{Owner: "shop", Key: "db"}},
			{Name: "mine", Path: "/mine", Existing: "mine"},
		}
	})
	if len(a.Volumes) != 2 || a.Name != "sandbox-web" || a.Volumes[1].Common.Name() != "sandbox-db" || a.Config[app.KeyStack] != "sandbox" {
		t.Errorf("%s of %s has the volumes %+v", a.Name, a.Config[app.KeyStack], a.Volumes)
	}
	if want := deviceOf("disk pool=default source=mine path=/mine readonly=true"); !maps.Equal(a.Devices["mine"], want) {
		t.Errorf("the existing volume is %v", a.Devices["mine"])
	}
}

func TestAppInASandboxHasNoDockerSocket(t *testing.T) {
	for lacks, live := range map[string]launcher.Docker{
		"":                {},
		"Docker's socket": {Server: "/run/socket", Paths: []string{"/run/docker.sock"}},
	} {
		sandbox := newTrial()
		a := inTrial(sandbox, func(a *renderer.AppSpec) { a.Container.Options.Docker = live })

		if got := a.Container.Options.Docker; got.Server != "" || got.Paths != nil {
			t.Errorf("the sandbox has %+v", got)
		}
		if got := strings.Join(sandbox.missingFeatures, ", "); got != lacks {
			t.Errorf("with %+v it lacks %q, want %q", live, got, lacks)
		}
	}
}

func TestAppInASandboxWritesToNoShare(t *testing.T) {
	live := []launcher.Share{{Kind: launcher.NFS, Path: "/media"}, {Kind: launcher.CIFS, Path: "/books", ReadOnly: true}}
	shares := inSandbox(func(a *renderer.AppSpec) { a.Container.Options.Shares = live }).Container.Options.Shares

	if len(shares) != 2 || !shares[0].ReadOnly || !shares[1].ReadOnly {
		t.Errorf("the sandbox has %+v", shares)
	}
	if live[0].ReadOnly {
		t.Error("the live service can no longer write")
	}
}

func TestAppInASandboxCreatesNoFolderOfTheServer(t *testing.T) {
	a := inSandbox(func(a *renderer.AppSpec) {
		a.Devices = map[string]map[string]string{
			"folder": deviceOf("disk source=/srv path=/data"), "socket": deviceOf("disk source=/run/a.sock path=/a"),
			"copied": deviceOf("disk pool=default source=copy path=/copy"),
		}
		a.HostPaths = map[string]renderer.HostPath{"folder": renderer.CreatedFolder, "socket": renderer.CreatedFolder, "copied": renderer.CreatedFolder}
	})
	if want := map[string]renderer.HostPath{"folder": renderer.ExistingPath}; !maps.Equal(a.HostPaths, want) {
		t.Errorf("got %v", a.HostPaths)
	}
}

func TestAppInASandboxReachesNoLiveService(t *testing.T) {
	for live, want := range map[string]string{"": "", "shop-vpn": "sandbox-vpn", "other-vpn": "sandbox"} {
		a := inSandbox(func(a *renderer.AppSpec) { a.Container.Options.Network.JoinedInstance = live })
		if got := a.Container.Options.Network.JoinedInstance; got != want || (a.Devices["eth0"]["type"] == "none") != (live != "") {
			t.Errorf("instead of %q it joins %q, with %v", live, got, a.Devices["eth0"])
		}
	}

	kept := []renderer.Host{{Name: "web", Address: "127.0.0.1"}, {Name: "printer", Address: "192.0.2.9"}}
	a := inSandbox(func(a *renderer.AppSpec) {
		a.Container.Hosts = append([]renderer.Host{{Name: "db", Address: "10.0.1.9"}}, kept...)
	})
	if !slices.Equal(a.Container.Hosts, kept) {
		t.Errorf("its hosts are %v", a.Container.Hosts)
	}
}
