package workload

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// maskOf returns what hides the secrets of all replicas.
func maskOf(want plan.Request) *mask.Mask {
	m := &mask.Mask{Public: fmt.Sprintln(want.App.Name, want.App.Image, want.App.Devices, want.App.Named())}
	for _, r := range want.ReplicaList() {
		a := want.AppOf(r.Key)
		for _, name := range slices.Sorted(maps.Keys(a.Secrets)) {
			m.Secret(name, a.Secrets[name])
		}
		for _, variables := range []map[string]string{a.Environment, want.OldApp(r.Key).Environment} {
			for _, name := range slices.Sorted(maps.Keys(variables)) {
				m.Variable(name, variables[name], false)
			}
		}
	}
	return m
}
