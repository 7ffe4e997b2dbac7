package app

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// overridable lists the arguments that can be overridden per replica.
var overridable = []string{"environment", "files", "params"}

// Schemas of "environment" and "files" within the "overrides" argument. Terraform can't validate the fields of a dynamic argument, so
// the provider does.
var (
	environmentParam = []renderer.Param{{Name: "environment", Kind: renderer.Texts}}
	fileParams       = []renderer.Param{
		{Name: "content", Kind: renderer.String},
		{Name: "content_base64", Kind: renderer.String},
		{Name: "mode", Kind: renderer.String, Check: checkOctal},
		{Name: "uid", Kind: renderer.Int, Check: checkOwner},
		{Name: "gid", Kind: renderer.Int, Check: checkOwner},
	}
)

func checkOctal(v any) error {
	if !argument.IsMode(v.(string)) {
		return errors.New(`must be octal permissions such as "0644"`)
	}
	return nil
}

func checkOwner(v any) error {
	if v.(int64) < 0 {
		return errors.New("must be 0 or more")
	}
	return nil
}

// readOverrides reads the "overrides" argument. Each replica's params are merged on top of the App's params.
func (d *draft) readOverrides(m *model, found renderer.Renderer, given map[string]any) {
	value := native(m.Overrides)
	if !renderer.Known(value) {
		d.MarkUnknown("overrides")
	}
	if unset(value) {
		return
	}
	entries, ok := value.(map[string]any)
	if !ok {
		d.Refuse(path.Root("overrides"), "Wrong type",
			"overrides must be an object keyed by ordinal or node name, such as { \"0\" = { environment = { ROLE = \"first\" } } }.")
		return
	}
	d.checkKeys("overrides", slices.SortedFunc(maps.Keys(entries), domain.CompareKeys))
	d.Want.Overrides = map[string]plan.Override{}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if unset(entries[key]) {
			continue
		}
		o := override{draft: d, key: key}
		fields, ok := entries[key].(map[string]any)
		if !ok {
			o.refuse("", "Wrong type", "must be an object. Supported arguments: %s.", listed(overridable))
			continue
		}
		o.read(fields, found, given)
		d.Want.Overrides[key] = o.Override
	}
}

func unset(v any) bool { return v == nil || v == any(renderer.Unknown{}) }

// override reads the overrides of one replica.
type override struct {
	plan.Override
	draft *draft
	key   string
}

// refuse records an error. It puts the path in the message, because a Terraform path can't point into a dynamic value.
func (o *override) refuse(at, summary, format string, args ...any) {
	where := fmt.Sprintf("overrides[%q]%s", o.key, at)
	o.draft.Refuse(path.Root("overrides"), summary, "%s: %s", where, fmt.Sprintf(format, args...))
}

// add records problems at a path relative to overrides[key], such as ".params".
func (o *override) add(at string, problems []renderer.Problem) {
	for _, p := range problems {
		o.refuse(at+strings.TrimPrefix(p.Path, "params"), p.Summary, "%s", p.Detail)
	}
}

func (o *override) read(fields map[string]any, found renderer.Renderer, given map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !slices.Contains(overridable, name) {
			o.refuse("."+name, "Unknown argument", "%q can't be overridden. Supported: %s.", name, listed(overridable))
		}
	}
	checked, problems := renderer.CheckParams(environmentParam, map[string]any{"environment": fields["environment"]})
	o.add("", problems)
	o.Environment = checked.Texts("environment")
	o.readFiles(fields["files"])
	switch params := fields["params"].(type) {
	case nil, renderer.Unknown:
	case map[string]any:
		merged := maps.Clone(given)
		maps.Copy(merged, params)
		checked, problems := renderer.CheckParams(found.Type().Params, merged)
		if len(o.draft.Diagnostics()) == 0 {
			o.add(".params", problems) // errors in the App's own params would be repeated for each replica
		}
		o.Params = checked
	default:
		o.refuse(".params", "Wrong type", "params must be an object, such as { port = 8080 }.")
	}
}

func (o *override) readFiles(value any) {
	if unset(value) {
		return
	}
	files, ok := value.(map[string]any)
	if !ok {
		o.refuse(".files", "Wrong type", "files must be an object keyed by path, such as { \"/etc/motd\" = { content = \"hello\" } }.")
		return
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if files[name] == any(renderer.Unknown{}) {
			continue
		}
		at := fmt.Sprintf(".files[%q]", name)
		fields, ok := files[name].(map[string]any)
		if !ok {
			o.refuse(at, "Wrong type", "must be an object such as { content = \"hello\" }. Optional arguments: mode, uid and gid.")
			continue
		}
		checked, problems := renderer.CheckParams(fileParams, fields)
		o.add(at, problems)
		mode, err := strconv.ParseInt(checked.String("mode"), 8, 32)
		if err != nil {
			mode = 0 // not set, or reported above
		}
		text := func(field string) types.String { return textOf(fields[field], checked.String(field)) }
		content, err := argument.FileContent(text("content"), text("content_base64"))
		if err != nil && len(problems) == 0 {
			o.refuse(at, argument.InvalidContent, "%s", sentence.Of(err))
		}
		o.Files = append(o.Files, renderer.File{Path: name, Content: content, Mode: int(mode), UID: checked.Int("uid"), GID: checked.Int("gid")})
	}
}

// textOf returns the Terraform value of a field, given as it was written and as it was checked.
func textOf(written any, checked string) types.String {
	switch written.(type) {
	case nil:
		return types.StringNull()
	case renderer.Unknown:
		return types.StringUnknown()
	}
	return types.StringValue(checked)
}

// checkReplicas validates the merged settings of each replica that has overrides.
func (d *draft) checkReplicas() {
	for _, key := range slices.Sorted(maps.Keys(d.Want.Overrides)) {
		o := override{draft: d, key: key}
		for _, p := range renderer.Check(d.Renderer, d.Want.AppOf(key)) {
			o.refuse("."+p.Path, p.Summary, "%s", p.Detail)
		}
	}
	d.checkAccord("overrides")
}

// checkAccord refuses an override of a setting that must be the same on all replicas.
func (d *draft) checkAccord(argument string) {
	accorder, ok := d.Renderer.(renderer.OverrideValidator)
	if !ok {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(d.Want.Overrides)) {
		if err := accorder.ValidateOverrides(d.Want.App, d.Want.AppOf(key)); err != nil {
			d.Refuse(path.Root(argument), "Replicas must not differ", "Replica %q: %s", key, sentence.Of(err))
		}
	}
}

// checkKeys refuses keys that match no replica. In a per-node App, such a key may name an offline node, so checkKeys leaves the decision to
// checkUnknownKeys, which asks the server.
func (d *draft) checkKeys(argument string, keys []string) {
	replicas := d.replicas()
	if !d.Known("replicas", "nodes") || len(replicas) == 0 {
		return
	}
	for _, key := range keys {
		switch {
		case slices.Contains(replicas, key):
		case d.Want.Replicas.PerNode:
			d.unknownKeys = append(d.unknownKeys, unknownKey{argument, key})
		default:
			d.refuseKey(argument, key)
		}
	}
}

// unknownKey is a key of "overrides" or "secrets_wo" that the "nodes" argument doesn't list.
type unknownKey struct{ argument, key string }

func (d *draft) refuseKey(argument, key string) {
	d.Refuse(path.Root(argument), "Unknown replica", "%s has an entry for replica %q, which does not exist. Replicas of the App: %s.", argument, key, listed(d.replicas()))
}

func (d *draft) replicas() []string {
	var keys []string
	for _, m := range d.Want.ReplicaList() {
		keys = append(keys, m.Key)
	}
	return keys
}

var plainWord = regexp.MustCompile(`^[A-Za-z_]+$`)

// listed joins names for use in a sentence. It shortens long lists and quotes names with digits or special characters.
func listed(names []string) string {
	var all []string
	for _, name := range names {
		if !plainWord.MatchString(name) {
			name = strconv.Quote(name)
		}
		all = append(all, name)
	}
	switch n := len(all); {
	case n == 0:
		return "none"
	case n == 1:
		return all[0]
	case n > 8:
		return fmt.Sprintf("%s, %s, … and %s", all[0], all[1], all[n-1])
	default:
		return strings.Join(all[:n-1], ", ") + " and " + all[n-1]
	}
}
