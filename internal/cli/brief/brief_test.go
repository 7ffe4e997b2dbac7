package brief

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

const secret = "hunter2"

func shown(t *testing.T, changes ...string) (saved terraform.ShowOutput) {
	t.Helper()
	if err := json.Unmarshal([]byte(`{"resource_changes": [`+strings.Join(changes, ",")+`]}`), &saved); err != nil {
		t.Fatal(err)
	}
	return saved
}

// planned returns the JSON of a change. further has its other fields.
func planned(address, actions, before, after string, further ...string) string {
	kind, _, _ := strings.Cut(address, ".")
	return fmt.Sprintf(`{"address": %q, "mode": "managed", "type": %q, "change": {"actions": ["%s"], "before": %s, "after": %s %s}}`,
		address, kind, strings.ReplaceAll(actions, " ", `","`), before, after, strings.Join(append([]string{""}, further...), ","))
}

func TestEachChangeGetsALineWithoutItsValues(t *testing.T) {
	const (
		stack, other = "homelabops_stack.a", "random_password.a"
		shop         = `{"name": "shop", "services": {"db": {}, "web": {}}, "rollout_plan": {"summary": "#1: create db, web"}}`
		withoutDB    = `{"name": "shop", "services": {"web": {}}, "rollout_plan": {"summary": "#2: remove db"}}`
		password     = `{"name": "` + secret + `", "result": "` + secret + `"}`
		withCache    = `{"name": "web", "ports": ["80:80"], "on_destroy": "deletes the DATA of volume web-cache"}`
	)
	for _, c := range []struct {
		change, want string
		deletes      bool
	}{
		{planned(stack, "create", "null", shop), "shop: create db, web", false},
		{planned(stack, "update", shop, withoutDB), "shop: remove db", true},
		{planned(stack, "update", shop, `{"name": "shop"}`, `"after_unknown": {"services": true, "rollout_plan": true}`),
			"shop: update; known after apply: rollout_plan, services", false},
		{planned(stack, "update", shop, shop), "shop: update", false}, // the summary is that of the previous apply
		{planned(stack, "delete", shop, "null"), stack + `: DESTROY stack "shop"`, true},
		{planned(stack, "delete create", shop, shop, `"replace_paths": [["name"]]`), stack + `: REPLACE stack "shop", because of name`, true},
		{planned(stack, "no-op", shop, shop, `"importing": {"id": "`+secret+`"}`), "shop: import", false},
		{planned(stack, "create", "null", password, `"after_sensitive": {"name": true}`), stack + ": create", false},
		{planned("homelabops_app.a", "create delete", withCache, `{"ports": ["81:80"]}`), `homelabops_app.a: REPLACE app "web"; down until it is ` +
			"created again, without a restore point or a rollback; deletes the DATA of volume web-cache; publishes 81:80; closes 80:80", true},
		{planned(stack, "delete", `{"on_destroy": null}`, "null"), stack + ": DESTROY; may delete DATA. Plan with a refresh to see which", true},
		{planned(other, "create", "null", password), other + ": create", false},
		{planned(other, "update", "{}", password), other + ": update; changed: name, result", false},
		{planned(other, "delete", password, "null"), other + ": DESTROY", true},
		{planned(other, "forget", password, "null"), other + ": remove from the state, and leave as it is", false},
		{planned(other, "transmute", "{}", "{}"), other + ": update", false},
	} {
		p := Condense(shown(t, c.change), nil)
		if len(p.Resources) != 1 || p.Totals() == "" || strings.Contains(fmt.Sprint(p), secret) {
			t.Errorf("%s: got %+v", c.want, p)
			continue
		}
		if r := p.Resources[0]; r.Name+": "+r.Summary != c.want || r.IsDestructive != c.deletes {
			t.Errorf("got %+v, want %s", r, c.want)
		}
	}
}

func TestDeletionsComeFirstAndNoWarningIsLost(t *testing.T) {
	update := func(name, summary string) string {
		return planned("homelabops_stack."+name, "update", "{}", fmt.Sprintf(`{"name": %q, "rollout_plan": {"summary": "#2: %s"}}`, name, summary))
	}
	warning := func(name, title, text string) terraform.Diagnostic {
		return terraform.Diagnostic{Severity: "warning", Address: "homelabops_stack." + name, Summary: title, Detail: fmt.Sprintf("Stack %q: %s", name, text)}
	}
	saved := shown(t, planned("homelabops_stack.held", "no-op", "{}", `{"name": "held"}`), planned("homelabops_stack.quiet", "no-op", "{}", "{}"),
		update("wiki", "replace wiki; recreate, with downtime"), update("back", "replace db"), planned("other.z", "delete", "{}", "null"))

	p := Condense(saved, []terraform.Diagnostic{
		warning("held", `Update held back (stack "held")`, "a major version."),
		warning("wiki", `Stack "wiki" will be down for about 13s`, "the update stops all for a restore point.\n\nRestore points will be deleted: wiki-g0."),
		warning("wiki", `Differences from Docker (stack "wiki")`, "a port."),
		warning("wiki", `Compose keys without effect (stack "wiki")`, "logging."),
		warning("back", `Data will be restored (stack "back")`, "it returns."),
		{Severity: "warning", Summary: "Targeting"},
	})

	var got []string
	for _, r := range p.Resources {
		got = append(got, fmt.Sprintln(r.Name, r.Summary, r.HoldReasons, r.Notes, r.Warnings, r.Differences))
	}
	const want = `back replace db [] [] [{warning homelabops_stack.back Data will be restored it returns.}] []
other.z DESTROY [] [] [] []
wiki replace wiki; down for about 13s, with a restore point [] [Restore points will be deleted: wiki-g0.] [] [a port. without effect: logging.]
held  [a major version.] [] [] []
`
	if strings.Join(got, "") != want || len(p.Messages) != 1 || p.Totals() != "1 to destroy, 2 to update" {
		t.Errorf("got:\n%s%v\n%s", strings.Join(got, ""), p.Messages, p.Totals())
	}
}

func TestPlanOfAnEarlierReleaseKeepsAllItsFields(t *testing.T) {
	for _, release := range recording.WithNetworks {
		recorded, err := os.ReadFile(filepath.Join("../../provider/testdata/releases", release, "plan.json"))
		if err != nil {
			t.Fatal(err)
		}

		var plan Plan
		decoder := json.NewDecoder(bytes.NewReader(recorded))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&plan); err != nil || len(plan.Resources) != 1 || plan.Resources[0].Action != Update {
			t.Errorf("%s: got %+v and %v, want one update", release, plan, err)
		}
	}
}
