package stacks_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// withDoor adds the service "door" to the shop. The variable V changes it, and "bad" breaks it.
func withDoor(t *testing.T, keys string) (s *Shop, version func(string) Values) {
	s = NewShop(t)
	s.Write("site/index.html", "1")
	s.Write("compose.yaml", strings.Replace(ShopFile, "services:\n", `services:
  door: {image: "registry.example.net/web:${DOOR:-1.0.0}", restart: always, ports: ["81:80"], healthcheck: {test: [CMD, door, "${V:-1}"]}, `+keys+"}\n", 1))
	s.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if slices.Contains(c.Command, "bad") {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}
	s.Config["secrets_wo"], s.Config["secrets_wo_version"] = Values{"PASSWORD": "hush-hush"}, 1
	s.MustApply(s.Config)
	return s, func(v string) Values { return With(s.Config, "variables", Values{"V": v}) }
}

// The rules are in the table of package stack.
func TestPlanSaysWhetherAServiceIsReplacedAlone(t *testing.T) {
	t.Parallel()
	s, version := withDoor(t, "volumes: [./site:/site:ro, media:/media:ro]")
	Mentions(t, s.Plan(version("2")).Diagnostics, "the update stops only door")

	s.Write("site/index.html", "2")
	Mentions(t, s.Plan(s.Config).Diagnostics, "for a restore point")
}

func TestServiceThatIsReplacedAloneLeavesDataAndRestorePoints(t *testing.T) {
	t.Parallel()
	s, _ := withDoor(t, "volumes: [media:/media:ro]")
	s.Config["secrets_wo_version"] = 2 // for a restore point of the kind that the next one displaces
	s.MustApply(s.Config)
	points := At(s.State, "restore_points")
	s.LeavesOthersAlone()
	s.Incus.OnStart = func(incus.Instance) error { // the other services write meanwhile
		return errors.Join(s.Incus.SetVolumeContent("default", "shop-db", "newer"), s.Incus.SetVolumeContent("default", "shop-media", "newer"))
	}
	Says(t, s.Apply(With(s.Config, "variables", Values{"V": "bad"})), "Rolled back", BadVersion)
	s.Holds("newer")
	s.MustBeSettled(s.Config)
	next := With(s.Config, "variables", Values{"V": "2"})
	if said := Texts(s.Plan(next).Diagnostics); strings.Contains(said, "will be deleted") {
		t.Errorf("the plan says %s", said)
	}
	s.MustApply(next)
	s.MustBeSettled(next)
	s.Expect("rollout_plan.strategy", "replace")
	s.Expect("restore_points", points)
}
