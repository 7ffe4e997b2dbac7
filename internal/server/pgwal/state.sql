-- Moves the slot forward to :released, and describes the server. The time is taken before the position, so the WAL up to that position has
-- every commit from before that time.
select statement_timestamp() as now, pg_is_in_recovery() as standby \gset
\if :standby
	select pg_last_wal_replay_lsn() as position, '00000000' as timeline \gset
\else
	select pg_current_wal_flush_lsn() as position, left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) as timeline \gset
\endif

select count(pg_replication_slot_advance(slot_name, target)) from pg_replication_slots, least(:'released'::pg_lsn, :'position') as target
where slot_name = :'slot' and restart_lsn < target \gset

select json_build_object(
	'now', :'now'::timestamptz,
	'standby', :'standby'::bool,
	'position', :'position'::pg_lsn - '0/0',
	'timeline', ('x' || :'timeline')::bit(32)::int,
	'history', pg_read_file('pg_wal/' || :'timeline' || '.history', 0, 10000000, true),
	'checkpoint', (select checkpoint_lsn - '0/0' from pg_control_checkpoint()),
	'segment_size', (select setting::bigint from pg_settings where name = 'wal_segment_size'),
	'slot', (select restart_lsn - '0/0' from pg_replication_slots where slot_name = :'slot'),
	'has_limit', (select source <> 'default' from pg_settings where name = 'max_slot_wal_keep_size'),
	'off', case
		when current_setting('server_version_num')::int < 130000 then 'PostgreSQL is older than version 13'
		when current_setting('wal_level') = 'minimal' then 'wal_level is minimal'
		when current_setting('max_replication_slots') = '0' then 'max_replication_slots is 0'
	end
);
