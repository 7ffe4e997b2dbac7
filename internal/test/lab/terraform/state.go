package terraform

import (
	"context"
	"encoding/json"
	"fmt"
	"sort"
	"strings"
)

// Instance is an instance of an App in the Terraform state.
type Instance struct {
	Instance string `json:"instance"`
	Node     string `json:"node"`
	Version  string `json:"version"`
	Status   string `json:"status"`
	IPv4     string `json:"ipv4"`
}

// Instances returns the instances of all Apps in the state, by App name and replica key.
func (w *Workspace) Instances(ctx context.Context) (map[string]map[string]Instance, error) {
	cmd := w.Command(ctx, "show", "-json", "-no-color")
	text, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("terraform show: %w", err)
	}
	var state struct {
		Values struct {
			RootModule struct {
				Resources []struct {
					Type   string `json:"type"`
					Values struct {
						Name      string              `json:"name"`
						Instances map[string]Instance `json:"instances"`
					} `json:"values"`
				} `json:"resources"`
			} `json:"root_module"`
		} `json:"values"`
	}
	if err := json.Unmarshal(text, &state); err != nil {
		return nil, fmt.Errorf("read output of terraform show: %w", err)
	}
	all := map[string]map[string]Instance{}
	for _, r := range state.Values.RootModule.Resources {
		if r.Type == "homelabops_app" {
			all[r.Values.Name] = r.Values.Instances
		}
	}
	return all, nil
}

// Line formats the instances of an App as "web-0-g1 (1.1.0), web-1-g1 (1.1.0)".
func Line(instances map[string]Instance) string {
	var all []string
	for _, m := range instances {
		all = append(all, fmt.Sprintf("%s (%s)", m.Instance, m.Version))
	}
	sort.Strings(all)
	return strings.Join(all, ", ")
}
