package provider_test

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// theIncusProvider is an address of the provider lxc/incus. The registry doesn't matter.
const theIncusProvider = "registry.example.net/lxc/incus"

func TestMoveFromIncusInstanceGivesAnEmptyPlan(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{
		Description: "files", Config: map[string]string{"limits.memory": "1GiB", "boot.autostart": "true"},
		Devices: map[string]map[string]string{"eth0": {"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0", "ipv4.address": "10.99.0.20"}},
	}))
	const state = `{"name": "nas", "type": "container", "image": "web/1.0.0", "description": "files", "ephemeral": false, "running": true, "profiles": ["default"], "project": null,
		"config": {"limits.memory": "1GiB", "boot.autostart": "true"}, "ipv4_address": "10.99.0.20", "status": "Running",
		"device": [{"name": "eth0", "type": "nic", "properties": {"network": "incusbr0", "name": "eth0", "ipv4.address": "10.99.0.20"}}]}`
	r := w.Machine()
	w.MustNot("move", r.MoveFrom(theIncusProvider, "incus_instance", state))
	config := Nas(Values{
		"description": "files", "limits": Values{"memory": "1GiB"}, "config": Values{"boot.autostart": "true"}, "network": incustest.DefaultNetwork, "static_ip": "10.99.0.20",
	})
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	if !c.Empty(r) {
		differences, _ := r.State.Diff(c.Planned)
		t.Fatalf("the plan is not empty: %v", differences)
	}
	config["limits"] = Values{"memory": "2GiB"}
	r.MustApply(config)
	r.MustBeSettled(config)
	if i, _ := w.Incus.Instance("nas"); i.Config["limits.memory"] != "2GiB" || i.Config["user.homelab-ops.type"] != "instance" {
		t.Errorf("after the apply the instance is %+v", i)
	}
}

// incusState returns the state of an incus_instance as its provider writes it, with additional or changed attributes.
func incusState(attributes string) string {
	const usual = `"name": "nas", "project": null, "remote": null, "target": "", "type": "container", "image": "web/1.0.0", "source_instance": null, "source_file": null,
		"description": "", "ephemeral": false, "running": true, "architecture": "x86_64", "profiles": ["default"], "config": {}, "device": [], "file": [], "wait_for": [],
		"ipv4_address": "10.99.0.2", "ipv6_address": null, "mac_address": "10:66:6a:00:00:14", "status": "Running"`
	var all, more map[string]json.RawMessage
	for text, into := range map[string]*map[string]json.RawMessage{"{" + usual + "}": &all, "{" + attributes + "}": &more} {
		if err := json.Unmarshal([]byte(text), into); err != nil {
			panic(err)
		}
	}
	maps.Copy(all, more)
	text, err := json.Marshal(all)
	if err != nil {
		panic(err)
	}
	return string(text)
}

func TestMoveOfIncusInstanceStates(t *testing.T) {
	t.Parallel()
	nic := map[string]map[string]string{"eth0": {"type": "nic", "nictype": "bridged", "parent": incustest.DefaultNetwork, "security.mac_filtering": "true"}}
	for name, one := range map[string]struct {
		put    incus.InstancePut
		state  string // in addition to the usual attributes
		config Values
		warned []string
	}{
		"minimal example": {state: ``, config: Nas()},
		"the first releases": {
			put:    incus.InstancePut{Config: map[string]string{"limits.cpu": "2", "limits.memory": "1GiB", "boot.autostart": "true"}},
			state:  `"limits": {"cpu": "2", "memory": "1GiB"}, "config": {"boot.autostart": "true"}, "wait_for_network": true`,
			config: Nas(Values{"limits": Values{"cpu": "2", "memory": "1GiB"}, "config": Values{"boot.autostart": "true"}}),
		},
		"limits, environment, user.* keys and cloud-init in config": {
			put: incus.InstancePut{Config: map[string]string{"limits.memory": "1GiB", "environment.TZ": "UTC", "user.access_interface": "eth0", "cloud-init.user-data": "#cloud-config\npackages: [git]\n"}},
			state: `"config": {"limits.memory": "1GiB", "environment.TZ": "UTC", "user.access_interface": "eth0", "cloud-init.user-data": "#cloud-config\npackages: [git]\n"},
				"wait_for": [{"type": "ipv4", "delay": null, "nic": "eth0"}, {"type": "delay", "delay": "30s", "nic": null}]`,
			config: Nas(Values{
				"limits": Values{"memory": "1GiB"}, "environment": Values{"TZ": "UTC"},
				"config": Values{"user.access_interface": "eth0", "cloud-init.user-data": "#cloud-config\npackages: [git]\n"},
			}),
			warned: []string{"wait_for"},
		},
		"null and empty values": {
			put:    incus.InstancePut{Config: map[string]string{"security.nesting": "true"}, Devices: nic},
			state:  `"config": {"security.nesting": "true", "limits.cpu": null, "boot.autostart": ""}, "device": [{"name": "eth0", "type": "nic", "properties": {"nictype": "bridged", "parent": "incusbr0", "security.mac_filtering": "true", "vlan": null}}]`,
			config: Nas(Values{"config": Values{"security.nesting": "true"}, "devices": Values{"eth0": Values{"type": "nic", "nictype": "bridged", "parent": "incusbr0", "security.mac_filtering": "true"}}}),
		},
		"devices, size of the root disk, no profiles": {
			put: incus.InstancePut{Profiles: []string{}, Devices: map[string]map[string]string{
				"root": {"type": "disk", "path": "/", "pool": incustest.DefaultPool, "size": "20GiB"},
				"eth0": {"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0"},
				"http": {"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}, "eth1": {"type": "none"},
			}},
			state: `"profiles": [], "device": [{"name": "root", "type": "disk", "properties": {"path": "/", "pool": "default", "size": "20GiB"}},
				{"name": "eth0", "type": "nic", "properties": {"network": "incusbr0", "name": "eth0"}}, {"name": "eth1", "type": "none", "properties": {}},
				{"name": "http", "type": "proxy", "properties": {"listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}}]`,
			config: Nas(Values{
				"profiles": []any{}, "network": incustest.DefaultNetwork,
				"devices": Values{
					"root": Values{"type": "disk", "path": "/", "pool": "default", "size": "20GiB"}, "eth1": Values{"type": "none"},
					"http": Values{"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"},
				},
			}),
		},
		"files": {
			state: `"file": [{"content": "hello\n", "source_path": null, "target_path": "/etc/motd", "uid": null, "gid": null, "mode": null, "create_directories": null, "append": false},
				{"content": "key", "source_path": null, "target_path": "/etc/app/key", "uid": 33, "gid": 33, "mode": "0400", "create_directories": true, "append": false},
				{"content": null, "source_path": "~/app.conf", "target_path": "/etc/app/app.conf", "uid": null, "gid": null, "mode": "0644", "create_directories": true, "append": false},
				{"content": "line", "source_path": null, "target_path": "/etc/hosts", "uid": null, "gid": null, "mode": "0644", "create_directories": null, "append": true}]`,
			config: Nas(Values{"files": Values{"/etc/motd": Values{"content": "hello\n", "mode": "0755"}, "/etc/app/key": Values{"content": "key", "uid": 33, "gid": 33, "mode": "0400"}}}),
			warned: []string{"source_path ~/app.conf", "/etc/hosts"},
		},
		"on a named remote, in the provider's project": {
			state: `"remote": "lab", "project": "default", "profiles": null`, config: Nas(), warned: []string{`remote = "lab"`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			w.CreateUnmanaged(unmanaged(one.put))
			r := w.Machine()
			diagnostics := r.MoveFrom(theIncusProvider, "incus_instance", incusState(one.state))
			w.MustNot("move", diagnostics)
			for _, part := range one.warned {
				Warns(t, diagnostics, "Some settings were not moved", part)
			}
			if len(one.warned) == 0 && len(diagnostics) > 0 {
				t.Errorf("got unexpected warnings: %s", Texts(diagnostics))
			}
			c := r.Plan(one.config)
			w.MustNot("plan", c.Diagnostics)
			if !c.Empty(r) {
				differences, _ := r.State.Diff(c.Planned)
				t.Fatalf("the plan is not empty: %v", differences)
			}
			before, _ := w.Incus.Instance("nas")
			one.config["description"] = "moved"
			r.MustApply(one.config)
			r.MustBeSettled(one.config)
			if after, _ := w.Incus.Instance("nas"); after.Config["volatile.uuid"] != before.Config["volatile.uuid"] {
				t.Error("the instance was replaced")
			}
		})
	}
}

func TestMoveOfAStoppedInstanceWarnsThatItWillStart(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
	w.Edit("nas", func(i *incus.Instance) { i.Status = incus.StatusStopped })
	r := w.Machine()
	diagnostics := r.MoveFrom(theIncusProvider, "incus_instance", incusState(`"running": false, "status": "Stopped"`))
	w.MustNot("move", diagnostics)
	Warns(t, diagnostics, "Some settings were not moved", "running = false", "starts the instance")
	r.Expect("status", "stopped")
	r.MustApply(Nas())
	r.MustBeSettled(Nas())
}

func TestMoveOfAVirtualMachine(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	post := unmanaged(incus.InstancePut{
		Config: map[string]string{"security.secureboot": "false", "limits.cpu": "4"},
		Devices: map[string]map[string]string{
			"root": {"type": "disk", "path": "/", "pool": incustest.DefaultPool, "size": "20GiB"}, "tpm": {"type": "tpm"}, "agent": {"type": "disk", "source": "agent:config"},
		},
	})
	post.Type = "virtual-machine"
	w.CreateUnmanaged(post)
	r := w.Machine()
	w.MustNot("move", r.MoveFrom(theIncusProvider, "incus_instance", incusState(`"type": "virtual-machine", "config": {"security.secureboot": "false", "limits.cpu": "4"}, "wait_for": [{"type": "agent", "delay": null, "nic": null}],
		"device": [{"name": "root", "type": "disk", "properties": {"path": "/", "pool": "default", "size": "20GiB"}}, {"name": "tpm", "type": "tpm", "properties": {}}, {"name": "agent", "type": "disk", "properties": {"source": "agent:config"}}]`)))
	config := Nas(Values{
		"type": "virtual-machine", "security": Values{"tpm": true, "secure_boot": false}, "limits": Values{"cpu": "4"},
		"devices": Values{"root": Values{"type": "disk", "path": "/", "pool": "default", "size": "20GiB"}, "agent": Values{"type": "disk", "source": "agent:config"}},
	})
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	if !c.Empty(r) {
		differences, _ := r.State.Diff(c.Planned)
		t.Errorf("the plan is not empty: %v", differences)
	}
}

func TestInvalidMoves(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		state   string
		summary string
		parts   []string
	}{
		"ephemeral":                    {`"ephemeral": true`, "Instance can't be moved", []string{"ephemeral", "Nothing was changed"}},
		"another project":              {`"project": "attic"`, "Instance is in another project", []string{`"attic"`}},
		"name":                         {`"name": "Nas_1"`, "Instance can't be moved", []string{"not a valid name"}},
		"a copy":                       {`"image": null, "source_instance": {"project": "default", "name": "tpl", "snapshot": null}`, "Instance can't be moved", []string{"source_instance", "Import the instance instead"}},
		"a backup":                     {`"image": null, "source_file": "/backup.tar.gz"`, "Instance can't be moved", []string{"source_file", "Import the instance instead"}},
		"no image":                     {`"image": null, "running": false`, "Instance can't be moved", []string{"has no image", "Import the instance instead"}},
		"a limit that needs a restart": {`"config": {"limits.kernel.nofile": "10"}`, "Instance can't be moved", []string{"limits.kernel.nofile"}},
		"another form":                 {`"device": {"eth0": {}}`, "Instance can't be moved", []string{"Could not read", "Import the instance instead"}},
		"not on this server":           {`"remote": "attic"`, "No such instance", []string{"Check address and project"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.Machine()
			Says(t, r.MoveFrom(theIncusProvider, "incus_instance", incusState(one.state)), one.summary, one.parts...)
			if len(w.Incus.Names()) > 0 {
				t.Errorf("the server has %v", w.Incus.Names())
			}
		})
	}
	w := NewWorld(t)
	if diagnostics := w.Machine().MoveFrom(theIncusProvider, "incus_volume", `{"name": "nas"}`); !HasError(diagnostics) {
		t.Error("an incus_volume can be moved to an instance")
	}
	resp, err := w.Server.MoveResourceState(t.Context(), &tfprotov6.MoveResourceStateRequest{
		SourceProviderAddress: theIncusProvider, SourceTypeName: "incus_instance", SourceSchemaVersion: 1, SourceState: &tfprotov6.RawState{JSON: []byte(incusState(""))}, TargetTypeName: "homelabops_instance",
	})
	w.Must(err)
	Says(t, resp.Diagnostics, "Instance can't be moved", "version 1", "Import the instance instead")
}
