package postgres

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// own lists the parameters that may differ between replicas. All others must be the same for the whole cluster.
var own = []string{"postgresql", "pg_hba", "max_lag"}

// ValidateOverrides implements renderer.OverrideValidator.
func (r Renderer) ValidateOverrides(a, of renderer.App) error {
	for _, p := range r.Type().Params {
		if !slices.Contains(own, p.Name) && !reflect.DeepEqual(a.Params[p.Name], of.Params[p.Name]) {
			return fmt.Errorf("all replicas need the same %s: set it in the App's params, not in overrides", p.Name)
		}
	}
	all, its := sortSettings(a.Params.Texts("postgresql")), sortSettings(of.Params.Texts("postgresql"))
	for _, name := range append(slices.Clone(shared), sharedReloadable) {
		if all.shared[name] != its.shared[name] || all.sharedReloadable[name] != its.sharedReloadable[name] {
			return fmt.Errorf("all replicas need the same value of the setting %s: set it in params.postgresql. If an override also sets postgresql, repeat the setting there, because the override replaces the whole map", name)
		}
	}
	if !maps.Equal(a.Secrets, of.Secrets) {
		return errors.New("all replicas need the same passwords: in secrets_wo, use keys without a replica, such as superuser instead of 0/superuser")
	}
	return nil
}
