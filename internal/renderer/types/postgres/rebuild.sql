-- Runs in each database after pg_upgrade, before clients can write. The variables old and new contain the versions of libc and ICU.

-- Rebuild indexes whose sort order comes from a library that has changed. The versions in PostgreSQL's catalog can't show that, because
-- pg_upgrade replaces those of predefined collations. C.UTF-8 has a fixed order since glibc 2.35.
with collations as (
	select oid, collprovider::text as provider, collcollate::text as locale from pg_collation
	union all -- 100 is the collation "default"
	select 100, datlocprovider::text, datcollate from pg_database where datname = current_database()
), changed as (
	select oid from collations
	where provider = 'i' and split_part(:'old', ',', 2) <> split_part(:'new', ',', 2)
		or provider = 'c' and split_part(:'old', ',', 1) <> split_part(:'new', ',', 1) and locale not in ('C', 'POSIX')
			and (locale not ilike 'C.utf%' or split_part(:'old', ',', 1) collate "C" < 'glibc 2.35')
	-- An earlier update of the image may have changed the library. The statements below remove PostgreSQL's warning about that.
	union select oid from pg_collation where oid >= 16384 and collversion <> pg_collation_actual_version(oid)
	union select 100 from pg_database where datname = current_database() and datcollversion <> pg_database_collation_actual_version(oid)
)
select format('reindex index %s', indexrelid::regclass)
from pg_index join pg_class on pg_class.oid = indexrelid
where relkind = 'i' and indisvalid and exists (select from changed) and (
	indcollation::oid[] && array(select oid from changed)
	-- These can compare text although the index has no collation: expressions, conditions, jsonb, and row and range types of the user.
	or indexprs is not null or indpred is not null
	or exists (
		select from pg_attribute join pg_type on pg_type.oid = atttypid
		where attrelid = indexrelid and (typname in ('jsonb', '_jsonb') or atttypid >= 16384 and (typtype in ('c', 'd', 'r', 'm') or typcategory = 'A'))
	)
) \gexec

select format('alter collation %s refresh version', oid::regcollation) from pg_collation
where oid >= 16384 and collversion <> pg_collation_actual_version(oid) \gexec

select format('alter database %I refresh collation version', datname) from pg_database
where datname = current_database() and datcollversion <> pg_database_collation_actual_version(oid) \gexec

-- Rough statistics for the first queries. Complete statistics follow after the downtime. From version 18, pg_upgrade keeps the statistics.
-- Errors are ignored: without a network, a table with a foreign partition can't be analyzed.
\set ON_ERROR_STOP off
set default_statistics_target = 1;
select 'analyze' where current_setting('server_version_num')::int < 180000 \gexec
