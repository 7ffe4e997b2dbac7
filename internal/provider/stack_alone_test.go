package provider_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// withDoor adds the service "door" to the shop. The variable V changes it, and "bad" breaks it.
func withDoor(t *testing.T, keys string) (s *shop, version func(string) values) {
	s = newShop(t)
	s.write("site/index.html", "1")
	s.write("compose.yaml", strings.Replace(shopFile, "services:\n", `services:
  door: {image: "registry.example.net/web:${DOOR:-1.0.0}", restart: always, ports: ["81:80"], healthcheck: {test: [CMD, door, "${V:-1}"]}, `+keys+"}\n", 1))
	s.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if slices.Contains(c.Command, "bad") {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}
	s.config["secrets_wo"], s.config["secrets_wo_version"] = values{"PASSWORD": "hush-hush"}, 1
	s.mustApply(s.config)
	return s, func(v string) values { return with(s.config, "variables", values{"V": v}) }
}

// The rules are in the table of package stack.
func TestPlanSaysWhetherAServiceIsReplacedAlone(t *testing.T) {
	t.Parallel()
	s, version := withDoor(t, "volumes: [./site:/site:ro, media:/media:ro]")
	mentions(t, s.plan(version("2")).diagnostics, "the update stops only door")

	s.write("site/index.html", "2")
	mentions(t, s.plan(s.config).diagnostics, "takes a restore point")
}

// leavesOthersAlone fails the test if the provider stops another service than door, or closes its port.
func (s *shop) leavesOthersAlone() {
	before, _ := s.incus.Instance("shop-web")
	s.incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		if web, _ := s.incus.Instance("shop-web"); i.Config[app.KeyService] != "door" || len(web.Devices) != len(before.Devices) {
			s.t.Errorf("%s stops, and shop-web has the devices %v", i.Name, web.Devices)
		}
		return nil
	}
}

func TestServiceThatIsReplacedAloneLeavesDataAndRestorePoints(t *testing.T) {
	t.Parallel()
	s, _ := withDoor(t, "volumes: [media:/media:ro]")
	s.config["secrets_wo_version"] = 2 // for a restore point of the kind that the next one displaces
	s.mustApply(s.config)
	points := at(s.state, "restore_points")
	s.leavesOthersAlone()
	s.incus.OnStart = func(incus.Instance) error { // the other services write meanwhile
		return errors.Join(s.incus.SetVolumeContent("default", "shop-db", "newer"), s.incus.SetVolumeContent("default", "shop-media", "newer"))
	}
	says(t, s.apply(with(s.config, "variables", values{"V": "bad"})), "Rolled back", badVersion)
	s.holds("newer")
	s.mustBeSettled(s.config)
	next := with(s.config, "variables", values{"V": "2"})
	if said := texts(s.plan(next).diagnostics); strings.Contains(said, "will be deleted") {
		t.Errorf("the plan says %s", said)
	}
	s.mustApply(next)
	s.mustBeSettled(next)
	s.expect("rollout_plan.strategy", "replace")
	s.expect("restore_points", points)
}
