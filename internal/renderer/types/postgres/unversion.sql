-- Runs in each database of the old version's copy, if the new version doesn't know the versions of columns (pg_attver).

-- A stored value of a row type has its version too. Without that of its columns, later minor releases would refuse to read it.
do $$
declare
	names text;
begin
	with recursive parts (whole, part) as (
		select oid, typelem from pg_type
		union all select oid, typbasetype from pg_type
		union all select rngtypid, rngsubtype from pg_range
		union all select rngmultitypid, rngsubtype from pg_range
		union all select pg_type.oid, atttypid from pg_type join pg_attribute on attrelid = typrelid
	), versioned (type) as (
		select pg_type.oid from pg_type join pg_attribute on attrelid = typrelid where attrelid >= 16384 and attoptions::text like '%pg_attver=%'
		union select whole from parts join versioned on part = type
	)
	select string_agg(format('%s.%I', attrelid::regclass, attname), ', ') into names
	from pg_attribute join pg_class on pg_class.oid = attrelid
	where relkind in ('r', 'm', 'i') and atttypid in (select type from versioned);

	if names is not null then
		raise 'the new image is an earlier build than PostgreSQL %, and lacks its format for the row types in %. '
			'Use the latest minor release of the new version',
			split_part(current_setting('server_version'), ' ', 1), names;
	end if;
end $$;

update pg_attribute set attoptions = (select array_agg(one) from unnest(attoptions) one where one not like 'pg_attver=%')
where attrelid >= 16384 and attoptions::text like '%pg_attver=%';
