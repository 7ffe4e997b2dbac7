package postgres

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file finds the ways in which a cluster that serves its clients has stopped protecting their data. slots.go checks the disk space of slots.

//go:embed risks.sql
var risksQuery string

// patroniRisks returns the risks that Patroni reports. config is the cluster-wide configuration, and own the status of the primary.
func patroniRisks(a renderer.App, v view, config object, own status, primary string, allHealthy bool) map[string]string {
	risks := map[string]string{}
	patronictl := fmt.Sprintf("incus exec %s -- patronictl -c %s", primary, configDir)
	if v.Paused {
		risks["pause"] = fmt.Sprintf("Patroni is paused in %s, so nothing replaces a failed primary. Run `%s resume`", a.Name, patronictl)
	}
	if own.IsFailsafe {
		risks["failsafe"] = fmt.Sprintf("%s can't reach etcd, and stays the primary only while all other members respond. Repair the etcd App", primary)
	}
	for _, name := range []string{"synchronous_mode", "synchronous_mode_strict"} {
		if clusterConfig(a)[name] == true && !isEnabled(config[name]) {
			risks[name] = fmt.Sprintf("%s was turned off in Patroni, so %s can lose acknowledged writes. Run `%s edit-config --force -s %[1]s=true`",
				name, a.Name, patronictl)
		}
	}
	canTakeOver := func(m member) bool { return m.Name != primary && m.Tags["nofailover"] != true }
	if len(v.Members) > 1 && !slices.ContainsFunc(v.Members, canTakeOver) {
		risks["nofailover"] = fmt.Sprintf("all standbys of %s have the tag nofailover, so nothing replaces a failed primary. Remove the tag", a.Name)
	}
	if allHealthy && isRewindSuspended(config) {
		risks["rewind"] = fmt.Sprintf("pg_rewind is still off in %s after a forced promotion, so a failed primary can't rejoin by itself. "+
			"All members follow the primary now: run `homelabops switchover %[1]s --force` to turn it on, which changes nothing else", a.Name)
	}
	return risks
}

// serverRisks returns the risks that PostgreSQL reports on the primary, except those that the App's parameters ask for. It returns none if a query fails.
func serverRisks(ctx context.Context, c renderer.Cluster, primary inside, config object) map[string]string {
	a, risks := c.App, map[string]string{}
	text, _ := primary.run(ctx, "look for risks", psql(a, socketDir), risksQuery)
	for line := range strings.Lines(text) {
		if key, sentence, found := strings.Cut(strings.TrimSpace(line), "\t"); found {
			risks[key] = "in " + primary.instance + ", " + sentence
		}
	}
	for name := range a.Params.Texts("postgresql") {
		delete(risks, "setting "+strings.ToLower(name))
	}
	if !isEnabled(config["synchronous_mode"]) {
		delete(risks, "synchronous standby")
	}

	if a.Replicas > 1 {
		if lost, isLost := errors.AsType[slotError](checkSlots(ctx, a, primary, targets(c.Peers, primary.instance), config)); isLost {
			risks["logical slot "+lost.slot.name] = lost.Error()
		}
	}
	return risks
}
