package typepage

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// ExamplePath returns the path of a type's example in the repository.
func ExamplePath(t renderer.Type) string {
	return cmp.Or(t.Example, "examples/apps/"+t.Name+"/main.tf")
}

// strategies names the strategy of each class.
var strategies = map[app.Class]string{
	app.Stateless:       "`blue-green`",
	app.LeaseGuarded:    "`blue-green`",
	app.Asymmetric:      "`switchover`, or `recreate` with one replica",
	app.ScaleOut:        "`drain`",
	app.QuorumMember:    "`quorum`",
	app.ExclusiveHolder: "`recreate`",
}

var (
	sentenceEnd = regexp.MustCompile(`\.\s+`)
	repository  = strings.TrimSuffix(app.ManualURL, "docs/")
	yesOrNo     = map[bool]string{true: "yes", false: "no"}
)

// described maps each text about a parameter to the first App type that has it, so that later types can refer to that type instead of repeating the text.
type described map[string]string

// reference returns a link to an earlier App type that has the text, or "" if typeName is the first.
func (d described) reference(typeName, text string) string {
	d[text] = cmp.Or(d[text], typeName)
	if d[text] == typeName {
		return ""
	}
	return fmt.Sprintf("[`%[1]s`](#%[1]s)", d[text])
}

// section renders the part of the page about one App type.
func (d described) section(t renderer.Type) string {
	var b strings.Builder
	sentences := sentenceEnd.Split(t.Description, 2)
	fmt.Fprintf(&b, "\n## `%s`\n\n%s. See the [example](%s).\n\n", t.Name, strings.TrimSuffix(sentences[0], "."), repository+ExamplePath(t))
	fmt.Fprintf(&b, "%s\n\n", t.Image)
	if len(sentences) > 1 {
		fmt.Fprintf(&b, "%s\n\n", sentences[1])
	}
	if t.HealthFromImage {
		b.WriteString("Without `health`, the provider uses the [check of the image](rollout-rules.md#health-checks).\n\n")
	}
	if t.AsksPages {
		b.WriteString("Unless you set `health`, an update also has the [page check](rollout-rules.md#the-page-check).\n\n")
	}
	b.WriteString("### Parameters\n\n")
	if len(t.Params) == 0 {
		b.WriteString("None.\n")
	} else {
		d.writeTable(&b, t.Name, "params", t.Params)
		d.writeFields(&b, t.Name, "params", t.Params)
	}
	writeUpstreams(&b, t.Upstreams)
	if len(t.Secrets) > 0 {
		b.WriteString("\n| key in `secrets_wo` | required | description |\n| --- | --- | --- |\n")
		for _, s := range t.Secrets {
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.Name, yesOrNo[s.Required], s.Description)
		}
	}
	return b.String()
}

func (d described) writeTable(b *strings.Builder, typeName, path string, params []renderer.Param) {
	fmt.Fprintf(b, "| key in `%s` | type | default | description |\n| --- | --- | --- | --- |\n", path)
	for _, p := range params {
		description := strings.ReplaceAll(p.Description, "|", "\\|")
		if link := d.reference(typeName, description); link != "" {
			description = "As for " + link + "."
		}
		fmt.Fprintf(b, "| `%s` | %s | %s | %s |\n", p.Name, kindWord(p), defaultWord(p), description)
	}
}

// writeFields writes a table for each parameter that has nested fields.
func (d described) writeFields(b *strings.Builder, typeName, path string, params []renderer.Param) {
	for _, p := range params {
		if len(p.Fields) == 0 {
			continue
		}
		at := path + "." + p.Name
		var table strings.Builder
		described{}.writeTable(&table, typeName, at, p.Fields)
		if link := d.reference(typeName, table.String()); link != "" {
			fmt.Fprintf(b, "\n`%s` has the same keys as for %s.\n", at, link)
			continue
		}
		b.WriteString("\n" + table.String())
		d.writeFields(b, typeName, at, p.Fields)
	}
}

func writeUpstreams(b *strings.Builder, upstreams []renderer.UpstreamSpec) {
	if len(upstreams) == 0 {
		return
	}
	b.WriteString("\n| key in `upstreams` | App type | description |\n| --- | --- | --- |\n")
	for _, u := range upstreams {
		name, kinds := "any", "any"
		if u.Name != "" {
			name = "`" + u.Name + "`"
		}
		if len(u.Types) > 0 {
			kinds = "`" + strings.Join(u.Types, "`, `") + "`"
		}
		if u.Required {
			name += " (required)"
		}
		fmt.Fprintf(b, "| %s | %s | %s |\n", name, kinds, strings.ReplaceAll(u.Description, "|", "\\|"))
	}
}

func kindWord(p renderer.Param) string {
	switch p.Kind {
	case renderer.Texts:
		return "map of strings"
	case renderer.List:
		if p.Fields == nil {
			return "list of strings"
		}
		return "list of objects"
	case renderer.String:
		return "string"
	case renderer.Int:
		return "integer"
	case renderer.Bool:
		return "boolean"
	case renderer.Duration:
		return "duration"
	}
	return string(p.Kind)
}

func defaultWord(p renderer.Param) string {
	switch {
	case p.Required:
		return "required"
	case p.Default == nil && strings.Contains(p.Description, "Defaults to"):
		return "see description"
	case p.Default == nil:
		return "none"
	}
	text, err := json.Marshal(p.Default)
	if err != nil {
		return fmt.Sprintf("`%v`", p.Default)
	}
	return "`" + string(text) + "`"
}
