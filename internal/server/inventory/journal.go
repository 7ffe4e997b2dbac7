package inventory

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file detects the traces of an interrupted apply. One of them is the journal: a tag on one instance that records what a rollout of several Apps
// would have to restore; see package restore.

// JournalApps returns the names of the Apps that are covered by the journal on an instance.
func JournalApps(raw *incus.Instance) []string {
	return strings.FieldsFunc(raw.Config[app.KeyJournalApps], func(r rune) bool { return r == ',' })
}

// journalOf returns the instance that holds a journal covering the named App, or nil. The instance may belong to another App.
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

// ExchangeKey is the tag that records an instance's detached devices while package volume exchanges one of its volumes for a clone.
const ExchangeKey = app.TagPrefix + "exchange"

// withExchangedVolumes returns the devices of an instance, including those that an interrupted exchange has detached.
func withExchangedVolumes(raw *incus.Instance, devices map[string]map[string]string) map[string]map[string]string {
	var exchange struct {
		Devices map[string]map[string]string `json:"devices"`
	}
	if text := raw.Config[ExchangeKey]; text == "" || json.Unmarshal([]byte(text), &exchange) != nil || len(exchange.Devices) == 0 {
		return devices
	}
	maps.Copy(exchange.Devices, devices)
	return exchange.Devices
}

// WasInterrupted reports whether the App shows traces of an apply that did not finish. The App must come from the server, not from Terraform's state.
func (a App) WasInterrupted() bool {
	for _, r := range a.Replicas {
		// An update turns off the automatic restarts of an old instance before it stops and suspends that instance. So does a restart.
		stopping := r.Active != nil && (r.Active.Suspended || (r.Active.RestartsPaused && r.Active.Config[app.KeyRestarting] == ""))
		if stopping || r.Candidate != nil || len(r.Retired) > 0 {
			return true
		}
	}
	hasUnfinishedCommit := len(a.Pending) > 0
	return a.Journal != nil || hasUnfinishedCommit || len(a.RestoredMembers()) > 0
}

// MayLackClients reports whether an interrupted apply or restart has not let the instance's clients in again.
func (i *Instance) MayLackClients() bool {
	return i.Config[launcher.HoldKey] != "" || i.Config[app.KeyRestarting] != ""
}
