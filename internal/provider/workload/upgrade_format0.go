package workload

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
)

// This file converts state in format 0, the first version of the stored data (see app.Format).

// rawObject holds the undecoded attributes of a state, or of an object in a state.
type rawObject map[string]json.RawMessage

func (f rawObject) text(name string) (text string) {
	_ = json.Unmarshal(f[name], &text) // empty if null
	return text
}

func (f rawObject) isNull(name string) bool { return f[name] == nil || string(f[name]) == "null" }

func (f rawObject) set(name string, value any) {
	f[name], _ = json.Marshal(value) // can't fail: callers pass only strings and valid JSON
}

// upgradeUnversioned converts a state from schema version 0. Releases with format 0 and with format 1 have both used that schema version, so the format
// has to be recognized from the attributes.
func upgradeUnversioned(state rawObject) error {
	var rollout rawObject
	if text := state["rollout_plan"]; text != nil {
		if err := json.Unmarshal(text, &rollout); err != nil {
			return err
		}
	}
	if _, isFormat0 := rollout["steps"]; isFormat0 { // in schema version 0, only format 0 has stored the steps
		// The keys are format 0's names for the strategies. "in-place" exists in both formats, with different meanings.
		renamed := map[string]string{"hot": "in-place", "in-place": "recreate"}
		if strategy, ok := renamed[rollout.text("strategy")]; ok {
			rollout.set("strategy", strategy)
		}
		if rollout.text("change") == "create" {
			rollout.set("strategy", "create")
		}
		delete(rollout, "steps")
	}
	state.set("rollout_plan", rollout)

	if class := state.text("class"); class != "" {
		state.set("class", strings.TrimLeft(class, "123456 ")) // format 0 numbered the classes, as in "6 exclusive"
	}

	for former, name := range map[string]string{"members": "instances", "per_member": "overrides"} {
		if value, has := state[former]; has && state.isNull(name) {
			state[name] = value
		}
		delete(state, former)
	}
	return nil
}

// loadFormat0Takeover reads a Takeover, the record of an imported instance, from the private state key that format 0 used.
func loadFormat0Takeover(ctx context.Context, from outcome.Private) (Takeover, diag.Diagnostics) {
	var found struct {
		Takeover
		Unclaimed bool `json:"unclaimed"`
	}
	_, diags := outcome.Load(ctx, from, "found", &found)
	found.Pending = found.Unclaimed // format 0 called this field "unclaimed": the instance doesn't have the provider's tags yet
	return found.Takeover, diags
}
