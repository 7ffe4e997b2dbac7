package postgres

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var _ renderer.Upgrader = Renderer{}

// shell runs the functions of upgrade.sh in an instance.
type shell struct {
	inside
	uid, gid    uint32
	environment map[string]string // $BIN is the directory of the PostgreSQL binaries
}

// findServer returns a shell set up for the PostgreSQL server in an instance. It reads the port and binary directory from the running
// server, because the App's parameters may already describe the new image.
func findServer(ctx context.Context, a renderer.App, i inside) (shell, error) {
	const script = `cd "$1" && stat -c '%u %g' . && sed -n '4,5p' postmaster.pid && sed 's|/postgres\( .*\)\{0,1\}$||' postmaster.opts`
	text, err := i.sh(ctx, "find the running PostgreSQL server", script, dataDir(a))
	if err != nil {
		return shell{}, err
	}
	s := shell{inside: i}
	var port, socket, programs string
	if _, err := fmt.Sscan(text, &s.uid, &s.gid, &port, &socket, &programs); err != nil {
		return s, fmt.Errorf("could not find the running PostgreSQL server in %s: unexpected output %q", i.instance, text)
	}
	s.environment = map[string]string{
		"BIN": programs, "PGDATA": dataDir(a), "PGHOST": socket, "PGPORT": port, "PGUSER": cmp.Or(a.Environment["POSTGRES_USER"], superuser),
	}
	return s, nil
}

//go:embed upgrade.sh
var upgradeScript string

// command returns the command that runs a function of upgrade.sh.
func (s shell) command(function ...string) incus.ExecPost {
	return incus.ExecPost{Command: append([]string{"sh", "-c", upgradeScript, "sh"}, function...), Environment: s.environment, User: s.uid, Group: s.gid, Cwd: "/"}
}

// call runs a function of upgrade.sh, and returns its output.
func (s shell) call(ctx context.Context, what string, function ...string) (string, error) {
	result, err := s.machine.Exec(ctx, s.instance, s.command(function...))
	if err != nil {
		return "", fmt.Errorf("%s in %s: %w", what, s.instance, err)
	}
	if result.ExitCode != 0 {
		output := strings.TrimSpace(strings.ToValidUTF8(string(result.Stderr), "�"))
		return "", &renderer.OutputError{Message: fmt.Sprintf("%s failed in %s", what, s.instance), Instance: s.instance, Output: output}
	}
	return strings.TrimSpace(string(result.Stdout)), nil
}

// facts are the properties of a server that matter for an upgrade.
type facts struct {
	Standby       bool
	Bytes         uint64
	Rules         string // path of pg_hba.conf
	Slots         []string
	Subscriptions []string
	Tablespaces   []string
	Prepared      []string          // prepared transactions
	Environment   map[string]string // variables for upgrade.sh in the helper instance
}

const factsQuery = `select json_build_object(
	'standby', pg_is_in_recovery(),
	'bytes', (select sum(pg_database_size(oid)) from pg_database) + (select coalesce(sum(size), 0) from pg_ls_waldir()),
	'rules', current_setting('hba_file'),
	'slots', array(select slot_name || case slot_type when 'logical' then ' (logical)' else '' end from pg_replication_slots where not temporary order by 1),
	'subscriptions', array(select subname from pg_subscription order by 1),
	'tablespaces', array(select spcname from pg_tablespace where spcname not in ('pg_default', 'pg_global') order by 1),
	'prepared', array(select gid from pg_prepared_xacts order by 1),
	'environment', json_build_object(
		'PGUSER', (select rolname from pg_roles where oid = 10),
		'ENCODING', pg_encoding_to_char(encoding), 'COLLATE', datcollate, 'CTYPE', datctype,
		'CHECKSUMS', current_setting('data_checksums'),
		'WAL_MEGABYTES', (pg_size_bytes(current_setting('wal_segment_size')) / 1048576)::text,
		'SETTINGS', (select string_agg(format('%s = %L', name, setting), chr(10)) from pg_settings
			where name in ('shared_preload_libraries', 'max_connections', 'max_locks_per_transaction', 'max_prepared_transactions'))
	)) from pg_database where datname = 'template0'`

func (s shell) facts(ctx context.Context) (facts, error) {
	var f facts
	text, err := s.call(ctx, "psql", "sql", "-c", factsQuery)
	if err == nil {
		err = json.Unmarshal([]byte(text), &f)
	}
	return f, err
}

// CheckUpgrade implements renderer.Upgrader.
func (Renderer) CheckUpgrade(ctx context.Context, c renderer.Cluster) (renderer.Writer, error) {
	data, ok := c.App.VolumeAt(dataDir(c.App))
	if !ok || data.Existing != "" {
		return renderer.Writer{}, errors.New("the data must be on a volume that the App created, not on an existing volume. Create a new App with the new version, and copy the data with pg_dump")
	}
	var writers []renderer.Writer
	for _, peer := range c.Peers {
		if !peer.Active || !peer.Running {
			continue
		}
		s, err := findServer(ctx, c.App, inside{c.Machine, peer.Instance})
		if err != nil {
			return renderer.Writer{}, err
		}
		f, err := s.facts(ctx)
		if err != nil {
			return renderer.Writer{}, err
		}
		if err := f.check(c.App); err != nil {
			return renderer.Writer{}, fmt.Errorf("%s %w", peer.Instance, err)
		}
		if !f.Standby {
			writers = append(writers, renderer.Writer{Peer: peer, Volume: data, Bytes: f.Bytes})
		}
	}
	if len(writers) != 1 {
		return renderer.Writer{}, fmt.Errorf("the upgrade needs exactly one primary, but the App has %d. Try again when the cluster is healthy", len(writers))
	}
	return writers[0], nil
}

// check returns an error if the server uses a feature that an upgrade can't preserve, such as replication slots or tablespaces.
func (f facts) check(a renderer.App) error {
	// A backup agent creates its slot again by itself.
	rules, slots := singleRulesPath, slices.DeleteFunc(slices.Clone(f.Slots), isBackupSlot)
	if managed(a) {
		members := regexp.MustCompile("^" + strings.ReplaceAll(a.Name, "-", "_") + `(_[0-9]+|(_\w+)?_g[0-9]+)?$`) // Patroni names slots after instances
		rules, slots = dataDir(a)+"/pg_hba.conf", slices.DeleteFunc(slots, members.MatchString)
	}
	for _, c := range []struct {
		names  []string
		format string
	}{
		{slots, "has replication slots that would be lost: %s. Drop them with pg_drop_replication_slot, and create them again after the upgrade"},
		{f.Subscriptions, "has subscriptions that could lose their position: %s. Drop them, and create them again after the upgrade"},
		{f.Tablespaces, "has tablespaces, which the upgrade does not support: %s. Move their content to pg_default and drop them"},
		{f.Prepared, "has prepared transactions: %s. Commit them or roll them back"},
	} {
		if len(c.names) > 0 {
			return fmt.Errorf(c.format, strings.Join(c.names, ", "))
		}
	}
	const custom = "has a custom %[1]s, so PostgreSQL may ignore %[2]s. The upgrade needs that file to block clients until the new version is healthy. Remove %[1]s, apply with the old image, then upgrade"
	switch {
	case !managed(a) && len(a.Container.Command) > 0: // with Patroni, the command doesn't start PostgreSQL itself
		return fmt.Errorf(custom, "`command`", rules)
	case !managed(a) && len(a.Container.Args) > 0:
		return fmt.Errorf(custom, "`args`", rules)
	case f.Rules != rules:
		return fmt.Errorf(custom, "`hba_file`", rules)
	}
	return nil
}
