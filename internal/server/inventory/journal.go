package inventory

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// JournalApps returns the Apps that the journal on an instance concerns.
func JournalApps(raw *incus.Instance) []string {
	return strings.FieldsFunc(raw.Config[app.KeyJournalApps], func(r rune) bool { return r == ',' })
}

// journalOf returns the instance, of any App, that has a journal about the named App; nil for none.
func (l List) journalOf(name string) *incus.Instance {
	for n := range l.instances {
		if slices.Contains(JournalApps(&l.instances[n]), name) {
			return &l.instances[n]
		}
	}
	return nil
}

// NewestGeneration returns the highest generation of the App's active instances, or -1 if there are none.
func (a App) NewestGeneration() int {
	newest := -1
	for _, r := range a.Replicas {
		if r.Active != nil {
			newest = max(newest, r.Active.Tags.Generation)
		}
	}
	return newest
}

// ExchangeKey is the tag of an instance from which a volume is detached while package volume replaces it with a clone.
const ExchangeKey = app.TagPrefix + "exchange"

// withExchangedVolumes returns the devices of an instance, including those that an interrupted exchange has detached.
func withExchangedVolumes(raw *incus.Instance, devices map[string]map[string]string) map[string]map[string]string {
	var x struct {
		Devices map[string]map[string]string `json:"devices"`
	}
	if text := raw.Config[ExchangeKey]; text == "" || json.Unmarshal([]byte(text), &x) != nil || len(x.Devices) == 0 {
		return devices
	}
	maps.Copy(x.Devices, devices)
	return x.Devices
}

// WasInterrupted reports whether the App has what an apply leaves if it doesn't end. It needs an App that was just read from the server.
func (a App) WasInterrupted() bool {
	for _, r := range a.Replicas {
		stopping := r.Active != nil && (r.Active.Suspended || r.Active.RestartsPaused)
		if stopping || r.Candidate != nil || len(r.Retired) > 0 {
			return true
		}
	}
	return a.Journal != nil || len(a.Pending) > 0 || len(a.Returning()) > 0
}
