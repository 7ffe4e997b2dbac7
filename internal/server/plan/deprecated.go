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
// describes the same configuration as r, it is replaced with r's hash, in memory only.
func (r Rendered) recognizeFormat0(i *inventory.Instance) {
	hasFormat0Hash := strings.HasPrefix(i.Tags.Spec, app.Format0Hash) || strings.HasPrefix(i.Tags.InPlace, app.Format0Hash)
	if r.kind == nil || !hasFormat0Hash {
		return
	}

	former := renderer.Format0Spec(r.kind, r.app, r.Spec)
	cold, inPlace := former.Format0Hashes(r.app.Image)
	if i.Tags.Spec == cold || i.Tags.Spec == app.Format0Hash+r.Cold { // the second form results from repairing an invalid tag
		i.Tags.Spec = r.Cold
	}

	if i.Tags.InPlace != inPlace {
		return
	}
	i.Tags.InPlace = r.InPlace
	if binding := i.Config[app.KeyBinding]; binding != "" && binding == former.InPlace.Binding {
		i.Config = maps.Clone(i.Config)
		i.Config[app.KeyBinding] = r.Spec.InPlace.Binding
	}
}
