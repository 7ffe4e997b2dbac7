package postgres

import (
	"context"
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

// risk says why an unlisted slot is in danger, and how to list it.
func (s logicalSlot) risk(primary string) string {
	quote := func(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
	return fmt.Sprintf("the logical replication slot %[1]s exists only on %[2]s, so its subscriber would miss changes after a switchover or a failover. "+
		"To have Patroni copy it to the standbys, run `incus exec %[2]s -- patronictl -c %[3]s edit-config --force -s slots.%[1]s.type=logical "+
		"-s slots.%[1]s.plugin=%[4]s -s slots.%[1]s.database=%[5]s`", s.name, primary, configDir, quote(s.plugin), quote(s.database))
}

// slotError means that a switchover or a failover would lose a logical slot.
type slotError struct {
	slot       logicalSlot
	primary    string
	isUnlisted bool // Patroni's configuration lacks the slot, so waiting doesn't help
}

func (e slotError) Error() string {
	if e.isUnlisted {
		return e.slot.risk(e.primary)
	}
	return fmt.Sprintf("the logical replication slot %s of %s has not been copied to a standby that could take over. If that lasts, check that the slot "+
		"doesn't have failover = true, which keeps Patroni 4.1 and later from copying it", e.slot.name, e.primary)
}

func (e slotError) Is(target error) bool { return e.isUnlisted && target == errManual }

// checkSlots returns a slotError unless Patroni keeps all logical slots of the primary, and each is on one of the standbys. config is the cluster-wide
// configuration.
func checkSlots(ctx context.Context, a renderer.App, primary inside, standbys []renderer.Target, config object) error {
	wanted, err := logicalSlots(ctx, a, primary)
	if err != nil || len(wanted) == 0 {
		return err
	}
	listed, _ := config["slots"].(object)
	if at := slices.IndexFunc(wanted, func(slot logicalSlot) bool { return listed[slot.name] == nil }); at >= 0 {
		return slotError{wanted[at], primary.instance, true}
	}

	for _, standby := range standbys {
		have, _ := logicalSlots(ctx, a, inside{primary.machine, standby.Instance}) // a standby that doesn't answer has none
		wanted = slices.DeleteFunc(wanted, func(slot logicalSlot) bool { return slices.Contains(have, slot) })
	}
	if len(wanted) > 0 {
		return slotError{wanted[0], primary.instance, false}
	}
	return nil
}
