-- Prints one line for each way in which the primary no longer protects the data: a key, a tab, and a sentence.
select 'setting ' || name || E'\t' || name || ' is ' || setting || ', so a crash or a failover can lose acknowledged writes. '
	|| 'Run `ALTER SYSTEM RESET ' || name || '` on each server, or set it in params.postgresql if you mean it'
from pg_settings
where (name, setting) in (('fsync', 'off'), ('full_page_writes', 'off'), ('synchronous_commit', 'off'), ('synchronous_commit', 'local'));

select E'synchronous standby\t' || 'no standby is synchronous, so a failover is impossible and new commits may be on one disk only. '
	|| 'Check whether the standbys have the tag nosync'
from pg_stat_replication
where state = 'streaming' and application_name ~ '-g[0-9]+$'
having min(backend_start) < now() - interval '1 minute' and not bool_or(sync_state in ('sync', 'quorum'));

select E'archive\t' || 'archiving the WAL fails at ' || last_failed_wal || ', so the archive falls behind and the WAL fills the volume. '
	|| 'The log of PostgreSQL has the cause'
from pg_stat_archiver
where current_setting('archive_mode') <> 'off' and last_failed_time > coalesce(last_archived_time, '-infinity');

select E'checksums\t' || 'PostgreSQL has found damaged pages ' || sum(checksum_failures) || ' times. '
	|| 'Switch over to another member, delete this instance, and apply'
from pg_stat_database
having sum(checksum_failures) > 0;

select E'wraparound\t' || 'the oldest transaction ID is ' || max(age(datfrozenxid)) || ' transactions old, and writes stop at about 2 billion. '
	|| 'End old transactions, drop unused replication slots, and run VACUUM'
from pg_database
having max(age(datfrozenxid)) > 1200000000;

select 'lost slot ' || slot_name || E'\t' || 'the logical replication slot ' || slot_name || ' has lost its WAL, so its subscriber gets no more changes. '
	|| 'Drop the slot, and subscribe again'
from pg_replication_slots
where slot_type = 'logical' and wal_status = 'lost';
