package provider_test

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func virtualMachine(changes ...Values) Values {
	return Nas(append([]Values{{"type": "virtual-machine", "image": "vm/1.0.0"}}, changes...)...)
}

func newWorldWithVMImages(t *testing.T) *World {
	t.Helper()
	w := NewWorld(t)
	w.Incus.AddMachineImage("vm/1.0.0", "1.0.0")
	w.Incus.AddMachineImage("vm/1.1.0", "1.1.0")
	return w
}

func TestCreateAVirtualMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, createAVirtualMachine)
}

func createAVirtualMachine(t *testing.T) {
	w := newWorldWithVMImages(t)
	var mu sync.Mutex
	var stops []incus.InstanceStatePut
	w.Incus.OnStop = func(_ incus.Instance, put incus.InstanceStatePut) error {
		mu.Lock()
		defer mu.Unlock()
		stops = append(stops, put)
		return nil
	}
	r := w.Machine()
	config := virtualMachine(Values{
		"security": Values{"tpm": true, "secure_boot": false}, "network": incustest.DefaultNetwork, "limits": Values{"cpu": "2", "memory": "4GiB"},
		"devices": Values{"root": Values{"type": "disk", "path": "/", "pool": incustest.DefaultPool, "size": "20GiB"}, "agent": Values{"type": "disk", "source": "agent:config"}},
		"config":  Values{"cloud-init.user-data": "#cloud-config\n", "user.owner": "ann"}, "rollout": Values{"allow_downtime": true},
	})
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "class", "exclusive") // because of the TPM
	w.MustNot("create", r.CarryOut(c))
	r.MustBeSettled(config)
	i, _ := w.Incus.Instance("nas")
	if i.Type != "virtual-machine" {
		t.Errorf("the instance is a %s", i.Type)
	}
	for key, want := range map[string]string{"security.secureboot": "false", "limits.cpu": "2", "limits.memory": "4GiB", "cloud-init.user-data": "#cloud-config\n", "user.owner": "ann"} {
		if i.Config[key] != want {
			t.Errorf("%s is %q, want %q", key, i.Config[key], want)
		}
	}
	for device, want := range map[string]map[string]string{
		"tpm": {"type": "tpm"}, "eth0": {"type": "nic", "network": incustest.DefaultNetwork, "name": "eth0"},
		"root": {"type": "disk", "path": "/", "pool": incustest.DefaultPool, "size": "20GiB"}, "agent": {"type": "disk", "source": "agent:config"},
	} {
		if !maps.Equal(i.Devices[device], want) {
			t.Errorf("device %s is %v, want %v", device, i.Devices[device], want)
		}
	}

	// Incus can change only some keys of a running virtual machine. All arguments that are updated in place must use such keys.
	config["limits"] = Values{"cpu": "4", "memory": "2GiB"}
	config["description"] = "files"
	config["config"].(Values)["user.owner"] = "bob"
	c = r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "in-place")
	w.MustNot("update", r.CarryOut(c))
	r.MustBeSettled(config)

	config["security"] = Values{"tpm": true, "secure_boot": true}
	Says(t, r.Plan(config).Diagnostics, "Change refused", "delete its root disk")
	config = Disposable(config)
	c = r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "recreate")
	w.MustNot("update", r.CarryOut(c))
	r.MustBeSettled(config)
	mu.Lock()
	defer mu.Unlock()
	if len(stops) == 0 || stops[0].Force || stops[0].Timeout != 60 {
		t.Errorf("the stop requests are %+v, want first a clean stop with a timeout of 60 s", stops)
	}
}

func TestUnsupportedArgumentsOfAVirtualMachine(t *testing.T) {
	t.Parallel()
	w := newWorldWithVMImages(t)
	for name, one := range map[string]struct {
		change  Values
		summary string
		parts   []string
	}{
		"files":                    {Values{"files": Values{"/etc/motd": Values{"content": "hello"}}}, "Unexpected files", []string{"cloud-init.user-data"}},
		"limit of containers":      {Values{"limits": Values{"processes": "100"}}, "Unknown limit", []string{`"processes"`, "cpu, memory"}},
		"limit that needs restart": {Values{"limits": Values{"disk.priority": "5"}}, "Unknown limit", []string{"cpu, memory"}},
		"proxy":                    {Values{"devices": Values{"http": Values{"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}}}, "Unexpected proxy", []string{"http", "nat"}},
		"secure boot twice":        {Values{"security": Values{"secure_boot": true}, "config": Values{"security.secureboot": "true"}}, "Duplicate key", nil},
		"TPM twice":                {Values{"security": Values{"tpm": true}, "devices": Values{"tpm": Values{"type": "tpm"}}}, "Duplicate device", []string{"security.tpm"}},
	} {
		t.Run(name, func(t *testing.T) {
			Says(t, w.Machine().Validate(virtualMachine(one.change)), one.summary, one.parts...)
		})
	}
	Says(t, w.Machine().Validate(Nas(Values{"security": Values{"tpm": true}})), "Unexpected security", "virtual-machine")
	nat := Values{"devices": Values{"http": Values{"type": "proxy", "listen": "tcp:192.0.2.1:80", "connect": "tcp:0.0.0.0:80", "nat": "true"}}}
	w.MustNot("a proxy by NAT", w.Machine().Validate(virtualMachine(nat)))
	Says(t, w.Machine().Apply(virtualMachine(Values{"image": "web/1.0.0"})), "Image not available", "is for a container, not for a virtual-machine")
}

func TestPlanWarnsAboutEnvironmentOfAVirtualMachine(t *testing.T) {
	t.Parallel()
	w := newWorldWithVMImages(t)
	r := w.Machine()
	config := virtualMachine(Values{"environment": Values{"TZ": "UTC"}})
	Warns(t, r.Plan(config).Diagnostics, "Environment has no effect on services", "cloud-init")
	r.MustApply(config)
	if c := r.Plan(config); strings.Contains(Texts(c.Diagnostics), "Environment has no effect") {
		t.Errorf("a plan without a change warns: %s", Texts(c.Diagnostics))
	}
	if c := w.Machine().Plan(Nas(Values{"name": "other", "environment": Values{"TZ": "UTC"}})); strings.Contains(Texts(c.Diagnostics), "Environment has no effect") {
		t.Errorf("a container's plan warns: %s", Texts(c.Diagnostics))
	}
}

func TestFilesOfAMovedVirtualMachine(t *testing.T) {
	t.Parallel()
	w := newWorldWithVMImages(t)
	post := unmanaged(incus.InstancePut{})
	post.Type, post.Source.Alias = "virtual-machine", "vm/1.0.0"
	w.CreateUnmanaged(post)
	r := w.Machine()
	diagnostics := r.MoveFrom(theIncusProvider, "incus_instance", incusState(`"type": "virtual-machine", "image": "vm/1.0.0", "file": [{"content": "hello", "target_path": "/etc/motd", "mode": "0644"}]`))
	w.MustNot("move", diagnostics)
	Warns(t, diagnostics, "Some settings were not moved", "/etc/motd", "cloud-init")
	if c := r.Plan(virtualMachine()); HasError(c.Diagnostics) || !c.Empty(r) {
		differences, _ := r.State.Diff(c.Planned)
		t.Errorf("the plan is not empty: %v, %s", differences, Texts(c.Diagnostics))
	}
}

func TestVirtualMachineMayRebootAtItsFirstBoot(t *testing.T) {
	t.Parallel()
	for pause, survives := range map[time.Duration]bool{20 * time.Second: true, time.Hour: false} {
		w := newWorldWithVMImages(t)
		var back atomic.Pointer[time.Time]
		w.Incus.OnStart = func(incus.Instance) error {
			back.Store(new(w.Clock.Now().Add(pause)))
			return nil
		}
		var reboot func(context.Context) bool
		reads := incustest.To(http.MethodGet, "/1.0/instances/nas")
		reboot = func(context.Context) bool {
			if end := back.Load(); end != nil {
				_ = w.Incus.Edit("nas", func(i *incus.Instance) { // the rollback deletes it
					i.Status, i.StatusCode = incus.StatusRunning, 103
					if w.Clock.Now().Before(*end) {
						i.Status, i.StatusCode = incus.StatusStopped, 102
					}
				})
			}
			w.Incus.Meanwhile(1, reads, reboot)
			return true
		}
		w.Incus.Meanwhile(1, reads, reboot)
		diagnostics := w.Machine().Apply(virtualMachine(Values{"rollout": Values{"healthy_deadline": "5m"}}))
		if HasError(diagnostics) == survives || w.Clock.Now().Sub(*back.Load()) < min(0, time.Minute-pause) {
			t.Errorf("stopped for %s: %v", pause, diagnostics)
		}
	}
}
