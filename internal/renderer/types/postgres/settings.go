package postgres

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// PostgreSQL settings fall into four groups (see the settings type), depending on whether Patroni treats them as cluster-wide
// (https://patroni.readthedocs.io/en/latest/patroni_configuration.html) and whether PostgreSQL can reload them.
// Changing a startup-only setting (context "postmaster" in pg_settings) replaces the instance. That way the plan shows the
// switchover, and an invalid value affects only the candidate.

// managedSettings are reserved for Patroni and the provider.
var managedSettings = []string{
	"listen_addresses", "port", "cluster_name", "hot_standby", "wal_log_hints", "wal_keep_segments", "data_directory", "config_file", "hba_file",
	"ident_file", "external_pid_file", "synchronous_standby_names", "unix_socket_directories", "archive_cleanup_command",
	"pause_at_recovery_target", "primary_conninfo", "primary_slot_name", "promote_trigger_file", "restore_command", "standby_mode", "trigger_file",
}

// shared are settings that must be the same on all servers. Patroni takes them only from its cluster-wide
// configuration, and PostgreSQL reads them at startup.
var shared = []string{
	"max_connections", "max_locks_per_transaction", "max_prepared_transactions", "max_replication_slots", "max_wal_senders", "max_worker_processes",
	"track_commit_timestamp", "wal_level",
}

// slots is the default for max_replication_slots. Patroni 4 keeps a removed member's slot for member_slots_ttl, so a few quick
// rollouts would exhaust Patroni's default of 10. A replacement takes at least 10 s, so with the default member_slots_ttl (5m)
// and ttl (30s), at most 33 stale slots exist at once. An unused slot costs only a few hundred bytes.
const slots = "64"

// sharedReloadable is the shared setting that a running server can reload.
const sharedReloadable = "wal_keep_size"

// atStart are settings that may differ between servers and that PostgreSQL 13 to 18 reads only at startup.
var atStart = []string{
	"archive_mode", "autovacuum_freeze_max_age", "autovacuum_max_workers", "autovacuum_multixact_freeze_max_age", "autovacuum_worker_slots", "bonjour",
	"bonjour_name", "commit_timestamp_buffers", "data_sync_retry", "debug_io_direct", "dynamic_shared_memory_type", "event_source", "huge_page_size",
	"huge_pages", "io_max_combine_limit", "io_max_concurrency", "io_method", "jit_provider", "logging_collector", "max_active_replication_origins",
	"max_files_per_process", "max_logical_replication_workers", "max_notify_queue_pages", "max_pred_locks_per_transaction",
	"min_dynamic_shared_memory", "multixact_member_buffers", "multixact_offset_buffers", "notify_buffers", "old_snapshot_threshold",
	"reserved_connections", "serializable_buffers", "shared_buffers", "shared_memory_type", "shared_preload_libraries", "subtransaction_buffers",
	"superuser_reserved_connections", "track_activity_query_size", "transaction_buffers", "unix_socket_group", "unix_socket_permissions", "wal_buffers",
	"wal_decode_buffer_size",
}

// settings are an App's settings, grouped by scope and by when PostgreSQL reads them.
type settings struct {
	shared           map[string]string // cluster-wide, read at startup
	sharedReloadable map[string]string // cluster-wide, reloadable
	atStart          map[string]string // per server, read at startup
	reloadable       map[string]string // per server, reloadable
}

func sortSettings(given map[string]string) settings {
	s := settings{map[string]string{"max_replication_slots": slots}, map[string]string{}, map[string]string{}, map[string]string{}}
	for name, value := range given {
		name = strings.ToLower(name)
		to := s.reloadable
		switch {
		case slices.Contains(shared, name):
			to = s.shared
		case name == sharedReloadable:
			to = s.sharedReloadable
		case slices.Contains(atStart, name):
			to = s.atStart
		}
		to[name] = value
	}
	return s
}

// checkSettings returns an error for invalid settings and for those that the user can't set.
func checkSettings(v any) error {
	given := v.(map[string]any)
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		lower := strings.ToLower(name)
		switch {
		case slices.Contains(managedSettings, lower) || strings.HasPrefix(lower, "recovery_"):
			return fmt.Errorf("contains %q, which can't be set here: remove it", name)
		case seen[lower]:
			return fmt.Errorf("contains %q twice: setting names are not case-sensitive", lower)
		case !settingName(lower):
			return fmt.Errorf("contains %q, which is not a valid setting name", name)
		case strings.ContainsAny(given[name].(string), "\r\n"):
			return fmt.Errorf("has a line break in the value of %q", name)
		}
		seen[lower] = true
	}
	return nil
}

func settingName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '_' && r != '.'
	})
}
