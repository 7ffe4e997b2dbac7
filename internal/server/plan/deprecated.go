package plan

import (
	"maps"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// recognizeFormat0 replaces the hashes of format 0 with the present hashes of the same configuration.
func (r Rendered) recognizeFormat0(i *inventory.Instance) {
	if r.kind == nil || (!strings.HasPrefix(i.Tags.Spec, app.Format0Hash) && !strings.HasPrefix(i.Tags.InPlace, app.Format0Hash)) {
		return
	}
	former := renderer.Format0Spec(r.kind, r.app, r.Spec)
	cold, inPlace := former.Format0Hashes(r.app.Image)
	if i.Tags.Spec == cold || i.Tags.Spec == app.Format0Hash+r.Cold { // the latter after the repair of an invalid tag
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
