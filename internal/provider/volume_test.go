package provider_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestVolumeMakesAnAppExclusive(t *testing.T) { synctest.Test(t, volumeMakesAnAppExclusive) }

func volumeMakesAnAppExclusive(t *testing.T) {
	w := NewWorld(t)
	r := w.App()
	c := r.Plan(Keeper())
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "class", "exclusive")
	w.MustNot("create", r.CarryOut(c))
	r.MustBeSettled(Keeper())
	if v := w.Volume("web-0-data"); v == nil || v.Config["size"] != "1GiB" {
		t.Fatalf("the volume is %+v", v)
	}

	// A new version causes downtime, which must be allowed.
	to := Keeper(Values{"image": "web/1.1.0"})
	Says(t, r.Plan(to).Diagnostics, "Change refused", "would stop web,", "volume data (at /data)", "rollout.allow_downtime = true", "Nothing was changed")
	to = Keeper(Allowed, Values{"image": "web/1.1.0"})
	c = r.Plan(to)
	w.MustNot("plan", c.Diagnostics)
	Warns(t, c.Diagnostics, `App "web" will be down for about `, "can take up to 30m", "only one instance can use volume data (at /data)")
	c.Expect(t, "rollout_plan.strategy", "recreate")
	c.Expect(t, "instances.0.instance", "web")
	c.Expect(t, "instances.0.generation", "1")
	c.Expect(t, "rollout_plan.downtime", "up to 5m, or 30m while it writes data")
	r.CarriesOutQuietly(c, "instance web was down for")
	r.MustBeSettled(to)

	// The volume is kept. A new App with the same name uses it again.
	diagnostics := r.Destroy()
	w.MustNot("destroy", diagnostics)
	Warns(t, diagnostics, "Volumes kept", `App "web"`, "web-0-data", "was kept")
	if w.Volume("web-0-data") == nil || len(w.Incus.Names()) > 0 {
		t.Errorf("after the destroy the volume is missing or instances exist: %v", w.Incus.Names())
	}
	again := w.App()
	again.MustApply(to)
	again.MustBeSettled(to)
}

func TestVolumeGrowsInPlaceAndCannotShrink(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Keeper())
	grown := Keeper(Values{"volumes": Values{"data": Values{"path": "/data", "size": "2GiB", "retain": false}}})
	c := r.Plan(grown)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "in-place")
	c.Expect(t, "instances", At(r.State, "instances"))
	w.MustNot("grow", r.CarryOut(c))
	r.MustBeSettled(grown)
	if v := w.Volume("web-0-data"); v == nil || v.Config["size"] != "2GiB" {
		t.Errorf("the volume is %+v", v)
	}
	Says(t, r.Plan(Keeper()).Diagnostics, "Change refused", `volume "data" would shrink from 2GiB to 1GiB`, "Nothing was changed")
	w.MustNot("destroy", r.Destroy())
	if w.Volume("web-0-data") != nil {
		t.Error("the volume with retain = false still exists")
	}
}

func TestExclusiveDeviceMakesAnAppExclusive(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		device Values
		held   string
	}{
		"static address": {Values{"type": "nic", "network": incustest.DefaultNetwork, "ipv4.address": "10.99.0.50"}, "static address 10.99.0.50"},
		"fixed MAC":      {Values{"type": "nic", "network": incustest.DefaultNetwork, "hwaddr": "10:66:6a:00:00:01"}, "fixed MAC 10:66:6a:00:00:01"},
		"host port":      {Values{"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}, "host port tcp:0.0.0.0:80"},
		"GPU":            {Values{"type": "gpu"}, "gpu device"},
		"host folder":    {Values{"type": "disk", "source": "/srv/db", "path": "/db"}, "folder /srv/db of the host"},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			device := "eth0"
			if one.device["type"] != "nic" {
				device = "held"
			}
			config := Keeper(Values{"volumes": nil, "devices": Values{device: one.device}})
			c := r.Plan(config)
			w.MustNot("plan", c.Diagnostics)
			c.Expect(t, "class", "exclusive")
			w.MustNot("create", r.CarryOut(c))
			r.MustBeSettled(config)
			config["image"] = "web/1.1.0"
			Says(t, r.Plan(config).Diagnostics, "Change refused", one.held, "allow_downtime")
		})
	}
}

func TestBadVolumesAndDevices(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for name, one := range map[string]struct {
		change  Values
		summary string
		parts   []string
	}{
		"several writers":    {Values{"replicas": 2, "volumes": Values{"data": Values{"path": "/data", "shared": true}}}, "Several writers", []string{`"data" of App "web"`, "(0, 1)", "share_safe"}},
		"share_safe alone":   {Values{"volumes": Values{"data": Values{"path": "/data", "share_safe": "files are never changed"}}}, "Unexpected reason", []string{"shared = true"}},
		"existing and size":  {Values{"volumes": Values{"data": Values{"path": "/data", "existing": "photos", "size": "1GiB"}}}, "Existing volume", []string{"size can't be set for volume data"}},
		"existing, shared":   {Values{"replicas": 2, "volumes": Values{"data": Values{"path": "/data", "existing": "photos"}}}, "Several writers", []string{`volume "photos"`, "(0, 1)"}},
		"invalid mode":       {Values{"volumes": Values{"data": Values{"path": "/data", "mode": "rwx"}}}, "Invalid file mode", []string{"rwx"}},
		"local alone":        {Values{"volumes": Values{"data": Values{"path": "/data", "local": true}}}, "Missing reason", []string{"local_reason"}},
		"reason alone":       {Values{"volumes": Values{"data": Values{"path": "/data", "local_reason": "a cache"}}}, "Unexpected reason", []string{"local = true"}},
		"relative path":      {Values{"volumes": Values{"data": Values{"path": "data"}}}, "Invalid volume path", []string{"absolute"}},
		"path twice":         {Values{"volumes": Values{"a": Values{"path": "/data"}, "b": Values{"path": "/data"}}}, "Duplicate path", []string{"/data"}},
		"name of a device":   {Values{"volumes": Values{"root": Values{"path": "/data"}}}, "Invalid volume name", nil},
		"name":               {Values{"volumes": Values{"My_Data": Values{"path": "/data"}}}, "Invalid volume name", nil},
		"size":               {Values{"volumes": Values{"data": Values{"path": "/data", "size": "big"}}}, "Invalid size", []string{"10GiB"}},
		"device and volume":  {Values{"devices": Values{"data": Values{"type": "gpu"}}}, "Duplicate device", []string{"volume"}},
		"device and network": {Values{"network": "lan", "devices": Values{"eth0": Values{"type": "nic"}}}, "Duplicate device", []string{"network"}},
		"device and pool":    {Values{"storage_pool": "fast", "devices": Values{"root": Values{"type": "disk"}}}, "Duplicate device", []string{"storage_pool"}},
		"device of no type":  {Values{"devices": Values{"x": Values{"path": "/x"}}}, "Missing device type", nil},
		"one address for two": {Values{"replicas": 2, "volumes": nil, "devices": Values{"eth0": Values{"type": "nic", "network": "lan", "ipv4.address": "10.0.0.7"}}},
			"Exclusive device", []string{"static address 10.0.0.7"}},
		"one disk for two": {Values{"replicas": 2, "volumes": nil, "devices": Values{"db": Values{"type": "disk", "source": "/srv/db", "path": "/db"}}},
			"Several writers", []string{"folder /srv/db of the host", "2 replicas at once (0, 1)", "readonly", `"per-node"`, "share_safe"}},
	} {
		t.Run(name, func(t *testing.T) { Says(t, w.App().Validate(Keeper(one.change)), one.summary, one.parts...) })
	}
	w.MustNot("a shared volume with share_safe", w.App().Validate(Keeper(Values{"replicas": 2, "volumes": Values{"data": Values{"path": "/data", "shared": true, "share_safe": "each replica writes its own folder"}}})))
	w.MustNot("a read-only disk", w.App().Validate(Keeper(Values{"replicas": 2, "volumes": nil, "devices": Values{"db": Values{"type": "disk", "source": "/srv/db", "path": "/db", "readonly": "true"}}})))
}

// TestDevicesOfStatefulApp plans the devices from the guide. They don't require allow_downtime, because updates of this App type cause
// downtime anyway.
func TestDevicesOfStatefulApp(t *testing.T) {
	t.Parallel()
	r := NewWorld(t, incustest.WithNetwork("enp3s0", "physical", "")).App()
	c := r.Plan(Values{
		"name": "jellyfin", "type": "generic-stateful", "image": "web/1.0.0", "replicas": 1,
		"volumes": Values{"config": Values{"path": "/config"}}, "health": Values{"http": Values{"port": 8096, "path": "/health"}},
		"devices": Values{
			"gpu":    Values{"type": "gpu", "gid": "44"},
			"media":  Values{"type": "disk", "source": "/srv/media", "path": "/media", "readonly": "true"},
			"remote": Values{"type": "usb", "vendorid": "0471", "productid": "0815"},
			"eth0":   Values{"type": "nic", "nictype": "macvlan", "parent": "enp3s0", "name": "eth0"},
		},
	})
	if len(c.Diagnostics) > 0 {
		t.Errorf("the plan says: %s", Texts(c.Diagnostics))
	}
	c.Expect(t, "class", "exclusive")
}

func TestUnmanagedVolumeIsNotTouched(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	client := w.Incus.Client(t)
	w.Must(client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "web-0-data", Config: map[string]string{"user.mine": "yes"}}))
	Says(t, w.App().Apply(Keeper()), "Name in use", "web-0-data", "doesn't belong to App")
	if v := w.Volume("web-0-data"); v == nil || v.Config["user.mine"] != "yes" || len(w.Incus.Names()) > 0 {
		t.Errorf("the volume is %+v; the instances are %v", v, w.Incus.Names())
	}
}

func TestUnknownVolumesPlanAsUnknown(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for _, argument := range []string{"volumes", "devices"} {
		r := w.App()
		c := r.Plan(Keeper(Values{"volumes": nil}, Values{argument: Later{}}))
		w.MustNot("plan", c.Diagnostics)
		c.Expect(t, "class", "?")
		c.Expect(t, "instances", "?")
	}
	c := w.App().Plan(Keeper(Values{"volumes": Values{"data": Values{"path": Later{}}}}))
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "instances", "?")
}

func TestLocalVolumeMovesWithAChangedPlacement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, localVolumeMovesWithAChangedPlacement)
}

func localVolumeMovesWithAChangedPlacement(t *testing.T) {
	w := NewWorld(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("a", "m1"), incustest.WithGroup("b", "m2"), incustest.WithGroup("manager", "m1"))
	local := Values{"volumes": Values{"data": Values{"path": "/data", "local": true, "local_reason": "it is a cache"}}}
	config := Keeper(Allowed, local, Values{"cluster_group": "a"})
	r := w.App()
	r.MustApply(config)
	r.Expect("instances.0.node", "m1")
	w.Must(w.Incus.SetVolumeContentOn("m1", incustest.DefaultPool, "web-0-data", "precious"))
	holds := func(node string) {
		t.Helper()
		r.Expect("instances.0.node", node)
		content, _ := w.Incus.VolumeContentOn(node, incustest.DefaultPool, "web-0-data")
		if all := w.Incus.Volumes(); len(all) != 1 || content != "precious" {
			t.Errorf("the volume on %s contains %q; the volumes are %+v", node, content, all)
		}
	}
	// If only cluster_group changes, the instance and its data are not moved. The plan warns about this.
	config = Keeper(Allowed, local, Values{"cluster_group": "b"})
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	Warns(t, c.Diagnostics, "Replicas are not moved", "web on m1")
	w.MustNot("apply", r.CarryOut(c))
	holds("m1")
	// The next replacement moves the instance and its data.
	config = Keeper(Allowed, local, Values{"cluster_group": "b", "image": "web/1.1.0"})
	c = r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	Warns(t, c.Diagnostics, "Data moves", "from pool default on node m1 to pool default on a node of cluster group b")
	w.MustNot("apply", r.CarryOut(c))
	holds("m2")
	r.MustBeSettled(config)
	// A replacement with deployment_mode = "standalone" moves the data to the manager node.
	config = Keeper(Allowed, local, Values{"deployment_mode": "standalone", "image": "web/1.0.0"})
	c = r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	Warns(t, c.Diagnostics, "Data moves", "from pool default on node m2 to pool default on node m1")
	w.MustNot("apply", r.CarryOut(c))
	holds("m1")
	r.MustBeSettled(config)
}

func TestVolumeGetsItsOwner(t *testing.T) {
	t.Parallel()
	for _, one := range []struct{ set, want Values }{
		{Values{}, Values{}},
		{Values{"uid": 472}, Values{"initial.uid": "472", "initial.gid": "472"}},
		{Values{"uid": 472, "gid": 0, "mode": "0750"}, Values{"initial.uid": "472", "initial.gid": "0", "initial.mode": "0750"}},
	} {
		w := NewWorld(t)
		w.App().MustApply(Keeper(Values{"volumes": Values{"data": With(one.set, "path", "/data")}}))
		v := w.Volume("web-0-data")
		for _, key := range []string{"initial.uid", "initial.gid", "initial.mode"} {
			if want, _ := one.want[key].(string); v.Config[key] != want {
				t.Errorf("%v: %s is %q, want %q", one.set, key, v.Config[key], want)
			}
		}
	}
}

func TestVolumeMovesToAnotherPool(t *testing.T) { synctest.Test(t, volumeMovesToAnotherPool) }

func volumeMovesToAnotherPool(t *testing.T) {
	w := NewWorld(t, incustest.WithPool("fast", "btrfs"))
	r := w.App()
	config := Keeper(Allowed)
	r.MustApply(config)
	w.Must(w.Incus.SetVolumeContent(incustest.DefaultPool, "web-0-data", "precious"))
	in := func(pool string, more ...Values) Values {
		return Keeper(append([]Values{Allowed, {"volumes": Values{"data": Values{"path": "/data", "size": "1GiB", "pool": pool}}}}, more...)...)
	}
	holds := func(pool string) {
		t.Helper()
		content, _ := w.Incus.VolumeContent(pool, "web-0-data")
		if all := w.Incus.Volumes(); len(all) != 1 || content != "precious" {
			t.Errorf("the volume in pool %s contains %q; the volumes are %+v", pool, content, all)
		}
	}

	// A change of storage_pool does not affect existing volumes.
	config = Keeper(Allowed, Values{"storage_pool": "fast", "image": "web/1.1.0"})
	r.MustApply(config)
	r.MustBeSettled(config)
	i, _ := w.Incus.Instance("web")
	if got := i.Devices["data"]["pool"]; got != incustest.DefaultPool || i.Devices["root"]["pool"] != "fast" {
		t.Errorf("the devices are %v", i.Devices)
	}
	holds(incustest.DefaultPool)

	refused := in("fast", Values{"rollout": Values{"allow_downtime": false}, "storage_pool": "fast", "image": "web/1.1.0"})
	Says(t, r.Plan(refused).Diagnostics, "Change refused", "would stop web and move volume \"data\" (size 1GiB) from pool default to pool fast", "allow_downtime")
	Warns(t, r.Plan(in("slow", Values{"image": "web/1.1.0"})).Diagnostics, "Missing on the server", `storage pool "slow" does not exist`)

	config = in("fast", Values{"image": "web/1.1.0"})
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	Warns(t, c.Diagnostics, "to copy 8 B at 100 MiB/s")
	c.Expect(t, "rollout_plan.strategy", "recreate")
	w.MustNot("move", r.CarryOut(c))
	r.MustBeSettled(config)
	holds("fast")
	failed := r.Apply(in(incustest.DefaultPool, Values{"image": "web/2.0.0-bad"}))
	Says(t, failed, "Rolled back", BadVersion)
	w.DeleteKeptVolume(failed)
	r.MustBeSettled(config)
	holds("fast")
	// Without the argument pool, an existing volume stays in its pool.
	config = Keeper(Allowed)
	r.MustApply(config)
	r.MustBeSettled(config)
	holds("fast")

	// A new App finds the kept volume. A plan that would create an empty volume in another pool is refused.
	w.MustNot("destroy", r.Destroy())
	holds("fast")
	again := w.App()
	Says(t, again.Plan(in(incustest.DefaultPool)).Diagnostics, "Change refused", `volume "data" of replica "0" has data in pool fast, but would be created empty in pool default`)
	again.MustApply(in("fast"))
	again.MustBeSettled(in("fast"))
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
			w := NewWorld(t, incustest.WithPool("fast", "btrfs"))
			r := w.App()
			r.MustApply(Keeper(Allowed))
			w.Must(w.Incus.Client(t).CreateStoragePoolVolume(t.Context(), "fast", incus.StorageVolume{Name: "web-0-data", Config: one.config}))
			w.Must(w.Incus.SetVolumeContent("fast", "web-0-data", "older"))
			w.Incus.ResetRequests()
			config := Keeper(Allowed, Values{"volumes": Values{"data": Values{"path": "/data", "size": "1GiB", "pool": "fast"}}})
			Says(t, r.Plan(config).Diagnostics, "Name in use", "web-0-data", one.text)
			if content, _ := w.Incus.VolumeContent("fast", "web-0-data"); content != "older" || w.Incus.Count(incustest.Mutating) > 0 {
				t.Errorf("the volume contains %q after %d requests that change objects", content, w.Incus.Count(incustest.Mutating))
			}
		})
	}
}

// An App with a volume changes from replicas = 1 to "per-node". The plan or the apply must warn if the new replica
// on the same node does not get the data.
func TestPlanWarnsAboutDataThatIsNotMoved(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	vol := Values{"volumes": Values{"data": Values{"path": "/srv", "local": true, "local_reason": "backed up"}}}
	r := w.App()
	r.MustApply(Counted(1, vol))
	i, _ := w.Incus.Instance("web")
	w.Must(w.Incus.SetVolumeContentOn(i.Location, "default", "web-0-data", "rows"))
	to := perNode([]any{i.Location}, vol)
	c := r.Plan(to)
	said := Texts(c.Diagnostics)
	if !HasError(c.Diagnostics) {
		said += Texts(r.CarryOut(c))
	}
	content, _ := w.Incus.VolumeContentOn(i.Location, "default", "web-"+i.Location+"-data")
	if content != "rows" && !strings.Contains(said, "web-0-data") {
		t.Errorf("the new replica has the data %q, and no warning names web-0-data: %q (plan: %s)", content, said, At(c.Planned, "rollout_plan"))
	}
}

// The volumes of removed replicas are kept. The plan or the apply must name them.
func TestScaleInNamesTheKeptVolumes(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	vol := Values{"volumes": Values{"data": Values{"path": "/srv"}}}
	r := w.App()
	r.MustApply(Counted(2, vol))
	c := r.Plan(Counted(1, vol))
	said := Texts(c.Diagnostics) + Texts(r.CarryOut(c))
	if len(w.Incus.Volumes()) == 2 && !strings.Contains(said, "web-1-data") {
		t.Errorf("web-1-data is kept, but no warning names it: %q", said)
	}
}
