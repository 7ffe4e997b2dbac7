package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file protects the slots of logical replication. A slot exists only on the server on which it was created, and a subscriber that loses its slot
// misses changes. Patroni copies a slot to the standbys only if its cluster-wide configuration lists the slot. The provider doesn't list slots by itself,
// because Patroni would then recreate a slot that its subscriber has dropped, and the WAL would pile up behind it.

// logicalSlot is a slot of logical replication that is meant to last.
type logicalSlot struct{ name, plugin, database string }

// logicalSlotsQuery leaves out the slots with which a subscriber copies its tables at first.
const logicalSlotsQuery = `select slot_name || ' ' || plugin || ' ' || database from pg_replication_slots
where slot_type = 'logical' and not temporary and slot_name !~ '^pg_[0-9]+_sync_' order by 1;`

func logicalSlots(ctx context.Context, a renderer.App, server inside) (all []logicalSlot, err error) {
	text, err := server.run(ctx, "read the slots of logical replication", psql(a, socketDir), logicalSlotsQuery)
	for line := range strings.Lines(text) {
		if words := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 3); len(words) == 3 {
			all = append(all, logicalSlot{words[0], words[1], words[2]})
		}
	}
	return all, err
}

// unlistedSlots returns the logical slots of the primary that Patroni doesn't copy to the standbys. config is the cluster-wide configuration.
func unlistedSlots(ctx context.Context, a renderer.App, primary inside, config object) (unlisted []logicalSlot, err error) {
	all, err := logicalSlots(ctx, a, primary)
	listed, _ := config["slots"].(object)
	for _, slot := range all {
		if listed[slot.name] == nil {
			unlisted = append(unlisted, slot)
		}
	}
	return unlisted, err
}

// risk says why an unlisted slot is in danger, and how to list it.
func (s logicalSlot) risk(primary string) string {
	quote := func(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
	return fmt.Sprintf("the logical replication slot %[1]s exists only on %[2]s, so its subscriber would miss changes after a switchover or a failover. "+
		"To have Patroni copy it to the standbys, run `incus exec %[2]s -- patronictl -c %[3]s edit-config --force -s slots.%[1]s.type=logical "+
		"-s slots.%[1]s.plugin=%[4]s -s slots.%[1]s.database=%[5]s`", s.name, primary, configDir, quote(s.plugin), quote(s.database))
}

// checkSlotsAreListed returns an error if a switchover would lose a logical slot, because Patroni doesn't copy it.
func checkSlotsAreListed(ctx context.Context, a renderer.App, primary inside, config object) error {
	unlisted, err := unlistedSlots(ctx, a, primary, config)
	if err != nil || len(unlisted) == 0 {
		return err
	}
	return fmt.Errorf("%w: %s", errManual, unlisted[0].risk(primary.instance))
}

// checkSlotsAreCopied returns an error unless the primary's logical slots are listed, and one of the standbys has them all.
func checkSlotsAreCopied(ctx context.Context, c renderer.Cluster, primary inside, config object) error {
	if err := checkSlotsAreListed(ctx, c.App, primary, config); err != nil {
		return err
	}
	if listed, _ := config["slots"].(object); len(listed) == 0 {
		return nil
	}

	wanted, err := logicalSlots(ctx, c.App, primary)
	if err != nil {
		return err
	}
	for _, standby := range targets(c.Peers, primary.instance) {
		if err = checkHasSlots(ctx, c.App, inside{c.Machine, standby.Instance}, wanted); err == nil {
			break
		}
	}
	return err
}

var errNotCopied = errors.New("doesn't have the logical replication slot")

const notCopiedAdvice = "If that lasts, check that the slot doesn't have failover = true, which keeps Patroni 4.1 and later from copying it"

// checkHasSlots returns an error unless Patroni has copied all logical slots of the primary to a standby.
func checkHasSlots(ctx context.Context, a renderer.App, standby inside, wanted []logicalSlot) error {
	if len(wanted) == 0 {
		return nil
	}
	have, err := logicalSlots(ctx, a, standby)
	if err != nil {
		return err
	}
	for _, slot := range wanted {
		if !slices.Contains(have, slot) {
			return fmt.Errorf("%s %w %s yet. %s", standby.instance, errNotCopied, slot.name, notCopiedAdvice)
		}
	}
	return nil
}
