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

// updates describes how Apps of each update class are updated.
var updates = map[app.Class]string{
	app.Stateless: "An update starts each new instance beside the old one and switches traffic to it when it is healthy. If any instance fails, all instances are rolled back.",
	app.LeaseGuarded: "An update starts each new instance beside the old one and stops the old one when the new one is healthy. " +
		"If any instance fails, all instances are rolled back.",
	app.Asymmetric: "With one replica, an update has downtime: the old instance stops, the provider takes a snapshot of its volume, and the new instance starts with the same data. " +
		"If it does not become healthy, the old instance and its data are restored.\n\n" +
		"With two or more replicas, an update replaces one instance at a time, the leader last. Each new instance has its own volume, joins the cluster and catches up before the old one leaves. " +
		"If an instance fails, it is rolled back and the update stops. Instances that were already replaced keep the new version.",
	app.ScaleOut: "An update replaces one instance at a time. Each new instance joins the cluster before the old one is drained. " +
		"If an instance fails, it is rolled back and the update stops. Instances that were already replaced keep the new version.",
	app.QuorumMember: "An update replaces one instance at a time. Each new instance joins the cluster and catches up before the old one leaves. " +
		"Steps that would risk the quorum are refused. If an instance fails, it is rolled back and the update stops. Instances that were already replaced keep the new version.",
	app.ExclusiveHolder: "An update has downtime: the old instance stops, the provider takes snapshots of its volumes, and the new instance starts with the same volumes. " +
		"If it does not become healthy, the provider restores the volumes and starts the old instance again.",
}

var (
	sentenceEnd = regexp.MustCompile(`\.\s+`)
	// preamble matches the blocks that all examples have.
	preamble = regexp.MustCompile(`(?ms)^terraform \{\n.*?^\}\n+|^provider "homelabops" \{\}\n+`)
)

// section renders the part of a page about one App type. Set reloads if the software can reload its files.
func section(t renderer.Type, reloads bool, example string) string {
	var b strings.Builder
	sentences := sentenceEnd.Split(t.Description, 2)
	fmt.Fprintf(&b, "\n## `%s`\n\n%s.\n\n", t.Name, strings.TrimSuffix(sentences[0], "."))
	fmt.Fprintf(&b, "```terraform\n%s\n```\n\n", strings.TrimSpace(preamble.ReplaceAllString(example, "")))
	fmt.Fprintf(&b, "### Image\n\n%s\n\n", t.Image)
	if len(sentences) > 1 {
		fmt.Fprintf(&b, "### How it works\n\n%s\n\n", sentences[1])
	}
	fmt.Fprintf(&b, "### Updates\n\n%s\n\n", updates[t.Class])
	if reloads {
		b.WriteString("Configuration that the software can reload is updated in place.\n\n")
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
		writeTable(&b, t.Params)
		writeFields(&b, "params", t.Params)
	}
	writeUpstreams(&b, t.Upstreams)
	if len(t.Secrets) > 0 {
		b.WriteString("\n### Secrets\n\nSet these in `secrets_wo`:\n\n| name | required | description |\n| --- | --- | --- |\n")
		for _, s := range t.Secrets {
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.Name, map[bool]string{true: "yes", false: "no"}[s.Required], s.Description)
		}
	}
	return b.String()
}

func writeTable(b *strings.Builder, params []renderer.Param) {
	b.WriteString("| name | type | default | description |\n| --- | --- | --- | --- |\n")
	for _, p := range params {
		if p.Deprecated != "" {
			p.Description += " **Deprecated.** " + p.Deprecated
		}
		fmt.Fprintf(b, "| `%s` | %s | %s | %s |\n", p.Name, kindWord(p), defaultWord(p), strings.ReplaceAll(p.Description, "|", "\\|"))
	}
}

// writeFields writes a table for each parameter that has nested fields.
func writeFields(b *strings.Builder, path string, params []renderer.Param) {
	for _, p := range params {
		if len(p.Fields) == 0 {
			continue
		}
		at := path + "." + p.Name
		fmt.Fprintf(b, "\n#### `%s`\n\n", at)
		writeTable(b, p.Fields)
		writeFields(b, at, p.Fields)
	}
}

func writeUpstreams(b *strings.Builder, upstreams []renderer.UpstreamSpec) {
	if len(upstreams) == 0 {
		return
	}
	b.WriteString("\n### Upstreams\n\nSet these in `upstreams` to [connect to other Apps](connecting-apps.md):\n\n" +
		"| name | App type | description |\n| --- | --- | --- |\n")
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
		return "duration, such as `\"30s\"`"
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
