package provider_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// nas returns a homelabops_instance, with additional or changed arguments.
func nas(changes ...values) values {
	config := values{"name": "nas", "image": "web/1.0.0"}
	for _, change := range changes {
		maps.Copy(config, change)
	}
	return config
}

var probed = values{"health": values{"exec": values{"command": []any{"healthy"}}}}

func TestInstanceKeepsItsNameThroughAnUpdate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, instanceKeepsItsNameThroughAnUpdate)
}

func instanceKeepsItsNameThroughAnUpdate(t *testing.T) {
	w := newWorld(t)
	r := w.machine()
	c := r.plan(nas(probed))
	w.mustNot("plan", c.diagnostics)
	for path, want := range map[string]string{
		"id": "default/nas", "class": "stateless", "version": "1.0.0", "generation": "0", "status": "running", "location": "?", "ipv4": "?", "image_fingerprint": "?",
		"rollout_plan.change": "create",
	} {
		c.expect(t, path, want)
	}
	w.mustNot("create", r.carryOut(c))
	r.mustBeSettled(nas(probed))
	r.expect("status", "running")

	to := nas(probed, values{"image": "web/1.1.0"})
	c = r.plan(to)
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "rollout_plan.strategy", "blue-green")
	c.expect(t, "generation", "1")
	warns(t, c.diagnostics, "Root disk will be replaced", "kept: none.")
	c.expect(t, "rollout_plan.downtime", "a few seconds")
	warns(t, c.diagnostics, `Instance "nas" will be down for about `, "- stop the old instance nas\n- start the new instance nas\n"+
		"- wait until the new instance nas is healthy\n- promote the new instance nas (mark it as active)\n- delete the old instance nas")
	r.carriesOutQuietly(c, "instance nas was down for")
	r.mustBeSettled(to)
	w.has("nas")

	says(t, r.apply(nas(probed, values{"image": "web/2.0.0-bad"})), "Rolled back", badVersion, `Instance "nas"`)
	r.expect("image", "web/1.1.0")
	r.mustBeSettled(to)
	w.mustNot("destroy", r.destroy())
	w.has()
}

func TestInstanceWithAnAddressIsRecreated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, instanceWithAnAddressIsRecreated)
}

func instanceWithAnAddressIsRecreated(t *testing.T) {
	w := newWorld(t)
	r := w.machine()
	config := nas(probed, values{"network": incustest.DefaultNetwork, "static_ip": "10.99.0.20", "mac": "10:66:6A:00:00:14", "volumes": values{"data": values{"path": "/data", "size": "1GiB"}}})
	c := r.plan(config)
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "class", "exclusive")
	w.mustNot("create", r.carryOut(c))
	r.mustBeSettled(config)
	eth0 := func() map[string]string { i, _ := w.incus.Instance("nas"); return i.Devices["eth0"] }
	want := map[string]string{"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0", "ipv4.address": "10.99.0.20", "hwaddr": "10:66:6a:00:00:14"}
	if got := eth0(); !maps.Equal(got, want) {
		t.Errorf("eth0 is %v", got)
	}
	r.expect("mac", "10:66:6A:00:00:14")
	r.expect("ipv4", "10.99.0.20")

	config["image"] = "web/1.1.0"
	says(t, r.plan(config).diagnostics, "Change refused", `Instance "nas"`, "fixed MAC", "static address 10.99.0.20", "volume data (at /data)", "allow_downtime", "terraform destroy -refresh=false")
	config["rollout"] = values{"allow_downtime": true}
	c = r.plan(config)
	w.mustNot("plan", c.diagnostics)
	warns(t, c.diagnostics, `Instance "nas" will be down for about `, "It has 5m to become healthy", "only one instance can use", "static address 10.99.0.20")
	warns(t, c.diagnostics, "Root disk will be replaced", "kept: data.")
	c.expect(t, "rollout_plan.strategy", "recreate")
	w.mustNot("update", r.carryOut(c))
	r.mustBeSettled(config)
	r.expect("ipv4", "10.99.0.20")
	if got := eth0(); !maps.Equal(got, want) || !slices.Equal(w.incus.Names(), []string{"nas"}) {
		t.Errorf("eth0 is %v; the server has the instances %v", got, w.incus.Names())
	}
	if w.volume("nas-data") == nil {
		t.Error("volume nas-data does not exist")
	}
}

func TestInvalidInstances(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for name, one := range map[string]struct {
		change  values
		summary string
		parts   []string
	}{
		"name":                  {values{"name": "NAS"}, "Invalid name", nil},
		"address alone":         {values{"static_ip": "10.99.0.20"}, "Missing network", []string{"eth0"}},
		"MAC alone":             {values{"mac": "10:66:6a:00:00:14"}, "Missing network", nil},
		"address with prefix":   {values{"network": "lan", "static_ip": "10.99.0.20/24"}, "Invalid address", []string{"prefix length"}},
		"address of a loopback": {values{"network": "lan", "static_ip": "127.0.0.1"}, "Invalid address", nil},
		"MAC":                   {values{"network": "lan", "mac": "10:66"}, "Invalid MAC address", []string{"10:66:6a:00:00:14"}},
		"multicast MAC":         {values{"network": "lan", "mac": "11:66:6a:00:00:14"}, "Invalid MAC address", []string{"even"}},
		"device and network":    {values{"network": "lan", "devices": values{"eth0": values{"type": "nic"}}}, "Duplicate device", []string{"network"}},
		"node and group":        {values{"node": "m1", "cluster_group": "ssd"}, "Unexpected cluster_group", nil},
		"limit":                 {values{"limits": values{"memmory": "1GiB"}}, "Unknown limit", nil},
		"volume":                {values{"volumes": values{"data": values{"path": "data"}}}, "Invalid volume path", nil},
		"reserved variable":     {values{"environment": values{"HOMELABOPS_APP": "x"}}, "Reserved environment variable", nil},
		"deadline":              {values{"rollout": values{"min_healthy_time": "1m", "healthy_deadline": "1m"}}, "Deadline too short", nil},
	} {
		t.Run(name, func(t *testing.T) { says(t, w.machine().validate(nas(one.change)), one.summary, one.parts...) })
	}
}

func TestUnknownArgumentsOfAnInstance(t *testing.T) {
	t.Parallel()
	for _, argument := range []string{"image", "network", "static_ip", "mac", "security", "volumes", "devices", "environment", "node", "health"} {
		w := newWorld(t)
		r := w.machine()
		r.mustApply(nas())
		change := values{argument: later{}}
		if argument == "static_ip" || argument == "mac" {
			change["network"] = later{}
		}
		c := r.plan(nas(change))
		w.mustNot("plan with unknown "+argument, c.diagnostics)
		if c.replace {
			t.Errorf("with unknown %s, the plan forces a new resource", argument)
		}
		c.expect(t, "status", "?")
	}
}

func TestUserKeysSetOutsideTerraformAreKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, userKeysSetOutsideTerraformAreKept)
}

func userKeysSetOutsideTerraformAreKept(t *testing.T) {
	w := newWorld(t)
	w.createUnmanaged(unmanaged(incus.InstancePut{Config: map[string]string{"user.mine": "yes", "user.owner": "ann", "security.nesting": "true"}}))
	note := func(key string) string { i, _ := w.incus.Instance("nas"); return i.Config[key] }
	r := w.machine()
	w.mustNot("import", r.importBy("nas", nil))
	config := func(notes values) values {
		all := values{"security.nesting": "true"}
		maps.Copy(all, notes)
		return nas(probed, values{"config": all})
	}
	if c := r.plan(nas(values{"config": values{"security.nesting": "true"}})); hasError(c.diagnostics) || !c.empty(r) {
		t.Errorf("a user.* key of another client changes the plan: %s", texts(c.diagnostics))
	}
	// A key that is also in the configuration is updated in place, even in the first update after an import.
	c := r.plan(config(values{"user.owner": "bob"}))
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "rollout_plan.strategy", "in-place")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(config(values{"user.owner": "bob"}))
	if note("user.owner") != "bob" || note("user.mine") != "yes" {
		t.Errorf("user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
	// A replacement of the instance keeps keys that were set outside Terraform.
	to := config(values{"user.owner": "bob"})
	to["image"] = "web/1.1.0"
	r.mustApply(to)
	r.expect("generation", "1")
	if note("user.owner") != "bob" || note("user.mine") != "yes" {
		t.Errorf("after an update, user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
	// A key that is removed from the configuration is deleted, both by an update in place and by a replacement.
	delete(to["config"].(values), "user.owner")
	r.mustApply(to)
	r.mustBeSettled(to)
	if note("user.owner") != "" || note("user.mine") != "yes" {
		t.Errorf("user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
	to["config"].(values)["user.owner"] = "eve"
	r.mustApply(to)
	delete(to["config"].(values), "user.owner")
	to["image"] = "web/1.0.0"
	r.mustApply(to)
	r.mustBeSettled(to)
	if note("user.owner") != "" || note("user.mine") != "yes" {
		t.Errorf("after another update, user.owner is %q and user.mine is %q", note("user.owner"), note("user.mine"))
	}
}

func TestEmptyListOfProfiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	none := values{"profiles": []any{}, "storage_pool": incustest.DefaultPool, "network": incustest.DefaultNetwork}
	r := w.machine()
	r.mustApply(nas(none))
	r.mustBeSettled(nas(none))
	a := w.app()
	a.mustApply(web(none, values{"replicas": 1, "endpoint": nil}))
	a.mustBeSettled(web(none, values{"replicas": 1, "endpoint": nil}))
	for _, name := range w.incus.Names() {
		if i, _ := w.incus.Instance(name); len(i.Profiles) > 0 {
			t.Errorf("%s has the profiles %q", name, i.Profiles)
		}
	}
}

func TestProtectedInstanceIsNotTouched(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.machine()
	config := nas(values{"config": values{"security.protection.delete": "true"}})
	r.mustApply(config)
	w.incus.ResetRequests()
	says(t, r.destroy(), "Change refused", "protected from deletion", "Nothing was changed")
	if n := w.incus.Count(changesObjects); n > 0 {
		t.Errorf("%d requests changed objects", n)
	}
	r.mustBeSettled(config)
}

func TestInstanceDriftIsShownPlannedAndFixed(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		disturb  func(w *world)
		status   string
		strategy string
	}{
		"deleted": {func(w *world) { w.incus.Remove("nas") }, "", "create"},
		"stopped": {func(w *world) {
			w.edit("nas", func(i *incus.Instance) { i.Status = incus.StatusStopped })
		}, "stopped", "in-place"},
		"edited": {func(w *world) {
			w.edit("nas", func(i *incus.Instance) { i.Config["environment.TZ"] = "CET"; i.Config["user.mine"] = "yes" })
		}, "drifted", "in-place"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			r := w.machine()
			config := nas(values{"environment": values{"TZ": "UTC"}})
			r.mustApply(config)
			one.disturb(w)
			w.mustNot("refresh", r.refresh())
			if one.status != "" {
				r.expect("status", one.status)
			}
			c := r.plan(config)
			c.expect(t, "rollout_plan.strategy", one.strategy)
			w.mustNot("fix", r.carryOut(c))
			r.mustBeSettled(config)
			if i, _ := w.incus.Instance("nas"); i.Config["environment.TZ"] != "UTC" || name == "edited" && i.Config["user.mine"] != "yes" {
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
	w := newWorld(t, incustest.WithMembers("m1", "m2"))
	r := w.machine()
	kept := values{"volumes": values{"data": values{"path": "/data", "size": "1GiB"}}}
	on := func(node string, more ...values) values {
		return nas(append([]values{probed, kept, {"node": node}}, more...)...)
	}
	r.mustApply(on("m1"))
	r.expect("location", "m1")
	r.mustBeSettled(on("m1"))
	w.must(w.incus.SetVolumeContentOn("m1", incustest.DefaultPool, "nas-data", "precious"))

	says(t, r.plan(on("m2")).diagnostics, "Change refused", "would stop nas and move volume \"data\" (size 1GiB) from pool default on node m1 to pool default on node m2", "rollout.allow_downtime = true", "Nothing was changed")
	c := r.plan(on("m2", allowed))
	w.mustNot("plan", c.diagnostics)
	warns(t, c.diagnostics, "to copy 8 B at 100 MiB/s", "- copy volume \"data\" (size 1GiB) from pool default on node m1 to pool default on node m2\n")
	warns(t, c.diagnostics, "Data moves", "(8 B)", "from pool default on node m1 to pool default on node m2", "is deleted after the rollout")
	warns(t, c.diagnostics, "Root disk will be replaced", "kept: data.")
	c.expect(t, "location", "m2")
	c.expect(t, "rollout_plan.strategy", "recreate")
	w.mustNot("move", r.carryOut(c))
	r.mustBeSettled(on("m2", allowed))
	content, _ := w.incus.VolumeContentOn("m2", incustest.DefaultPool, "nas-data")
	if all := w.incus.Volumes(); len(all) != 1 || content != "precious" {
		t.Errorf("the volume on m2 contains %q; the volumes are %+v", content, all)
	}

	// If the new version never becomes healthy, the instance stays on its node.
	bad := on("m1", allowed, values{"image": "web/2.0.0-bad"})
	failed := r.apply(bad)
	says(t, failed, "Rolled back", badVersion, "All replicas run as before")
	r.expect("location", "m2")
	r.mustBeSettled(on("m2", allowed))
	w.deleteKeptVolume(failed)
	if all := w.incus.Volumes(); len(all) != 1 || all[0].Location != "m2" {
		t.Errorf("the volumes are %+v", all)
	}

	// If an instance was moved outside Terraform, it stays on its new node.
	w.edit("nas", func(i *incus.Instance) { i.Location = "m1" })
	w.mustNot("refresh", r.refresh())
	r.expect("location", "m1")
	if c := r.plan(on("m2", allowed)); at(c.planned, "location") != "m1" {
		t.Errorf("after a move outside Terraform the planned node is %s", at(c.planned, "location"))
	}
}

func TestInstanceIsNoAppType(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	says(t, w.app().validate(web(values{"type": "instance"})), "Unknown App type", fmt.Sprintf("%q", "instance"))
}

func TestProtectedInstanceIsNotPartlyUpdated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, protectedInstanceIsNotPartlyUpdated)
}

func protectedInstanceIsNotPartlyUpdated(t *testing.T) {
	w := newWorld(t)
	r := w.machine()
	config := nas(probed, values{"config": values{"security.protection.delete": "true"}})
	r.mustApply(config)
	w.incus.ResetRequests()
	to := nas(probed, values{"config": values{"security.protection.delete": "true"}, "image": "web/1.1.0"})
	says(t, r.apply(to), "Change refused", "protected from deletion", "security.protection.delete")
	if n := w.incus.Count(changesObjects); n > 0 {
		t.Errorf("%d requests changed objects", n)
	}
	r.mustBeSettled(config)
}

func TestInstanceOnAClusterWithAVolume(t *testing.T) {
	t.Parallel()
	synctest.Test(t, instanceOnAClusterWithAVolume)
}

func instanceOnAClusterWithAVolume(t *testing.T) {
	w := newWorld(t, incustest.WithMembers("m1", "m2"))
	volumes := func(more values) values {
		data := values{"path": "/data"}
		maps.Copy(data, more)
		return values{"volumes": values{"data": data}}
	}
	says(t, w.machine().plan(nas(probed, volumes(nil))).diagnostics, "Change refused", `volume "data"`, "may move between nodes", "local = true")

	local := volumes(values{"local": true, "local_reason": "it is a cache"})
	for name, config := range map[string]values{"pinned": nas(probed, allowed, volumes(nil), values{"node": "m1"}), "local": nas(probed, allowed, local, values{"name": "cache"})} {
		r := w.machine()
		w.mustNot(name, r.apply(config))
		r.mustBeSettled(config)
		at := at(r.state, "location")
		config["image"] = "web/1.1.0"
		w.mustNot(name+": update", r.apply(config))
		r.expect("location", at)
		r.mustBeSettled(config)
	}
}

func TestChangedTypeForcesANewResource(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.machine()
	r.mustApply(nas())
	if c := r.plan(nas(values{"type": "virtual-machine"})); hasError(c.diagnostics) || !c.replace {
		t.Errorf("forces a new resource: %t, %s", c.replace, texts(c.diagnostics))
	}
	if c := r.plan(nas(values{"type": "container"})); hasError(c.diagnostics) || c.replace {
		t.Errorf("with the default set explicitly: forces a new resource: %t, %s", c.replace, texts(c.diagnostics))
	}
}
