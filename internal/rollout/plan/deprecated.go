package plan

import (
	"maps"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// Recognize replaces the hashes of format 0 in an App with the present hashes of the same configuration, so that the instances need no
// update. Hashes stay if they match neither the desired nor the previous configuration.
func Recognize(a inventory.App, rendered map[string]Rendered) {
	for key, replica := range a.Replicas {
		want, wanted := rendered[key]
		if !wanted {
			continue
		}
		for _, i := range replica.Instances() {
			want.recognize(i)
			if want.Previous != nil {
				for _, other := range want.Previous.variants {
					other.recognize(i)
				}
			}
		}
	}
}

func (r Rendered) recognize(i *inventory.Instance) {
	if r.kind == nil || !strings.HasPrefix(i.Tags.Spec, app.Format0Hash) && !strings.HasPrefix(i.Tags.InPlace, app.Format0Hash) {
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
