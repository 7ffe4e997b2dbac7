package pgwal

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
)

// This file manages the replication slots that hold the WAL. Each homelabops_backup has a slot of its own on each server, so that a standby still has the
// WAL when it becomes the primary.

// State describes a server at one moment.
type State struct {
	Now         time.Time       `json:"now"` // by the server's clock, which also dates its commits
	IsStandby   bool            `json:"standby"`
	Position    wal.LSN         `json:"position"`   // how far the WAL is on disk, or for a standby, replayed
	Timeline    uint32          `json:"timeline"`   // 0 for a standby
	History     string          `json:"history"`    // the timeline's history file
	Checkpoint  wal.LSN         `json:"checkpoint"` // the start of the latest checkpoint's record
	SegmentSize wal.SegmentSize `json:"segment_size"`

	Slot     wal.LSN `json:"slot"`      // from where on the slot holds the WAL; 0 if there is no slot
	HasLimit bool    `json:"has_limit"` // max_slot_wal_keep_size is set
	Off      string  `json:"off"`       // why the server can't have a slot; empty if it can
}

// Held returns how many bytes of WAL the slot holds.
func (s State) Held() uint64 {
	if s.Slot == 0 || s.Slot > s.Position {
		return 0
	}
	return uint64(s.Position - s.Slot)
}

func slotOf(backupName string) string {
	return postgres.BackupSlotPrefix + strings.ReplaceAll(backupName, "-", "_")
}

// dropStatement drops the slots that have exceeded their limit, and those of all backups but the ones in :kept.
const dropStatement = `select count(pg_drop_replication_slot(slot_name)) from pg_replication_slots as slot
where starts_with(slot_name, '` + postgres.BackupSlotPrefix + `') and not active
	and (slot_name::text <> all(:'kept'::text[]) or to_jsonb(slot) ->> 'wal_status' = 'lost') \gset
`

func keptVariable(backupNames []string) string {
	var slots []string
	for _, name := range backupNames {
		slots = append(slots, slotOf(name))
	}
	return "kept={" + strings.Join(slots, ",") + "}"
}

// DropSlots drops the slots of all backups.
func (s Server) DropSlots(ctx context.Context) error {
	_, err := s.sql(ctx, dropStatement, keptVariable(nil))
	return err
}

//go:embed state.sql
var stateQuery string

// Release lets the server delete the WAL before an LSN, as far as the named backup is concerned, and returns the server's state. allNames lists all
// backups of the App. The slots of others are dropped, because restored data may bring them along.
func (s Server) Release(ctx context.Context, backupName string, allNames []string, before wal.LSN) (state State, err error) {
	text, err := s.sql(ctx, dropStatement+stateQuery, keptVariable(allNames), "slot="+slotOf(backupName), "released="+before.String())
	if err != nil {
		return state, err
	}
	if err := json.Unmarshal([]byte(text), &state); err != nil {
		return state, fmt.Errorf("could not read the state of PostgreSQL in %s: %w", s.Instance, err)
	}
	return state, nil
}

// limitScript adds a setting to the file of the data directory that PostgreSQL reads first, so that the user's own value still takes precedence.
const limitScript = `file=$1/postgresql.base.conf; [ -e "$file" ] || file=$1/postgresql.conf
grep -qxF "$2" "$file" || printf '\n%s\n' "$2" >>"$file"`

// CreateSlot creates the slot of a backup. If the server has no limit for its slots, it first gets one, so that the WAL can't fill the volume even while
// no agent runs. volumeSize is empty if it is unknown.
func (s Server) CreateSlot(ctx context.Context, backupName string, state State, volumeSize string) error {
	if !state.HasLimit {
		line := "max_slot_wal_keep_size = " + postgres.SlotLimit(volumeSize) + " # limits the WAL that waits for a backup agent"
		if _, err := s.run(ctx, "", "sh", "-c", limitScript, "sh", s.DataDir, line); err != nil {
			return err
		}
		if _, err := s.sql(ctx, "select pg_reload_conf();"); err != nil {
			return err
		}
	}

	protecting, stop := context.WithTimeout(ctx, queryTimeout)
	defer stop()
	if err := postgres.ProtectSlot(protecting, s.machine, s.Instance, slotOf(backupName)); err != nil {
		return err
	}
	_, err := s.sql(ctx, "select pg_create_physical_replication_slot(:'slot', true);", "slot="+slotOf(backupName))
	return err
}

// Crowds reports whether a slot that holds this many bytes has to give them up, because they take more space than the database has left. The limit of
// the slots alone would not protect a volume that is nearly full. free is the space in the file system. volumeSize is empty, and volumeUsed is negative,
// if it is unknown.
func Crowds(held, free uint64, volumeSize string, volumeUsed int64) bool {
	if size, err := humanize.ParseBytes(volumeSize); err == nil && volumeUsed >= 0 {
		free = min(free, size-min(size, uint64(volumeUsed)))
	}
	return held > free
}
