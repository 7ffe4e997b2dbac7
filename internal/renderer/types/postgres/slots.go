package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file limits how much write-ahead log (WAL) the primary keeps for its standbys. A replication slot makes the primary keep all WAL that a standby has
// not received yet. Without a limit, a standby that has stopped streaming fills the primary's volume. With a limit, only that standby is lost, and the next
// apply rebuilds it.

const (
	slotLimitSetting = "max_slot_wal_keep_size"
	// fallbackSlotLimitMiB is the limit if the size of the data volume is unknown.
	fallbackSlotLimitMiB = 4096
)

// SlotLimit returns the provider's default for max_slot_wal_keep_size, which is a quarter of the data volume's size.
func SlotLimit(volumeSize string) string {
	size, err := humanize.ParseBytes(volumeSize)
	if err != nil || size == 0 {
		return fmt.Sprintf("%dMB", fallbackSlotLimitMiB)
	}
	return fmt.Sprintf("%dMB", size/4/humanize.MiByte)
}

// limitSlots adds the limit to Patroni's cluster-wide configuration, unless a limit is set there already. A value in params.postgresql still takes
// precedence, because Patroni prefers a server's own files. The limit is not written to a file, because that would change the hashes of deployed Apps.
//
// limitSlots retries, because a new cluster may have no configuration yet, and it is called for all of the cluster's servers at the same time.
func (r Renderer) limitSlots(ctx context.Context, a renderer.App, p patroni) (err error) {
	for range settleAttempts {
		if err = addSlotLimit(ctx, a, p); err == nil || r.wait(ctx, checkInterval) != nil {
			break
		}
	}
	return err
}

func addSlotLimit(ctx context.Context, a renderer.App, p patroni) error {
	config, err := p.config(ctx)
	if err != nil {
		return err
	}

	server, _ := config["postgresql"].(object)
	parameters, _ := server["parameters"].(object)
	if parameters[slotLimitSetting] != nil {
		return nil
	}
	data, _ := a.VolumeAt(a.Params.String("data_path"))
	return p.change(ctx, object{"postgresql": object{"parameters": object{slotLimitSetting: SlotLimit(data.Size)}}})
}

// slotsQuery prints the limit in MiB (-1 for none), followed by a line for each slot with its name and the bytes of WAL that it retains.
const slotsQuery = `select setting from pg_settings where name = '` + slotLimitSetting + `';
select slot_name || ' ' || pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn) from pg_replication_slots where restart_lsn is not null;`

// inspectSlots returns a risk for each slot that retains more than half of the limit, and a warning if there is no limit. It finds nothing if the query
// fails.
func inspectSlots(ctx context.Context, a renderer.App, primary inside) (risks map[string]string, warnings app.Warnings) {
	text, err := primary.run(ctx, "read the replication slots", psql(a, socketDir), slotsQuery)
	first, slots, _ := strings.Cut(text, "\n")
	var limit int64
	if _, scanErr := fmt.Sscan(first, &limit); err != nil || scanErr != nil {
		return map[string]string{}, nil
	}

	if limit < 0 {
		limit = fallbackSlotLimitMiB
		if _, isChosen := sortSettings(a.Params.Texts("postgresql")).reloadable[slotLimitSetting]; !isChosen && a.Replicas > 1 {
			warnings.Addf("WAL has no limit", "a standby that stops streaming can fill the volume of the primary. The next update that replaces "+
				"the instances sets a limit. To set it now without a restart, add %s to params.postgresql, with about a quarter of the volume's size.",
				slotLimitSetting)
		}
	}

	risks = map[string]string{}
	for line := range strings.Lines(slots) {
		var name string
		var kept int64
		// The status of a backup reports the WAL behind its slot.
		if _, err := fmt.Sscan(line, &name, &kept); err == nil && !isBackupSlot(name) && kept > limit*humanize.MiByte/2 {
			risks["slot "+name] = fmt.Sprintf("WAL piles up in %s behind the replication slot %s. It keeps %s, because its standby or "+
				"subscriber is slow or gone", primary.instance, name, humanize.IBytes(uint64(kept)))
		}
	}
	return risks, warnings
}
