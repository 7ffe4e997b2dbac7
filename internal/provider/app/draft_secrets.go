package app

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func (d *draft) readSecrets(m *model) {
	if m.SecretsVersion.IsUnknown() {
		d.MarkUnknown("secrets_wo_version")
	}
	if version := m.SecretsVersion; !version.IsNull() && !version.IsUnknown() {
		d.Want.App.SecretsVersion = strconv.FormatInt(version.ValueInt64(), 10)
	}
	d.Want.App.SecretsUID = d.Number("secrets_uid", m.SecretsUID)
}

// readSecretValues reads secrets_wo, which is present only in the configuration. If any secret is still unknown, it skips them all;
// they aren't needed until the apply.
func (d *draft) readSecretValues(config *model) {
	if d.Renderer == nil || config.Secrets.IsUnknown() {
		return
	}
	of := map[string]map[string]string{} // secrets by replica; "" for all replicas
	known := true
	for name, value := range config.Secrets.Elements() {
		text, ok := value.(types.String)
		switch {
		case !ok || value.IsNull():
			d.Refuse(path.Root("secrets_wo"), "Null value", "The secret %s is null. Set a value or remove it.", name)
			known = false
			continue
		case value.IsUnknown():
			known = false
			continue
		}
		replica, secret, own := strings.Cut(name, "/")
		if !own {
			replica, secret = "", name
		}
		if of[replica] == nil {
			of[replica] = map[string]string{}
		}
		of[replica][secret] = text.ValueString()
	}
	if !known {
		return
	}
	a := &d.Want.App
	a.Secrets = of[""]
	delete(of, "")
	keys := slices.SortedFunc(maps.Keys(of), domain.CompareKeys)
	d.checkKeys("secrets_wo", keys)
	for _, key := range keys {
		if d.Want.Overrides == nil {
			d.Want.Overrides = map[string]plan.Override{}
		}
		o := d.Want.Overrides[key]
		o.Secrets = of[key]
		d.Want.Overrides[key] = o
	}
	d.checkSecrets()
	if d.Complete() {
		d.checkAccord("secrets_wo")
	}
}

func (d *draft) checkSecrets() {
	check := renderer.CheckSecrets
	if !d.Known("replicas", "nodes") { // a missing secret may be set for each replica
		check = renderer.CheckGivenSecrets
	}
	report := func(a renderer.App) {
		for _, p := range check(d.Renderer.Type(), a) {
			d.AddProblem(p)
		}
	}
	if len(d.replicas()) == 0 {
		report(d.Want.App)
	}
	for _, key := range d.replicas() {
		report(d.Want.AppOf(key))
	}
}
