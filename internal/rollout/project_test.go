package rollout_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// findings returns what the plan for a version reports, one line each: "refused: …" or "<title of the warning>: …".
func (s *sim) findings(version string) string {
	s.T.Helper()
	desired := s.To(version)
	observed, err := s.Observe(s.T.Context(), desired.App.Name, inventory.App{})
	must(s.T, err)
	problems, err := s.Problems(rollouttest.ToApply(desired, observed.Empty()), observed)
	must(s.T, err)
	var lines []string
	for _, p := range problems {
		if p.WarningTitle == "" {
			p.WarningTitle = "refused"
		}
		lines = append(lines, fmt.Sprintf("%s: %s", p.WarningTitle, p.Err))
	}
	return strings.Join(lines, "\n")
}

// expectFinding checks that the plan for a version has a line with a title and a text.
func (s *sim) expectFinding(version, title, text string) {
	s.T.Helper()
	found := s.findings(version)
	for line := range strings.SplitSeq(found, "\n") {
		if strings.HasPrefix(line, title+": ") && strings.Contains(line, text) {
			return
		}
	}
	s.T.Errorf("the plan has no %q with %q:\n%s", title, text, found)
}

// expectRefusal checks that both the plan and the apply refuse a version, and that the apply changes nothing.
func (s *sim) expectRefusal(version, text string) {
	s.T.Helper()
	s.expectFinding(version, "refused", text)
	before := s.Server.Count(incustest.Mutating)
	s.Fails(s.Upgrade(version)).As(inventory.ErrRefused, text)
	if n := s.Server.Count(incustest.Mutating) - before; n != 0 {
		s.T.Errorf("%d API calls changed something, want none", n)
	}
}

func TestUpdateAndRollbackWorkInAProjectThatProtectsVolatileKeys(t *testing.T) {
	for name, config := range map[string]map[string]string{
		"restricted": {"restricted": "true", "restricted.snapshots": "allow"},
		"limited":    {"limits.instances": "2"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Server.ConfigureProject("default", config)
				s.Exclusive()
				s.MustCreate()
				s.Fill("precious")
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
				s.Expect("after the failed update", "web active 1.0.0 Running → nothing")
				s.CheckData("after the failed update")
				s.Server.Kill(1, promotionOf("web"), false)
				s.Killed(s.Upgrade("1.1.0"))
				s.Must(s.Upgrade("1.0.0"))
				s.Must(s.Upgrade("1.1.0"))
				s.Expect("after the update", "web active 1.1.0 Running → nothing")
				s.Desired.App.Config = map[string]string{"cloud-init.user-data": "#cloud-config"}
				s.expectFinding("1.2.0", "cloud-init may run again", "restricted.containers.lowlevel")
				s.Must(s.DestroyApp())
			})
		})
	}
}

func TestPlanNamesTheRuleOfTheProjectThatForbidsAnUpdate(t *testing.T) {
	for key, one := range map[string]struct {
		project map[string]string
		change  func(*sim)
	}{
		"restricted.snapshots":            {project: map[string]string{"restricted.snapshots": "block"}},
		"restricted.storage-pools.access": {project: map[string]string{"restricted.storage-pools.access": "other"}},
		"restricted.networks.access":      {project: map[string]string{"restricted.networks.access": "other"}},
		"limits.instances = 1":            {project: map[string]string{"limits.instances": "1"}},
		"limits.cpu, so each instance":    {project: map[string]string{"limits.cpu": "8"}},
		"limits.memory = 1GiB": {map[string]string{"limits.memory": "1GiB"}, func(s *sim) {
			s.Desired.App.Config = map[string]string{"limits.memory": "2GiB"}
		}},
		"restricted.containers.nesting":  {nil, func(s *sim) { s.Desired.App.Config = map[string]string{"security.nesting": "true"} }},
		"restricted.containers.lowlevel": {nil, func(s *sim) { s.Desired.App.Config = map[string]string{"raw.apparmor": "mount,"} }},
		"restricted.devices.usb":         {nil, func(s *sim) { s.Desired.App.Devices["stick"] = map[string]string{"type": "usb"} }},
		"restricted.devices.disk.paths": {map[string]string{"restricted.devices.disk": "allow", "restricted.devices.disk.paths": "/srv"}, func(s *sim) {
			s.Desired.App.Devices["media"] = map[string]string{"type": "disk", "source": "/srv2", "path": "/media"}
		}},
	} {
		t.Run(key, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.MustCreate()
				s.Server.ConfigureProject("default", map[string]string{"restricted": "true", "restricted.snapshots": "allow"})
				s.Server.ConfigureProject("default", one.project)
				if found := s.findings("1.0.0"); found != "" {
					t.Errorf("a plan that replaces nothing reports %s", found)
				}
				if one.change != nil {
					one.change(s)
				}
				s.expectRefusal("1.1.0", key)
			})
		})
	}
}

func TestPlanNamesTheImageServersOfTheProject(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Server.ConfigureProject("default", map[string]string{"restricted": "true", "restricted.images.servers": "good.example"})
		s.Server.SetVersion("7.0.1")
		s.expectFinding("1.0.0", "Project may refuse the image", "restricted.images.servers")
		incustest.WithExtensions(incus.RecommendedExtension)(s.Server)
		s.Server.SetVersion("7.5.1")
		s.Incus = s.Server.Client(t) // a client remembers the version
		s.expectFinding("1.0.0", "Project may refuse the image", "Incus 7.5.1")
		s.Server.SetVersion("7.0.2")
		s.Incus = s.Server.Client(t)
		if found := s.findings("1.0.0"); found != "" {
			t.Errorf("the plan reports %s", found)
		}
		s.Desired.App.Image = "other:web"
		s.Remotes = map[string]plan.ImageRemote{"other": {Server: "https://other.example", Protocol: "simplestreams"}}
		s.Fails(s.Create()).As(inventory.ErrRefused, "forbids images from other.example")
	})
}

func TestProjectWithoutSnapshotsAllowsANewAppButWarns(t *testing.T) {
	bubble(t, 1, func(_ *testing.T, s *sim) {
		s.Server.ConfigureProject("default", map[string]string{"restricted": "true"})
		s.Exclusive()
		s.expectFinding("1.0.0", "Updates need snapshots", "restricted.snapshots=allow")
		s.MustCreate()
		s.Must(s.DestroyApp())
		s.expectFinding("1.0.0", "refused", "restricted.snapshots=allow") // the kept volume has data
	})
}

func TestReplicasStayOnTheNodesOfTheProject(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Desired.Endpoint = nil
		s.Server.ConfigureProject("default", map[string]string{"restricted": "true", "restricted.cluster.groups": "web"})
		s.expectFinding("1.0.0", "refused", "restricted.cluster.target")
		s.Server.ConfigureProject("default", map[string]string{"restricted.cluster.target": "allow"})
		s.MustCreate()
		for _, i := range s.Server.Instances() {
			if i.Location == "m3" {
				t.Errorf("%s is on a node that the project may not use", i.Name)
			}
		}
	}, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("web", "m1", "m2"))
}

func TestRollbackDoesNotRepeatWhatTheProjectForbids(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		deletes := incustest.To(http.MethodDelete, "/1.0/instances/web-g1")
		s.Server.FailNth(0, deletes, http.StatusInternalServerError, "Failed checking if instance update allowed: Reached maximum aggregate value")
		began := time.Now()
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRollbackFailed, "Reached maximum")
		if n := s.Server.Count(deletes); n != 1 {
			t.Errorf("the request was sent %d times in %s", n, time.Since(began))
		}
	})
}

func TestMissingPathOfTheHostIsFoundBeforeTheStop(t *testing.T) {
	for name, device := range map[string]map[string]string{
		"serial device":  {"type": "unix-char", "source": "/dev/gone", "path": "/dev/ttyUSB0"},
		"without source": {"type": "unix-block", "path": "/dev/gone"},
		"folder":         {"type": "disk", "source": "/dev/gone", "path": "/media"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Exclusive()
				s.Desired.App.Devices["stick"] = device
				s.Desired.App.Devices["other"] = map[string]string{"type": "unix-char", "path": "/dev/other"}
				s.Desired.App.Devices["optional"] = map[string]string{"type": "unix-char", "path": "/dev/optional", "required": "false"}
				s.MustCreate()
				s.Server.RemoveHostPaths("/dev/gone", "/dev/optional")
				s.Fails(s.Upgrade("1.1.0")).As(inventory.ErrRefused, `device "stick" needs /dev/gone`, "Nothing was changed")
				s.Expect("after the refusal", "web active 1.0.0 Running → nothing")
				s.Server.RemoveHostPaths("/dev/optional")
				s.Must(s.Upgrade("1.1.0"))
				if names := s.Server.Names(); len(names) != 1 {
					t.Errorf("the server has the instances %v", names)
				}
			})
		})
	}
}

func TestPlanFindsMissingHardware(t *testing.T) {
	var hardware incus.Resources
	hardware.GPU.Cards = []incus.Hardware{{VendorID: "8086", PCIAddress: "0000:00:02.0"}}
	hardware.USB.Devices = []incus.Hardware{{VendorID: "0471", ProductID: "0815"}}
	for _, one := range []struct {
		device  map[string]string
		missing bool
	}{
		{map[string]string{"type": "gpu"}, false},
		{map[string]string{"type": "gpu", "pci": "00:02.0"}, false},
		{map[string]string{"type": "gpu", "vendorid": "10de"}, true},
		{map[string]string{"type": "usb", "vendorid": "0471", "required": "true"}, false},
		{map[string]string{"type": "usb", "vendorid": "1a86"}, false},
		{map[string]string{"type": "usb", "vendorid": "1a86", "required": "true"}, true},
		{map[string]string{"type": "nic", "nictype": "macvlan", "parent": "enx001122"}, true},
	} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Exclusive()
			s.MustCreate()
			s.Server.SetHardware(hardware)
			s.Desired.App.Devices["extra"] = one.device
			if one.missing {
				s.expectRefusal("1.1.0", `device "extra"`)
			} else if found := s.findings("1.1.0"); found != "" {
				t.Errorf("%v: the plan reports %s", one.device, found)
			}
		})
	}
}
