package provider_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// keeper returns an App with one replica and a volume, with additional or changed arguments.
func keeper(changes ...values) values {
	config := values{
		"name": "web", "type": "generic-stateless", "image": "web/1.0.0", "replicas": 1,
		"health":  values{"exec": values{"command": []any{"healthy"}}},
		"volumes": values{"data": values{"path": "/data", "size": "1GiB"}},
	}
	for _, change := range changes {
		for name, value := range change {
			config[name] = value
		}
	}
	return config
}

var allowed = values{"rollout": values{"allow_downtime": true}}

func (w *world) volume(name string) *incus.StorageVolume {
	w.t.Helper()
	v, _, err := w.incus.Client(w.t).GetStoragePoolVolume(w.t.Context(), incustest.DefaultPool, name)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		w.t.Fatal(err)
	}
	return v
}

func TestVolumeMakesAnAppExclusive(t *testing.T) { synctest.Test(t, volumeMakesAnAppExclusive) }

func volumeMakesAnAppExclusive(t *testing.T) {
	w := newWorld(t)
	r := w.app()
	c := r.plan(keeper())
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "class", "exclusive")
	w.mustNot("create", r.carryOut(c))
	r.mustBeSettled(keeper())
	if v := w.volume("web-0-data"); v == nil || v.Config["size"] != "1GiB" {
		t.Fatalf("the volume is %+v", v)
	}

	// A new version causes downtime, which must be allowed.
	to := keeper(values{"image": "web/1.1.0"})
	says(t, r.plan(to).diagnostics, "Change refused", "would stop web,", "volume data (at /data)", "rollout.allow_downtime = true", "Nothing was changed")
	to = keeper(allowed, values{"image": "web/1.1.0"})
	c = r.plan(to)
	w.mustNot("plan", c.diagnostics)
	warns(t, c.diagnostics, `App "web" will be down for about `, "It has 5m to become healthy", "only one instance can use volume data (at /data)",
		"- stop the old instance web\n- snapshot the volumes of the old instance web\n- start the new instance web\n")
	c.expect(t, "rollout_plan.strategy", "recreate")
	c.expect(t, "instances.0.instance", "web")
	c.expect(t, "instances.0.generation", "1")
	c.expect(t, "rollout_plan.downtime", "up to 5m, or 30m while it writes data")
	r.carriesOutQuietly(c, "instance web was down for")
	r.mustBeSettled(to)

	// The volume is kept. A new App with the same name uses it again.
	diagnostics := r.destroy()
	w.mustNot("destroy", diagnostics)
	warns(t, diagnostics, "Volumes kept", `App "web"`, "web-0-data", "was kept")
	if w.volume("web-0-data") == nil || len(w.incus.Names()) > 0 {
		t.Errorf("after the destroy the volume is missing or instances exist: %v", w.incus.Names())
	}
	again := w.app()
	again.mustApply(to)
	again.mustBeSettled(to)
}

func TestVolumeGrowsInPlaceAndCannotShrink(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	r.mustApply(keeper())
	grown := keeper(values{"volumes": values{"data": values{"path": "/data", "size": "2GiB", "retain": false}}})
	c := r.plan(grown)
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "rollout_plan.strategy", "in-place")
	c.expect(t, "instances", at(r.state, "instances"))
	w.mustNot("grow", r.carryOut(c))
	r.mustBeSettled(grown)
	if v := w.volume("web-0-data"); v == nil || v.Config["size"] != "2GiB" {
		t.Errorf("the volume is %+v", v)
	}
	says(t, r.plan(keeper()).diagnostics, "Change refused", `volume "data" would shrink from 2GiB to 1GiB`, "Nothing was changed")
	w.mustNot("destroy", r.destroy())
	if w.volume("web-0-data") != nil {
		t.Error("the volume with retain = false still exists")
	}
}

func TestExclusiveDeviceMakesAnAppExclusive(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		device values
		held   string
	}{
		"static address": {values{"type": "nic", "network": incustest.DefaultNetwork, "ipv4.address": "10.99.0.50"}, "static address 10.99.0.50"},
		"fixed MAC":      {values{"type": "nic", "network": incustest.DefaultNetwork, "hwaddr": "10:66:6a:00:00:01"}, "fixed MAC 10:66:6a:00:00:01"},
		"host port":      {values{"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}, "host port tcp:0.0.0.0:80"},
		"GPU":            {values{"type": "gpu"}, "gpu device"},
		"host folder":    {values{"type": "disk", "source": "/srv/db", "path": "/db"}, "folder /srv/db of the host"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			r := w.app()
			device := "eth0"
			if one.device["type"] != "nic" {
				device = "held"
			}
			config := keeper(values{"volumes": nil, "devices": values{device: one.device}})
			c := r.plan(config)
			w.mustNot("plan", c.diagnostics)
			c.expect(t, "class", "exclusive")
			w.mustNot("create", r.carryOut(c))
			r.mustBeSettled(config)
			config["image"] = "web/1.1.0"
			says(t, r.plan(config).diagnostics, "Change refused", one.held, "allow_downtime")
		})
	}
}

func TestBadVolumesAndDevices(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for name, one := range map[string]struct {
		change  values
		summary string
		parts   []string
	}{
		"several writers":    {values{"replicas": 2, "volumes": values{"data": values{"path": "/data", "shared": true}}}, "Several writers", []string{`"data" of App "web"`, "(0, 1)", "share_safe"}},
		"share_safe alone":   {values{"volumes": values{"data": values{"path": "/data", "share_safe": "files are never changed"}}}, "Unexpected reason", []string{"shared = true"}},
		"existing and size":  {values{"volumes": values{"data": values{"path": "/data", "existing": "photos", "size": "1GiB"}}}, "Existing volume", []string{"size can't be set for volume data"}},
		"existing, shared":   {values{"replicas": 2, "volumes": values{"data": values{"path": "/data", "existing": "photos"}}}, "Several writers", []string{`volume "photos"`, "(0, 1)"}},
		"invalid mode":       {values{"volumes": values{"data": values{"path": "/data", "mode": "rwx"}}}, "Invalid file mode", []string{"rwx"}},
		"local alone":        {values{"volumes": values{"data": values{"path": "/data", "local": true}}}, "Missing reason", []string{"local_reason"}},
		"reason alone":       {values{"volumes": values{"data": values{"path": "/data", "local_reason": "a cache"}}}, "Unexpected reason", []string{"local = true"}},
		"relative path":      {values{"volumes": values{"data": values{"path": "data"}}}, "Invalid volume path", []string{"absolute"}},
		"path twice":         {values{"volumes": values{"a": values{"path": "/data"}, "b": values{"path": "/data"}}}, "Duplicate path", []string{"/data"}},
		"name of a device":   {values{"volumes": values{"root": values{"path": "/data"}}}, "Invalid volume name", nil},
		"name":               {values{"volumes": values{"My_Data": values{"path": "/data"}}}, "Invalid volume name", nil},
		"size":               {values{"volumes": values{"data": values{"path": "/data", "size": "big"}}}, "Invalid size", []string{"10GiB"}},
		"device and volume":  {values{"devices": values{"data": values{"type": "gpu"}}}, "Duplicate device", []string{"volume"}},
		"device and network": {values{"network": "lan", "devices": values{"eth0": values{"type": "nic"}}}, "Duplicate device", []string{"network"}},
		"device and pool":    {values{"storage_pool": "fast", "devices": values{"root": values{"type": "disk"}}}, "Duplicate device", []string{"storage_pool"}},
		"device of no type":  {values{"devices": values{"x": values{"path": "/x"}}}, "Missing device type", nil},
		"one address for two": {values{"replicas": 2, "volumes": nil, "devices": values{"eth0": values{"type": "nic", "network": "lan", "ipv4.address": "10.0.0.7"}}},
			"Exclusive device", []string{"static address 10.0.0.7"}},
		"one disk for two": {values{"replicas": 2, "volumes": nil, "devices": values{"db": values{"type": "disk", "source": "/srv/db", "path": "/db"}}},
			"Several writers", []string{"folder /srv/db of the host", "2 replicas at once (0, 1)", "readonly", `"per-node"`, "share_safe"}},
	} {
		t.Run(name, func(t *testing.T) { says(t, w.app().validate(keeper(one.change)), one.summary, one.parts...) })
	}
	w.mustNot("a shared volume with share_safe", w.app().validate(keeper(values{"replicas": 2, "volumes": values{"data": values{"path": "/data", "shared": true, "share_safe": "each replica writes its own folder"}}})))
	w.mustNot("a read-only disk", w.app().validate(keeper(values{"replicas": 2, "volumes": nil, "devices": values{"db": values{"type": "disk", "source": "/srv/db", "path": "/db", "readonly": "true"}}})))
}

// TestDevicesOfStatefulApp plans the devices from the guide. They don't require allow_downtime, because updates of this App type cause
// downtime anyway.
func TestDevicesOfStatefulApp(t *testing.T) {
	t.Parallel()
	r := newWorld(t, incustest.WithNetwork("enp3s0", "physical", "")).app()
	c := r.plan(values{
		"name": "jellyfin", "type": "generic-stateful", "image": "web/1.0.0", "replicas": 1,
		"volumes": values{"config": values{"path": "/config"}}, "health": values{"http": values{"port": 8096, "path": "/health"}},
		"devices": values{
			"gpu":    values{"type": "gpu", "gid": "44"},
			"media":  values{"type": "disk", "source": "/srv/media", "path": "/media", "readonly": "true"},
			"remote": values{"type": "usb", "vendorid": "0471", "productid": "0815"},
			"eth0":   values{"type": "nic", "nictype": "macvlan", "parent": "enp3s0", "name": "eth0"},
		},
	})
	if len(c.diagnostics) > 0 {
		t.Errorf("the plan says: %s", texts(c.diagnostics))
	}
	c.expect(t, "class", "exclusive")
}

func TestUnmanagedVolumeIsNotTouched(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	client := w.incus.Client(t)
	w.must(client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "web-0-data", Config: map[string]string{"user.mine": "yes"}}))
	says(t, w.app().apply(keeper()), "Name in use", "web-0-data", "doesn't belong to App")
	if v := w.volume("web-0-data"); v == nil || v.Config["user.mine"] != "yes" || len(w.incus.Names()) > 0 {
		t.Errorf("the volume is %+v; the instances are %v", v, w.incus.Names())
	}
}

func TestUnknownVolumesPlanAsUnknown(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, argument := range []string{"volumes", "devices"} {
		r := w.app()
		c := r.plan(keeper(values{"volumes": nil}, values{argument: later{}}))
		w.mustNot("plan", c.diagnostics)
		c.expect(t, "class", "?")
		c.expect(t, "instances", "?")
	}
	c := w.app().plan(keeper(values{"volumes": values{"data": values{"path": later{}}}}))
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "instances", "?")
}

func TestLocalVolumeMovesWithAChangedPlacement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, localVolumeMovesWithAChangedPlacement)
}

func localVolumeMovesWithAChangedPlacement(t *testing.T) {
	w := newWorld(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("a", "m1"), incustest.WithGroup("b", "m2"), incustest.WithGroup("manager", "m1"))
	local := values{"volumes": values{"data": values{"path": "/data", "local": true, "local_reason": "it is a cache"}}}
	config := keeper(allowed, local, values{"cluster_group": "a"})
	r := w.app()
	r.mustApply(config)
	r.expect("instances.0.node", "m1")
	w.must(w.incus.SetVolumeContentOn("m1", incustest.DefaultPool, "web-0-data", "precious"))
	holds := func(node string) {
		t.Helper()
		r.expect("instances.0.node", node)
		content, _ := w.incus.VolumeContentOn(node, incustest.DefaultPool, "web-0-data")
		if all := w.incus.Volumes(); len(all) != 1 || content != "precious" {
			t.Errorf("the volume on %s contains %q; the volumes are %+v", node, content, all)
		}
	}
	// If only cluster_group changes, the instance and its data are not moved. The plan warns about this.
	config = keeper(allowed, local, values{"cluster_group": "b"})
	c := r.plan(config)
	w.mustNot("plan", c.diagnostics)
	warns(t, c.diagnostics, "Replicas are not moved", "web on m1")
	w.mustNot("apply", r.carryOut(c))
	holds("m1")
	// The next replacement moves the instance and its data.
	config = keeper(allowed, local, values{"cluster_group": "b", "image": "web/1.1.0"})
	c = r.plan(config)
	w.mustNot("plan", c.diagnostics)
	warns(t, c.diagnostics, "Data moves", "from pool default on node m1 to pool default on a node of cluster group b")
	w.mustNot("apply", r.carryOut(c))
	holds("m2")
	r.mustBeSettled(config)
	// A replacement with deployment_mode = "standalone" moves the data to the manager node.
	config = keeper(allowed, local, values{"deployment_mode": "standalone", "image": "web/1.0.0"})
	c = r.plan(config)
	w.mustNot("plan", c.diagnostics)
	warns(t, c.diagnostics, "Data moves", "from pool default on node m2 to pool default on node m1")
	w.mustNot("apply", r.carryOut(c))
	holds("m1")
	r.mustBeSettled(config)
}

func TestVolumeGetsItsOwner(t *testing.T) {
	t.Parallel()
	for _, one := range []struct{ set, want values }{
		{values{}, values{}},
		{values{"uid": 472}, values{"initial.uid": "472", "initial.gid": "472"}},
		{values{"uid": 472, "gid": 0, "mode": "0750"}, values{"initial.uid": "472", "initial.gid": "0", "initial.mode": "0750"}},
	} {
		w := newWorld(t)
		w.app().mustApply(keeper(values{"volumes": values{"data": with(one.set, "path", "/data")}}))
		v := w.volume("web-0-data")
		for _, key := range []string{"initial.uid", "initial.gid", "initial.mode"} {
			if want, _ := one.want[key].(string); v.Config[key] != want {
				t.Errorf("%v: %s is %q, want %q", one.set, key, v.Config[key], want)
			}
		}
	}
}

func TestVolumeMovesToAnotherPool(t *testing.T) { synctest.Test(t, volumeMovesToAnotherPool) }

func volumeMovesToAnotherPool(t *testing.T) {
	w := newWorld(t, incustest.WithPool("fast", "btrfs"))
	r := w.app()
	config := keeper(allowed)
	r.mustApply(config)
	w.must(w.incus.SetVolumeContent(incustest.DefaultPool, "web-0-data", "precious"))
	in := func(pool string, more ...values) values {
		return keeper(append([]values{allowed, {"volumes": values{"data": values{"path": "/data", "size": "1GiB", "pool": pool}}}}, more...)...)
	}
	holds := func(pool string) {
		t.Helper()
		content, _ := w.incus.VolumeContent(pool, "web-0-data")
		if all := w.incus.Volumes(); len(all) != 1 || content != "precious" {
			t.Errorf("the volume in pool %s contains %q; the volumes are %+v", pool, content, all)
		}
	}

	// A change of storage_pool does not affect existing volumes.
	config = keeper(allowed, values{"storage_pool": "fast", "image": "web/1.1.0"})
	r.mustApply(config)
	r.mustBeSettled(config)
	i, _ := w.incus.Instance("web")
	if got := i.Devices["data"]["pool"]; got != incustest.DefaultPool || i.Devices["root"]["pool"] != "fast" {
		t.Errorf("the devices are %v", i.Devices)
	}
	holds(incustest.DefaultPool)

	refused := in("fast", values{"rollout": values{"allow_downtime": false}, "storage_pool": "fast", "image": "web/1.1.0"})
	says(t, r.plan(refused).diagnostics, "Change refused", "would stop web and move volume \"data\" (size 1GiB) from pool default to pool fast", "allow_downtime")
	warns(t, r.plan(in("slow", values{"image": "web/1.1.0"})).diagnostics, "Missing on the server", `storage pool "slow" does not exist`)

	config = in("fast", values{"image": "web/1.1.0"})
	c := r.plan(config)
	w.mustNot("plan", c.diagnostics)
	warns(t, c.diagnostics, "to copy 8 B at 100 MiB/s", "- copy volume \"data\" (size 1GiB) from pool default to pool fast")
	c.expect(t, "rollout_plan.strategy", "recreate")
	w.mustNot("move", r.carryOut(c))
	r.mustBeSettled(config)
	holds("fast")
	failed := r.apply(in(incustest.DefaultPool, values{"image": "web/2.0.0-bad"}))
	says(t, failed, "Rolled back", badVersion)
	w.deleteKeptVolume(failed)
	r.mustBeSettled(config)
	holds("fast")
	// Without the argument pool, an existing volume stays in its pool.
	config = keeper(allowed)
	r.mustApply(config)
	r.mustBeSettled(config)
	holds("fast")

	// A new App finds the kept volume. A plan that would create an empty volume in another pool is refused.
	w.mustNot("destroy", r.destroy())
	holds("fast")
	again := w.app()
	says(t, again.plan(in(incustest.DefaultPool)).diagnostics, "Change refused", `volume "data" of replica "0" has data in pool fast, but would be created empty in pool default`)
	again.mustApply(in("fast"))
	again.mustBeSettled(in("fast"))
	holds("fast")
}

func TestVolumeMoveDoesNotOverwriteAnotherVolume(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		config map[string]string
		text   string
	}{
		"unmanaged": {map[string]string{"user.mine": "yes"}, "doesn't belong to App"},
		"our own":   {map[string]string{"user.homelab-ops.app": "web", "user.homelab-ops.replica": "0", "user.homelab-ops.volume": "data"}, "may contain data"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, incustest.WithPool("fast", "btrfs"))
			r := w.app()
			r.mustApply(keeper(allowed))
			w.must(w.incus.Client(t).CreateStoragePoolVolume(t.Context(), "fast", incus.StorageVolume{Name: "web-0-data", Config: one.config}))
			w.must(w.incus.SetVolumeContent("fast", "web-0-data", "older"))
			w.incus.ResetRequests()
			config := keeper(allowed, values{"volumes": values{"data": values{"path": "/data", "size": "1GiB", "pool": "fast"}}})
			says(t, r.plan(config).diagnostics, "Name in use", "web-0-data", one.text)
			if content, _ := w.incus.VolumeContent("fast", "web-0-data"); content != "older" || w.incus.Count(incustest.Mutating) > 0 {
				t.Errorf("the volume contains %q after %d requests that change objects", content, w.incus.Count(incustest.Mutating))
			}
		})
	}
}

// An App with a volume changes from replicas = 1 to "per-node". The plan or the apply must warn if the new replica
// on the same node does not get the data.
func TestPlanWarnsAboutDataThatIsNotMoved(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	vol := values{"volumes": values{"data": values{"path": "/srv", "local": true, "local_reason": "backed up"}}}
	r := w.app()
	r.mustApply(counted(1, vol))
	i, _ := w.incus.Instance("web")
	w.must(w.incus.SetVolumeContentOn(i.Location, "default", "web-0-data", "rows"))
	to := perNode([]any{i.Location}, vol)
	c := r.plan(to)
	said := texts(c.diagnostics)
	if !hasError(c.diagnostics) {
		said += texts(r.carryOut(c))
	}
	content, _ := w.incus.VolumeContentOn(i.Location, "default", "web-"+i.Location+"-data")
	if content != "rows" && !strings.Contains(said, "web-0-data") {
		t.Errorf("the new replica has the data %q, and no warning names web-0-data: %q (plan: %s)", content, said, at(c.planned, "rollout_plan"))
	}
}

// The volumes of removed replicas are kept. The plan or the apply must name them.
func TestScaleInNamesTheKeptVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	vol := values{"volumes": values{"data": values{"path": "/srv"}}}
	r := w.app()
	r.mustApply(counted(2, vol))
	c := r.plan(counted(1, vol))
	said := texts(c.diagnostics) + texts(r.carryOut(c))
	if len(w.incus.Volumes()) == 2 && !strings.Contains(said, "web-1-data") {
		t.Errorf("web-1-data is kept, but no warning names it: %q", said)
	}
}
