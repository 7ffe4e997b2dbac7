package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file checks the backups and their repositories, by the statuses that the backup agents have stored.

// checkBackups raises an alert for each owner whose backup has a warning, such as a failed run. The alert is sent to external services, so it leaves
// out the cause, which may contain file names. Agents are the instances that make the backups.
func (m *Monitor) checkBackups(p project, result pollResult) {
	p.checkRepositories(result)
	for owner, names := range p.backupNamesByOwner() {
		for _, name := range names {
			agents, _ := backup.AgentsIn(p.Project, nil, name) // an agent of a later release counts as missing
			agentScope := ownerScope("backup." + name)
			scopes := []string{agentScope, scopeNodes}
			const anyNode = ""
			if _, err := agents.On(anyNode); err != nil && len(agents) > 0 { // no agent is running, which has its own alert
				result.unknownScopes[agentScope] = true
				continue
			}

			// This also counts while a member's node is offline, because the agent of the new primary has to go on.
			for _, w := range agents.LogWarnings(owner, p.OfApp(owner), m.Clock.Now()) {
				text := fmt.Sprintf("backup %s of %s %s. `terraform plan` tells more", name, owner, w.Brief)
				result.alerts[fmt.Sprintf("%s: %s of %s", w.Title, name, owner)] = Alert{Kind: kindBackup, Text: text, Scopes: scopes, grace: backupGrace}
			}

			warnings := agents.Warnings(owner, m.Clock.Now())
			if len(warnings) == 0 || p.mayBeOnOfflineNode(owner) {
				continue
			}
			text := fmt.Sprintf("backup %s of %s %s. Last good backup: %s. `terraform plan` tells more",
				name, owner, warnings[0].Brief, backup.When(agents.Statuses()[owner].LastSuccess))
			result.alerts[fmt.Sprintf("backup %s of %s", name, owner)] = Alert{Kind: kindBackup, Text: text, Scopes: scopes, grace: backupGrace}
		}
	}
}

// checkRepositories raises an alert for each repository whose latest check has failed.
func (p project) checkRepositories(result pollResult) {
	for _, name := range backup.NamesIn(p.Project) {
		agents, _ := backup.AgentsIn(p.Project, nil, name) // an agent of a later release counts as missing
		if check := agents.LastCheck(); check.Error != "" {
			text := fmt.Sprintf("the repository of backup %s has failed its check of %s, so some backups may be damaged. `terraform plan` tells more",
				name, backup.When(check.Began))
			result.alerts["repository "+name] = Alert{Kind: kindBackup, Text: text, Scopes: []string{ownerScope("backup." + name), scopeNodes}}
		}
	}
}

// incompleteBackups returns a problem for each owner whose backups lack a place that the user hasn't excluded. Only `homelabops status` shows these.
// As an alert, such a problem would stay open until the user has decided, and meanwhile hide an outage from a receiver that only knows up and down.
func (p project) incompleteBackups() (problems []string) {
	names := p.backupNamesByOwner()
	for _, owner := range slices.Sorted(maps.Keys(names)) {
		agents, _ := backup.AgentsIn(p.Project, nil, names[owner][0])
		own := p.Where(func(raw incus.Instance) bool { return ownerOf(raw.Config) == owner })
		problems = append(problems, agents.LackProblems(owner, own)...)
	}
	return problems
}

// mayBeOnOfflineNode reports whether an owner may have data on a node that doesn't respond. Incus returns no configuration for the instances on such
// a node, so they are matched by name.
func (p project) mayBeOnOfflineNode(owner string) bool {
	return slices.ContainsFunc(p.Instances, func(raw incus.Instance) bool { return raw.Unreachable() && strings.HasPrefix(raw.Name+"-", owner+"-") })
}

// backupNamesByOwner maps each owner to the names of the homelabops_backup resources that back it up.
func (p project) backupNamesByOwner() map[string][]string {
	all := map[string][]string{}
	for _, raw := range p.Instances {
		if names := app.BackupOf(raw.Config).Destinations(); len(names) > 0 && raw.Config[app.KeyPhase] == string(app.Active) {
			all[ownerOf(raw.Config)] = names
		}
	}
	return all
}
