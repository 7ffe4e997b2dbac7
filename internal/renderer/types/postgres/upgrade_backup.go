package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
)

// startBackup starts an online backup if possible, and prints whether it did. A temporary replication slot retains the WAL.
const startBackup = `set idle_session_timeout = 0;
select current_setting('wal_level') <> 'minimal' and count(*) < current_setting('max_replication_slots')::int as possible from pg_replication_slots \gset
\if :possible
	select pg_create_physical_replication_slot('homelab_ops_upgrade_' || pg_backend_pid(), true, true) \gset
	select pg_backup_start('rehearsal of a major upgrade', true) as began \gset
\else
	checkpoint;
\endif
select to_json(:'possible'::bool);`

// stopBackup ends the backup, and prints its label and the WAL segments needed to restore it.
const stopBackup = `select lsn as ended, labelfile from pg_backup_stop(false) \gset
select json_build_object('label', :'labelfile', 'segments', array(
	select name from pg_ls_waldir() where length(name) = 24 and name collate "C" between pg_walfile_name(:'began') and pg_walfile_name(:'ended')));`

// cloneOnline copies the running server's volumes during an online backup, so the copy is consistent on any storage driver. If the
// server's settings rule out a backup, the copy is crash-consistent at best. Killing the provider closes psql, which ends the backup.
func (c *converter) cloneOnline(ctx context.Context) error {
	session, err := c.Dial(ctx, c.old.command("sql"))
	if err != nil {
		return fmt.Errorf("could not start psql in %s: %w", c.Writer, err)
	}
	defer func() { _ = session.Close() }()
	defer context.AfterFunc(ctx, func() { _ = session.Close() })()
	results := json.NewDecoder(session)
	query := func(statements string, result any) error {
		fmt.Fprintln(session, statements) // no error check: if psql has failed, Decode reports why
		if err := results.Decode(result); err != nil {
			return fmt.Errorf("could not take an online backup of %s: %w", c.Writer, errors.Join(context.Cause(ctx), err))
		}
		return nil
	}
	var begun bool
	if err := query(startBackup, &begun); err != nil {
		return err
	}
	if err := c.Clone(ctx); err != nil || !begun {
		return err
	}
	var backup struct {
		Label    string
		Segments []string
	}
	if err := query(stopBackup, &backup); err != nil {
		return err
	}
	if _, err := c.root.call(ctx, "the preparation of the copy", "label_backup", backup.Label); err != nil {
		return err
	}
	paths := map[string]string{}
	for _, name := range backup.Segments {
		file := path.Join(dataDir(c.App), "pg_wal", name)
		paths[file] = file
	}
	return c.Copy(ctx, paths)
}
