package plan

import (
	"maps"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// recognizeFormat0 keeps instances from releases with storage format 0 from looking outdated. An instance's tags hold two hashes of its
// configuration: Spec for the settings that need a new instance, and InPlace for the rest. Format 0 computed them differently. If such a hash
// describes the same configuration as r, it is replaced with r's hash (r.Cold or r.InPlace), in memory only.
func (r Rendered) recognizeFormat0(i *inventory.Instance) {
	hasFormat0Hash := strings.HasPrefix(i.Tags.Spec, app.Format0Hash) || strings.HasPrefix(i.Tags.InPlace, app.Format0Hash)
	if r.kind == nil || !hasFormat0Hash { // r.kind is the renderer of the App's type, which is needed to compute the old hashes
		return
	}

	format0Spec := renderer.Format0Spec(r.kind, r.app, r.Spec)
	specHash, inPlaceHash := format0Spec.Format0Hashes(r.app.Image)
	if i.Tags.Spec == specHash || i.Tags.Spec == app.Format0Hash+r.Cold { // the second form results from repairing an invalid tag
		i.Tags.Spec = r.Cold
	}

	if i.Tags.InPlace != inPlaceHash {
		return
	}
	i.Tags.InPlace = r.InPlace
	// The binding tag holds the settings from which the reloadable files are generated. It is converted together with the hash.
	if binding := i.Config[app.KeyBinding]; binding != "" && binding == format0Spec.InPlace.Binding {
		i.Config = maps.Clone(i.Config)
		i.Config[app.KeyBinding] = r.Spec.InPlace.Binding
	}
}
