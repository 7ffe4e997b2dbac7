package app

import (
	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// readType reads the parameters and checks the App against its type.
func (r *Resource) readType(d *draft, m *model) {
	a := &d.Want.App
	if !d.Known("type") || m.Type.IsNull() {
		return
	}
	found, err := r.types.Get(a.Type)
	if err != nil {
		d.Refuse(path.Root("type"), "Unknown App type", "%s", sentence.Of(err))
		return
	}
	d.Renderer = found
	if image, err := version.ParseImage(a.Image); err == nil && a.Version == "" && d.Known("version") {
		a.Version = image.VersionFor(found.Type().Versions)
		d.Want.VersionImplied = a.Version != ""
	}

	given := map[string]any{}
	switch value := native(m.Params).(type) {
	case nil:
	case renderer.Unknown:
		d.MarkUnknown("params")
		for _, p := range found.Type().Params {
			given[p.Name] = value
		}
	case map[string]any:
		given = value
		if !renderer.Known(given) {
			d.MarkUnknown("params")
		}
	default:
		d.Refuse(path.Root("params"), "Wrong type", "params must be an object, such as { port = 8080 }.")
		return
	}
	params, problems := renderer.CheckParams(found.Type().Params, given)
	a.Params = params
	for _, p := range problems {
		d.AddProblem(p)
	}
	d.readOverrides(m, found, given)
	d.Check()
	if d.Complete() {
		d.checkReplicas()
	}
}
