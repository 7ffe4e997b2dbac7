package inventory

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// First returns the active instance with the lowest replica key, or nil.
func (a App) First() *Instance {
	keys := a.Keys()
	slices.SortFunc(keys, app.CompareKeys)
	for _, key := range keys {
		if i := a.Replicas[key].Active; i != nil {
			return i
		}
	}
	return nil
}
