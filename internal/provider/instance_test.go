package provider_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestInstanceKeepsItsNameThroughAnUpdate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, instanceKeepsItsNameThroughAnUpdate)
}

func instanceKeepsItsNameThroughAnUpdate(t *testing.T) {
	w := NewWorld(t)
	r := w.Machine()
	c := r.Plan(Nas(Probed))
	w.MustNot("plan", c.Diagnostics)
	for path, want := range map[string]string{
		"id": "default/nas", "class": "stateless", "version": "1.0.0", "generation": "0", "status": "running", "location": "?", "ipv4": "?", "image_fingerprint": "?",
		"rollout_plan.change": "create",
	} {
		c.Expect(t, path, want)
	}
	w.MustNot("create", r.CarryOut(c))
	r.MustBeSettled(Nas(Probed))
	r.Expect("status", "running")

	to := Disposable(Nas(Probed, Values{"image": "web/1.1.0"}))
	c = r.Plan(to)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "blue-green")
	c.Expect(t, "generation", "1")
	c.Expect(t, "rollout_plan.downtime", "a few seconds")
	Warns(t, c.Diagnostics, `Instance "nas" will be down for about `, "2s to stop; 1s to start")
	r.CarriesOutQuietly(c, "instance nas was down for")
	r.MustBeSettled(to)
	w.Has("nas")

	Says(t, r.Apply(With(to, "image", "web/2.0.0-bad")), "Rolled back", BadVersion, `Instance "nas"`)
	r.Expect("image", "web/1.1.0")
	r.MustBeSettled(to)
	w.MustNot("destroy", r.Destroy())
	w.Has()
}

func TestInstanceWithAnAddressIsRecreated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, instanceWithAnAddressIsRecreated)
}

func instanceWithAnAddressIsRecreated(t *testing.T) {
	w := NewWorld(t)
	r := w.Machine()
	config := Nas(Probed, Values{"network": incustest.DefaultNetwork, "static_ip": "10.99.0.20", "mac": "10:66:6A:00:00:14", "volumes": Values{"data": Values{"path": "/data", "size": "1GiB"}}})
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "class", "exclusive")
	w.MustNot("create", r.CarryOut(c))
	r.MustBeSettled(config)
	eth0 := func() map[string]string { i, _ := w.Incus.Instance("nas"); return i.Devices["eth0"] }
	want := map[string]string{"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0", "ipv4.address": "10.99.0.20", "hwaddr": "10:66:6a:00:00:14"}
	if got := eth0(); !maps.Equal(got, want) {
		t.Errorf("eth0 is %v", got)
	}
	r.Expect("mac", "10:66:6A:00:00:14")
	r.Expect("ipv4", "10.99.0.20")

	config["image"] = "web/1.1.0"
	Says(t, r.Plan(config).Diagnostics, "Change refused", `Instance "nas"`, "fixed MAC", "static address 10.99.0.20", "volume data (at /data)", "allow_downtime", "terraform destroy -refresh=false")
	config["rollout"] = Values{"allow_downtime": true}
	Says(t, r.Plan(config).Diagnostics, "Change refused", "clients at the fixed address of nas could write", "doesn't run a container image")
	config["rollout"] = Values{"allow_downtime": true, "early_clients": true, "discard": []any{"/"}}
	c = r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	Warns(t, c.Diagnostics, `Instance "nas" will be down for about `, "can take up to 30m", "only one instance can use", "static address 10.99.0.20")
	c.Expect(t, "rollout_plan.strategy", "recreate")
	w.MustNot("update", r.CarryOut(c))
	r.MustBeSettled(config)
	r.Expect("ipv4", "10.99.0.20")
	if got := eth0(); !maps.Equal(got, want) || !slices.Equal(w.Incus.Names(), []string{"nas"}) {
		t.Errorf("eth0 is %v; the server has the instances %v", got, w.Incus.Names())
	}
	if w.Volume("nas-data") == nil {
		t.Error("volume nas-data does not exist")
	}
}

func TestInvalidInstances(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for name, one := range map[string]struct {
		change  Values
		summary string
		parts   []string
	}{
		"name":                  {Values{"name": "NAS"}, "Invalid name", nil},
		"address alone":         {Values{"static_ip": "10.99.0.20"}, "Missing network", []string{"eth0"}},
		"MAC alone":             {Values{"mac": "10:66:6a:00:00:14"}, "Missing network", nil},
		"address with prefix":   {Values{"network": "lan", "static_ip": "10.99.0.20/24"}, "Invalid address", []string{"prefix length"}},
		"address of a loopback": {Values{"network": "lan", "static_ip": "127.0.0.1"}, "Invalid address", nil},
		"MAC":                   {Values{"network": "lan", "mac": "10:66"}, "Invalid MAC address", []string{"10:66:6a:00:00:14"}},
		"multicast MAC":         {Values{"network": "lan", "mac": "11:66:6a:00:00:14"}, "Invalid MAC address", []string{"even"}},
		"device and network":    {Values{"network": "lan", "devices": Values{"eth0": Values{"type": "nic"}}}, "Duplicate device", []string{"network"}},
		"node and group":        {Values{"node": "m1", "cluster_group": "ssd"}, "Unexpected cluster_group", nil},
		"limit":                 {Values{"limits": Values{"memmory": "1GiB"}}, "Unknown limit", nil},
		"volume":                {Values{"volumes": Values{"data": Values{"path": "data"}}}, "Invalid volume path", nil},
		"reserved variable":     {Values{"environment": Values{"HOMELABOPS_APP": "x"}}, "Reserved environment variable", nil},
		"deadline":              {Values{"rollout": Values{"min_healthy_time": "1m", "healthy_deadline": "1m"}}, "Deadline too short", nil},
	} {
		t.Run(name, func(t *testing.T) { Says(t, w.Machine().Validate(Nas(one.change)), one.summary, one.parts...) })
	}
}

func TestUnknownArgumentsOfAnInstance(t *testing.T) {
	t.Parallel()
	for _, argument := range []string{"image", "network", "static_ip", "mac", "security", "volumes", "devices", "environment", "node", "health"} {
		w := NewWorld(t)
		r := w.Machine()
		r.MustApply(Nas())
		change := Values{argument: Later{}}
		if argument == "static_ip" || argument == "mac" {
			change["network"] = Later{}
		}
		c := r.Plan(Nas(change))
		w.MustNot("plan with unknown "+argument, c.Diagnostics)
		if c.Replace {
			t.Errorf("with unknown %s, the plan forces a new resource", argument)
		}
		c.Expect(t, "status", "?")
	}
}

func TestUserKeysSetOutsideTerraformAreKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, userKeysSetOutsideTerraformAreKept)
}

func userKeysSetOutsideTerraformAreKept(t *testing.T) {
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{Config: map[string]string{"user.mine": "yes", "user.owner": "ann", "security.nesting": "true"}}))
	note := func(key string) string { i, _ := w.Incus.Instance("nas"); return i.Config[key] }
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	config := func(notes Values) Values {
		all := Values{"security.nesting": "true"}
		maps.Copy(all, notes)
		return Nas(Probed, Values{"config": all})
	}
	if c := r.Plan(Nas(Values{"config": Values{"security.nesting": "true"}})); HasError(c.Diagnostics) || !c.Empty(r) {
		t.Errorf("a user.* key of another client changes the plan: %s", Texts(c.Diagnostics))
	}
	// A key that is also in the configuration is updated in place, even in the first update after an import.
	c := r.Plan(config(Values{"user.owner": "bob"}))
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "in-place")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(config(Values{"user.owner": "bob"}))
	if note("user.owner") != "bob" || note("user.mine") != "yes" {
		t.Errorf("user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
	// A replacement of the instance keeps keys that were set outside Terraform.
	to := config(Values{"user.owner": "bob"})
	to["image"], to["rollout"] = "web/1.1.0", Values{"discard": []any{"/"}}
	r.MustApply(to)
	r.Expect("generation", "1")
	if note("user.owner") != "bob" || note("user.mine") != "yes" {
		t.Errorf("after an update, user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
	// A key that is removed from the configuration is deleted, both by an update in place and by a replacement.
	delete(to["config"].(Values), "user.owner")
	r.MustApply(to)
	r.MustBeSettled(to)
	if note("user.owner") != "" || note("user.mine") != "yes" {
		t.Errorf("user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
	to["config"].(Values)["user.owner"] = "eve"
	r.MustApply(to)
	delete(to["config"].(Values), "user.owner")
	to["image"] = "web/1.0.0"
	r.MustApply(to)
	r.MustBeSettled(to)
	if note("user.owner") != "" || note("user.mine") != "yes" {
		t.Errorf("after another update, user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
}

func TestEmptyListOfProfiles(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	none := Values{"profiles": []any{}, "storage_pool": incustest.DefaultPool, "network": incustest.DefaultNetwork}
	r := w.Machine()
	r.MustApply(Nas(none))
	r.MustBeSettled(Nas(none))
	a := w.App()
	a.MustApply(Web(none, Values{"replicas": 1, "endpoint": nil}))
	a.MustBeSettled(Web(none, Values{"replicas": 1, "endpoint": nil}))
	for _, name := range w.Incus.Names() {
		if i, _ := w.Incus.Instance(name); len(i.Profiles) > 0 {
			t.Errorf("%s has the profiles %q", name, i.Profiles)
		}
	}
}

func TestProtectedInstanceIsNotTouched(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.Machine()
	config := Nas(Values{"config": Values{"security.protection.delete": "true"}})
	r.MustApply(config)
	w.Incus.ResetRequests()
	Says(t, r.Destroy(), "Change refused", "protected from deletion", "Nothing was changed")
	if n := w.Incus.Count(ChangesObjects); n > 0 {
		t.Errorf("%d requests changed objects", n)
	}
	r.MustBeSettled(config)
}

func TestInstanceDriftIsShownPlannedAndFixed(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		disturb  func(w *World)
		status   string
		strategy string
	}{
		"deleted": {func(w *World) { w.Incus.Remove("nas") }, "", "create"},
		"stopped": {func(w *World) {
			w.Edit("nas", func(i *incus.Instance) { i.Status = incus.StatusStopped })
		}, "stopped", "in-place"},
		"edited": {func(w *World) {
			w.Edit("nas", func(i *incus.Instance) { i.Config["environment.TZ"] = "CET"; i.Config["user.mine"] = "yes" })
		}, "drifted", "in-place"},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.Machine()
			config := Nas(Values{"environment": Values{"TZ": "UTC"}})
			r.MustApply(config)
			one.disturb(w)
			w.MustNot("refresh", r.Refresh())
			if one.status != "" {
				r.Expect("status", one.status)
			}
			c := r.Plan(config)
			c.Expect(t, "rollout_plan.strategy", one.strategy)
			w.MustNot("fix", r.CarryOut(c))
			r.MustBeSettled(config)
			if i, _ := w.Incus.Instance("nas"); i.Config["environment.TZ"] != "UTC" || (name == "edited" && i.Config["user.mine"] != "yes") {
				t.Errorf("after the apply the instance is %+v", i)
			}
		})
	}
}

func TestInstanceMovesToTheConfiguredNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, instanceMovesToItsNode)
}

func instanceMovesToItsNode(t *testing.T) {
	w := NewWorld(t, incustest.WithMembers("m1", "m2"))
	r := w.Machine()
	kept := Values{"volumes": Values{"data": Values{"path": "/data", "size": "1GiB"}}}
	on := func(node string, more ...Values) Values {
		return Disposable(Nas(append([]Values{Probed, kept, {"node": node}}, more...)...))
	}
	r.MustApply(on("m1"))
	r.Expect("location", "m1")
	r.MustBeSettled(on("m1"))
	w.Must(w.Incus.SetVolumeContentOn("m1", incustest.DefaultPool, "nas-data", "precious"))

	Says(t, r.Plan(on("m2")).Diagnostics, "Change refused", "would stop nas and move volume \"data\" (size 1GiB) from pool default on node m1 to pool default on node m2", "rollout.allow_downtime = true", "Nothing was changed")
	c := r.Plan(on("m2", Allowed))
	w.MustNot("plan", c.Diagnostics)
	Warns(t, c.Diagnostics, "to copy 8 B at 100 MiB/s")
	Warns(t, c.Diagnostics, "Data moves", "(8 B)", "from pool default on node m1 to pool default on node m2", "is deleted after the rollout")
	c.Expect(t, "location", "m2")
	c.Expect(t, "rollout_plan.strategy", "recreate")
	w.MustNot("move", r.CarryOut(c))
	r.MustBeSettled(on("m2", Allowed))
	content, _ := w.Incus.VolumeContentOn("m2", incustest.DefaultPool, "nas-data")
	if all := w.Incus.Volumes(); len(all) != 1 || content != "precious" {
		t.Errorf("the volume on m2 contains %q; the volumes are %+v", content, all)
	}

	// If the new version never becomes healthy, the instance stays on its node.
	bad := on("m1", Allowed, Values{"image": "web/2.0.0-bad"})
	failed := r.Apply(bad)
	Says(t, failed, "Rolled back", BadVersion, "All replicas run as before")
	r.Expect("location", "m2")
	r.MustBeSettled(on("m2", Allowed))
	w.DeleteKeptVolume(failed)
	if all := w.Incus.Volumes(); len(all) != 1 || all[0].Location != "m2" {
		t.Errorf("the volumes are %+v", all)
	}

	// If an instance was moved outside Terraform, it stays on its new node.
	w.Edit("nas", func(i *incus.Instance) { i.Location = "m1" })
	w.MustNot("refresh", r.Refresh())
	r.Expect("location", "m1")
	if c := r.Plan(on("m2", Allowed)); At(c.Planned, "location") != "m1" {
		t.Errorf("after a move outside Terraform the planned node is %s", At(c.Planned, "location"))
	}
}

func TestInstanceIsNoAppType(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	Says(t, w.App().Validate(Web(Values{"type": "instance"})), "Unknown App type", fmt.Sprintf("%q", "instance"))
}

func TestProtectedInstanceIsNotPartlyUpdated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, protectedInstanceIsNotPartlyUpdated)
}

func protectedInstanceIsNotPartlyUpdated(t *testing.T) {
	w := NewWorld(t)
	r := w.Machine()
	config := Nas(Probed, Values{"config": Values{"security.protection.delete": "true"}})
	r.MustApply(config)
	w.Incus.ResetRequests()
	to := Disposable(With(config, "image", "web/1.1.0"))
	Says(t, r.Apply(to), "Change refused", "protected from deletion", "security.protection.delete")
	if n := w.Incus.Count(ChangesObjects); n > 0 {
		t.Errorf("%d requests changed objects", n)
	}
	r.MustBeSettled(config)
}

func TestInstanceOnAClusterWithAVolume(t *testing.T) {
	t.Parallel()
	synctest.Test(t, instanceOnAClusterWithAVolume)
}

func instanceOnAClusterWithAVolume(t *testing.T) {
	w := NewWorld(t, incustest.WithMembers("m1", "m2"))
	volumes := func(more Values) Values {
		data := Values{"path": "/data"}
		maps.Copy(data, more)
		return Values{"volumes": Values{"data": data}}
	}
	Says(t, w.Machine().Plan(Nas(Probed, volumes(nil))).Diagnostics, "Change refused", `volume "data"`, "may move between nodes", "local = true")

	local := volumes(Values{"local": true, "local_reason": "it is a cache"})
	for name, config := range map[string]Values{"pinned": Nas(Probed, Allowed, volumes(nil), Values{"node": "m1"}), "local": Nas(Probed, Allowed, local, Values{"name": "cache"})} {
		r := w.Machine()
		w.MustNot(name, r.Apply(config))
		r.MustBeSettled(config)
		at := At(r.State, "location")
		config = Disposable(With(config, "image", "web/1.1.0"))
		w.MustNot(name+": update", r.Apply(config))
		r.Expect("location", at)
		r.MustBeSettled(config)
	}
}

func TestChangedTypeForcesANewResource(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.Machine()
	r.MustApply(Nas())
	if c := r.Plan(Disposable(Nas(Values{"type": "virtual-machine"}))); HasError(c.Diagnostics) || !c.Replace {
		t.Errorf("forces a new resource: %t, %s", c.Replace, Texts(c.Diagnostics))
	}
	if c := r.Plan(Nas(Values{"type": "container"})); HasError(c.Diagnostics) || c.Replace {
		t.Errorf("with the default set explicitly: forces a new resource: %t, %s", c.Replace, Texts(c.Diagnostics))
	}
}
