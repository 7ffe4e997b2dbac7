package provider_test

import (
	"maps"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// unmanaged returns the request that creates an instance named nas.
func unmanaged(put incus.InstancePut) incus.InstancesPost {
	if put.Profiles == nil {
		put.Profiles = []string{"default"}
	}
	return incus.InstancesPost{Name: "nas", Type: "container", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}, InstancePut: put}
}

func TestImportOfAnUnmanagedInstanceGivesAnEmptyPlan(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		put    incus.InstancePut
		config Values
	}{
		"as launched": {incus.InstancePut{}, Nas()},
		"with all settings": {
			incus.InstancePut{
				Description: "files",
				Config:      map[string]string{"environment.TZ": "UTC", "limits.memory": "1GiB", "security.nesting": "true", "user.mine": "yes"},
				Devices: map[string]map[string]string{
					"eth0": {"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0", "ipv4.address": "10.99.0.20", "hwaddr": "10:66:6a:00:00:14"},
					"root": {"type": "disk", "path": "/", "pool": incustest.DefaultPool},
					"http": {"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"},
				},
			},
			Nas(Values{
				"description": "files", "environment": Values{"TZ": "UTC"}, "limits": Values{"memory": "1GiB"}, "config": Values{"security.nesting": "true"},
				"network": incustest.DefaultNetwork, "static_ip": "10.99.0.20", "mac": "10:66:6a:00:00:14", "storage_pool": incustest.DefaultPool,
				"devices": Values{"http": Values{"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}},
			}),
		},
		"with an eth0 that the arguments can't express": {
			incus.InstancePut{Devices: map[string]map[string]string{"eth0": {"type": "nic", "network": incustest.DefaultNetwork}}},
			Nas(Values{"devices": Values{"eth0": Values{"type": "nic", "network": incustest.DefaultNetwork}}}),
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			w.CreateUnmanaged(unmanaged(one.put))
			before, _ := w.Incus.Instance("nas")
			r := w.Machine()
			w.MustNot("import", r.ImportBy("nas", nil))
			for range 2 {
				c := r.Plan(one.config)
				w.MustNot("plan", c.Diagnostics)
				if !c.Empty(r) {
					differences, _ := r.State.Diff(c.Planned)
					t.Fatalf("the plan is not empty: %v", differences)
				}
				w.MustNot("refresh", r.Refresh())
			}
			// The next change adds the provider's user.homelab-ops.* keys, without a restart.
			change := maps.Clone(one.config)
			change["description"] = "moved"
			c := r.Plan(change)
			w.MustNot("plan", c.Diagnostics)
			c.Expect(t, "rollout_plan.strategy", "in-place")
			c.Expect(t, "generation", "0")
			w.MustNot("apply", r.CarryOut(c))
			r.MustBeSettled(change)
			after, _ := w.Incus.Instance("nas")
			if after.Config["user.homelab-ops.app"] != "nas" || after.Description != "moved" || after.Config["volatile.uuid"] != before.Config["volatile.uuid"] {
				t.Errorf("after the apply the instance is %+v", after)
			}
			for key, value := range before.Config {
				if after.Config[key] != value {
					t.Errorf("the apply changed %s from %q to %q", key, value, after.Config[key])
				}
			}
			// The instance can now be imported and destroyed like an instance that the provider created.
			again := w.Machine()
			w.MustNot("import", again.ImportBy("nas", nil))
			again.MustBeSettled(change)
			w.MustNot("destroy", r.Destroy())
			w.Has()
		})
	}
}

func TestImportedInstanceIsNotReplacedForAMismatch(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{Config: map[string]string{"environment.TZ": "UTC"}}))
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	Says(t, r.Plan(Nas(Values{"environment": Values{"TZ": "CET"}, "rollout": Values{"allow_downtime": true}})).Diagnostics, "Change refused", "was imported", `environment.TZ (instance: "UTC", configuration: "CET")`, "delete its root disk")
	Says(t, r.Plan(Nas(Values{"environment": Values{"TZ": "UTC"}, "image": "web/1.1.0"})).Diagnostics, "Change refused", "image (instance: web/1.0.0, configuration: web/1.1.0)")
	w.Has("nas")
	// If the instance is changed to match the configuration and imported again, the plan is empty.
	w.Edit("nas", func(i *incus.Instance) { i.Config["environment.TZ"] = "CET" })
	w.MustNot("import", r.ImportBy("nas", nil))
	if c := r.Plan(Nas(Values{"environment": Values{"TZ": "CET"}})); HasError(c.Diagnostics) || !c.Empty(r) {
		t.Errorf("the plan is not empty: %s", Texts(c.Diagnostics))
	}
}

func TestImportedInstanceWithAnotherNameOfItsImage(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
	var fingerprint string
	for _, image := range w.Images() {
		if image.Aliases[0].Name == "web/1.0.0" {
			fingerprint = image.Fingerprint
		}
	}
	for _, reference := range []string{fingerprint, fingerprint[:12]} {
		r := w.Machine()
		w.MustNot("import", r.ImportBy("nas", nil))
		config := Nas(Values{"image": reference})
		c := r.Plan(config)
		w.MustNot("plan", c.Diagnostics)
		if !c.Empty(r) {
			differences, _ := r.State.Diff(c.Planned)
			t.Errorf("the plan for %s is not empty: %v", reference, differences)
		}
	}
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	config := Nas(Values{"image": fingerprint, "description": "files"})
	r.MustApply(config)
	r.Expect("image", fingerprint)
	r.MustBeSettled(config)
}

func TestUnsupportedInstanceCannotBeImported(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		put   incus.InstancePut
		parts []string
	}{
		"ephemeral":        {incus.InstancePut{Ephemeral: true}, []string{"ephemeral"}},
		"limit":            {incus.InstancePut{Config: map[string]string{"limits.kernel.nofile": "10"}}, []string{"limits.kernel.nofile"}},
		"several, at once": {incus.InstancePut{Ephemeral: true, Config: map[string]string{"limits.kernel.nofile": "10"}}, []string{"ephemeral", "limits.kernel.nofile"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			w.CreateUnmanaged(unmanaged(one.put))
			Says(t, w.Machine().ImportBy("nas", nil), "Instance can't be imported", append(one.parts, "Nothing was changed")...)
		})
	}
	w := NewWorld(t)
	Says(t, w.Machine().ImportBy("nas", nil), "No such instance")
	w.App().MustApply(Keeper(Values{"name": "nas"}))
	Says(t, w.Machine().ImportBy("nas", nil), "Not an instance", "homelabops_app")
}

func TestImportOfAnInstanceAsAnApp(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.Machine().MustApply(Nas())
	Says(t, w.App().ImportBy("nas", nil), "Not an App", "homelabops_instance")
}

func TestUnmanagedInstanceIsNotOverwritten(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
	Says(t, w.Machine().Plan(Nas()).Diagnostics, "Name in use", "import it")
	w.Has("nas")
}

func TestImportedInstanceIsDestroyedWithItsResource(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	w.MustNot("destroy", r.Destroy())
	w.Has()
}

func TestImportedInstanceIsNotReplacedForItsType(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	Says(t, r.Plan(Nas(Values{"type": "virtual-machine"})).Diagnostics, "Change refused",
		"another name or type would delete its root disk", "Nothing was changed")
	if c := r.Plan(Nas(Values{"type": "container"})); HasError(c.Diagnostics) || c.Replace {
		t.Errorf("with its current type: forces a new resource: %t, %s", c.Replace, Texts(c.Diagnostics))
	}
}

func TestImportedInstanceWithAVolumeIsExclusive(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.Must(w.Incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "db"}))
	device := map[string]string{"type": "disk", "pool": incustest.DefaultPool, "source": "db", "path": "/var/lib/db"}
	w.CreateUnmanaged(unmanaged(incus.InstancePut{Devices: map[string]map[string]string{"db": device}}))
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	config := Nas(Values{"devices": Values{"db": Values{"type": "disk", "pool": incustest.DefaultPool, "source": "db", "path": "/var/lib/db"}}, "description": "taken over"})
	r.MustApply(config)
	config["image"] = "web/1.1.0"
	Says(t, r.Plan(config).Diagnostics, "Change refused", "volume db (device db)", "allow_downtime")
	config["rollout"] = Values{"allow_downtime": true, "discard": []any{"/"}}
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "recreate")
}
