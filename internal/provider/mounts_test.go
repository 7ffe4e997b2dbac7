package provider_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// newContainerWorld returns a world with the container images work:web:1 and work:web:2.
func newContainerWorld(t *testing.T, server incustest.Option, login ...string) *World {
	t.Helper()
	w := NewWorldUnconfigured(t, server)
	remote := Values{"server": WorkRegistry, "protocol": "oci"}
	if len(login) > 0 {
		remote["username"], remote["password"] = login[0], login[1]
		remote["send_login"] = true
	}
	w.Configure(Values{"image_remotes": Values{"work": remote}, "trust_images": true})
	w.Incus.AddRemoteImage(WorkRegistry, "oci", "web:1", "1")
	w.Incus.AddRemoteImage(WorkRegistry, "oci", "web:2", "2")
	return w
}

var currentIncus = incustest.WithExtensions("instance_oci")

// containerApp returns an App with one replica of work:web:1.
func containerApp(changes ...Values) Values {
	return Counted(1, append([]Values{{"image": "work:web:1"}}, changes...)...)
}

// storing returns the changes that give an App a volume at each path. The first volume is named data.
func storing(paths ...string) Values {
	volumes := Values{}
	for n, at := range paths {
		volumes[[]string{"data", "more"}[n]] = Values{"path": at}
	}
	return Values{"type": "generic-stateful", "volumes": volumes, "rollout": Values{"allow_downtime": true}}
}

func TestHiddenVolumeFailsTheGate(t *testing.T) {
	t.Parallel()
	for tmpfs, cause := range map[string]string{
		"/var/lib/db":          `a tmpfs at /var/lib/db hides volume "data" at /var/lib/db/data`,
		"/var/lib/db/data/wal": `a tmpfs covers /var/lib/db/data/wal in volume "data"`,
	} {
		w := newContainerWorld(t, incustest.WithOldContainers("7.0.1"))
		w.MountsTmpfs("2", incustest.Tmpfs{Path: tmpfs, Source: "none"})
		r, second := w.App(), Values{"image": "work:web:2"}
		Says(t, r.Apply(containerApp(storing("/var/lib/db/data"), second)), "Change refused", cause, "has been removed")
		w.Has()

		r.MustApply(containerApp(storing("/var/lib/db/data")))
		Says(t, r.Apply(containerApp(storing("/var/lib/db/data"), second)), "Rolled back", cause, `Add a volume with path = "`+tmpfs+`"`)
		r.MustBeSettled(containerApp(storing("/var/lib/db/data")))
		r.MustApply(containerApp(storing("/var/lib/db/data", tmpfs), second))
	}
}

func TestVolumeBelowAMappedFolderNeedsTheLauncher(t *testing.T) {
	t.Parallel()
	folder := Values{"devices": Values{"host": Values{"type": "disk", "source": "/srv/x", "path": "/data", "shift": "true"}}}
	r := newContainerWorld(t, currentIncus).App()
	system := Counted(1, storing("/data/cache"), folder)
	Warns(t, r.Plan(system).Diagnostics, "Files may be hidden", "outside /data")
	Says(t, r.Apply(system), "Change refused", "at /data hides volume")

	launched := containerApp(storing("/data/cache"), folder, Values{"command": []any{"web"}})
	r.AppliesWithout(launched, "hidden")
	r.MustBeSettled(launched)
}

func TestTmpfsThatTheUserWantsPassesTheGate(t *testing.T) {
	t.Parallel()
	for _, declared := range []Values{
		{"devices": Values{"cache": Values{"type": "disk", "source": "tmpfs:", "path": "/data/cache"}}},
		{"config": Values{"raw.lxc": "lxc.mount.entry = none data/cache tmpfs create=dir 0 0"}},
	} {
		w := newContainerWorld(t, currentIncus)
		w.MountsTmpfs("1", incustest.Tmpfs{Path: "/data/cache", Source: "none"})
		w.App().MustApply(containerApp(storing("/data"), declared))
	}
}

func TestInstanceWithDataInMemoryIsNotStopped(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, incustest.WithOldContainers("7.0.1"))
	r, config := w.App(), containerApp(storing("/var/lib/db/data"))
	r.MustApply(config)
	w.MountsTmpfs("1", incustest.Tmpfs{Path: "/var/lib/db", Source: "none"}) // as if an earlier release of the provider had deployed it
	r.MustBeSettled(config)
	r.MustApply(With(config, "description", "in place"))
	update := With(config, "image", "work:web:2")
	Says(t, r.Plan(update).Diagnostics, "Change refused", "web would lose data when it stops", "incus stop web", "a tmpfs at /var/lib/db")

	op, err := w.Incus.Client(t).UpdateInstanceState(t.Context(), "web", incus.InstanceStatePut{Action: "stop"})
	w.Must(err)
	w.Must(op.Wait(t.Context()))
	w.MustNot("refresh", r.Refresh())
	r.MustApply(update)
}

func fileAt(path string) Values { return Values{"files": Values{path: Values{"content": "mine"}}} }

func TestPlanRefusesFilesThatWouldBeHidden(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	share := map[string]string{"type": "disk", "source": "/srv/share", "path": "/share", "readonly": "true"}
	w.Must(w.Incus.Client(t).CreateProfile(t.Context(), incus.Profile{Name: "share", Devices: map[string]map[string]string{"share": share}}))
	hostFile := func(path string) Values {
		return Values{"devices": Values{"host": Values{"type": "disk", "source": "/srv/x", "path": path, "readonly": "true"}}}
	}
	for want, config := range map[string]Values{
		"over the file /etc/hosts":                     containerApp(fileAt("/etc/hosts")),
		"over the file /etc/hostname":                  containerApp(fileAt("/etc/hostname")),
		"oci.dns.nameservers":                          containerApp(fileAt("/etc/resolv.conf")),
		`over device "host" at /etc/hosts`:             containerApp(hostFile("/etc/hosts")),
		`"host" at /etc/app would hide the file`:       Counted(1, hostFile("etc/app/"), fileAt("/etc/app/app.conf")),
		"from a profile, would hide the file /share/a": containerApp(Values{"profiles": []any{"default", "share"}}, fileAt("/share/a")),
		"would hide the file /etc/nginx/nginx.conf":    containerApp(hostFile("/etc/nginx"), Values{"type": "nginx", "params": Values{"config": "events {}"}}),
	} {
		Says(t, w.App().Plan(config).Diagnostics, "Change refused", want)
	}
	w.App().MustApply(Counted(1, fileAt("/etc/hosts"), hostFile("/etc/host"))) // a system image
}

func TestFileBelowATmpfsFailsTheGate(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.MountsTmpfs("1.0.0", incustest.Tmpfs{Path: "/run", Source: "tmpfs"})
	Says(t, w.App().Apply(Counted(1, fileAt("/run/app/key"))), "Change refused", "tmpfs at /run hides the file /run/app/key", "outside /run")
	w.App().MustApply(Counted(1, fileAt("/runner/key")))
}

func TestUnreadableMountsAreAWarning(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for n := 1; n <= 3; n++ {
		w.Incus.FailNth(n, func(r incustest.Request) bool { return strings.HasSuffix(r.Path, "/sftp") }, http.StatusForbidden, "not authorized")
	}
	diagnostics := w.App().Apply(Counted(1, storing("/data")))
	w.MustNot("apply", diagnostics)
	Warns(t, diagnostics, "could not check that web sees its volumes")
}
