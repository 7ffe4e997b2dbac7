package oneoff

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

type keys = map[string]string

func TestWhichCopyOpensARunningDatabase(t *testing.T) {
	image := func(env keys) func(*incus.Instance) {
		return func(i *incus.Instance) {
			i.Config[app.KeyImageConfig] = app.PackImageConfig(&app.ImageConfig{Digest: "sha256:a", Env: env})
		}
	}
	stopped := func(i *incus.Instance) { i.Status = incus.StatusStopped }
	for _, c := range []struct {
		what           string
		change         func(*incus.Instance)
		replicatesData bool
		want           bool
	}{
		{what: "PostgreSQL", change: func(*incus.Instance) {}, want: true},
		{what: "Valkey", change: image(keys{"VALKEY_VERSION": "9"}), want: true},
		{what: "an App type such as etcd", change: image(nil), replicatesData: true, want: true},
		{what: "a database between two crashes", want: true, change: func(i *incus.Instance) {
			stopped(i)
			i.ExpandedConfig = keys{renderer.RestartKey: "true"}
		}},
		{what: "a database on a share", want: true, change: func(i *incus.Instance) {
			s := launcher.Settings{Command: []string{"postgres"}}
			s.Shares = []launcher.Share{{}}
			i.ExpandedDevices, i.Config[launcher.Key] = nil, s.Text()
		}},
		{what: "another program", change: image(keys{"PHP_VERSION": "8"})},
		{what: "an unknown image", change: func(i *incus.Instance) { delete(i.Config, app.KeyImageConfig) }},
		{what: "a stopped database", change: stopped},
		{what: "a database without a volume", change: func(i *incus.Instance) { i.ExpandedDevices = nil }},
		{what: "a job", change: func(i *incus.Instance) {
			i.Config[launcher.Key] = launcher.Settings{Command: []string{"pg_dump"}, Job: &launcher.Job{}}.Text()
		}},
		{what: "a one-time service", change: func(i *incus.Instance) { i.Config[app.KeyExitPolicy] = app.MustEnd }},
	} {
		i := incus.Instance{Status: incus.StatusRunning, ExpandedDevices: map[string]keys{"db": {"type": "disk", "pool": "p", "source": "db", "path": "/data"}}}
		i.Config = keys{}
		image(keys{"PGDATA": "/data", "PG_MAJOR": "17"})(&i)
		c.change(&i)
		if got := OpensRunningDatabase(i, c.replicatesData); got != c.want {
			t.Errorf("%s: got %t", c.what, got)
		}
	}
}

func TestACopyTakesNoAddressAndNoPort(t *testing.T) {
	none := keys{"type": "none"}
	for _, c := range []struct {
		name         string
		device, want keys // want is nil if the copy has the same device
	}{
		{"data", keys{"type": "disk", "source": "shop-data", "path": "/data"}, nil},
		{app.LogDevice, keys{"type": "disk", "source": "shop-web.log"}, none},
		{"port", keys{"type": "proxy", "listen": "tcp:0.0.0.0:80"}, none},
		{"socket", keys{"type": "proxy", "bind": "instance", "listen": "unix:/run/docker.sock"}, nil},
		{"eth0", keys{"type": "nic", "network": "a", "hwaddr": "1", "host_name": "v", "ipv4.address": "10.0.0.2", "ipv6.address": "fd00::2", "mtu": "1400"},
			keys{"type": "nic", "network": "a", "mtu": "1400"}},
		{"eth0", keys{"type": "nic", "nictype": "macvlan", "hwaddr": "1"}, keys{"type": "nic", "nictype": "macvlan"}},
		{"eth2", keys{"type": "nic", "network": "b", "ipv4.routes": "10.1.0.0/24", "ipv6.address": "none"},
			keys{"type": "nic", "network": "b", "ipv6.address": "none"}},
		{"eth2", keys{"type": "nic", "nictype": "bridged", "hwaddr": "1"}, keys{"type": "nic", "nictype": "bridged"}},
		{"eth2", keys{"type": "nic", "nictype": "physical", "parent": "enp3s0"}, none},
		{launcher.LANDevice, keys{"type": "nic", "nictype": "bridged", "parent": "br0"}, none},
	} {
		if diff := cmp.Diff(c.want, devicesOf(map[string]keys{c.name: c.device})[c.name]); diff != "" {
			t.Errorf("%s %v (-want +got):\n%s", c.name, c.device, diff)
		}
	}
}
