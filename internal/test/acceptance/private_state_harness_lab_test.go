//go:build lab

package acceptance_test

import (
	"encoding/json"

	"github.com/google/go-cmp/cmp"
)

// logPrivateDrift logs what a refresh changes in the private state. Terraform counts such a change as drift, but doesn't show it.
func (c *cli) logPrivateDrift() {
	c.t.Helper()
	before := c.privateState()
	out, err := c.w.Apply(c.t.Context(), "-refresh-only")
	c.expect(0, out, err)
	c.t.Logf("a refresh changes the private state (-before +after):\n%s", cmp.Diff(before, c.privateState()))
}

// privateState returns the decoded values in the private state of all resources.
func (c *cli) privateState() []map[string]any {
	c.t.Helper()
	decode := func(text []byte, into any) {
		if err := json.Unmarshal(text, into); err != nil {
			c.t.Fatal(err)
		}
	}

	text, err := c.w.Command(c.t.Context(), "state", "pull").Output()
	if err != nil {
		c.t.Fatal(err)
	}
	var state struct {
		Resources []struct {
			Instances []struct {
				Private []byte `json:"private"`
			} `json:"instances"`
		} `json:"resources"`
	}
	decode(text, &state)

	var all []map[string]any
	for _, resource := range state.Resources {
		for _, instance := range resource.Instances {
			var encoded map[string][]byte
			if len(instance.Private) > 0 {
				decode(instance.Private, &encoded)
			}
			values := map[string]any{}
			for key, text := range encoded {
				var value any
				decode(text, &value)
				values[key] = value
			}
			all = append(all, values)
		}
	}
	return all
}
