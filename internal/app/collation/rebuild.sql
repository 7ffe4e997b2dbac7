-- Prints the indexes of a database whose sort order comes from a library that has changed. If the variable rebuild is true, it also rebuilds them.
-- It fails if the new order has put a row outside the bounds of its partition.
--
-- The variables old and new contain the versions of libc and ICU, separated by a comma. They are needed because PostgreSQL's catalog doesn't always show
-- a change: it has a version for the default collation only since PostgreSQL 15, and pg_upgrade replaces the versions of predefined collations.
select current_setting('server_version_num')::int >= 150000 as has_default_version \gset

-- A version is null with musl, so "is distinct from" is needed to notice a change from or to Alpine.
select array(
	select oid from pg_collation
	where collprovider <> 'd' and (oid >= 16384 or oid in (select unnest(indcollation::oid[]) from pg_index))
		and collversion is distinct from pg_collation_actual_version(oid)
\if :has_default_version
	union select 100 from pg_database -- 100 is the collation "default"
	where datname = current_database() and datcollversion is distinct from pg_database_collation_actual_version(oid)
\endif
) as outdated \gset

with collations as (
	select oid, collprovider::text as provider, collcollate::text as locale from pg_collation
	union all
	select 100, coalesce(to_jsonb(pg_database) ->> 'datlocprovider', 'c'), datcollate from pg_database where datname = current_database()
)
select array(
	select oid from collations
	where provider = 'i' and split_part(:'old', ',', 2) <> split_part(:'new', ',', 2)
		or provider = 'c' and split_part(:'old', ',', 1) <> split_part(:'new', ',', 1) and locale not in ('C', 'POSIX')
			-- C.UTF-8 has a fixed order since glibc 2.35.
			and (locale not ilike 'C.utf%' or split_part(:'old', ',', 1) collate "C" < 'glibc 2.35')
	union select unnest(:'outdated'::oid[])
) as changed \gset

select format('reindex index %s', indexrelid::regclass)
from pg_index join pg_class on pg_class.oid = indexrelid
where relkind = 'i' and relpersistence <> 't' and indisvalid and cardinality(:'changed'::oid[]) > 0 and (
	indcollation::oid[] && :'changed'::oid[]
	-- These can compare text although the index has no collation: expressions, conditions, jsonb, and row and range types of the user.
	or indexprs is not null or indpred is not null
	or exists (
		select from pg_attribute join pg_type on pg_type.oid = atttypid
		where attrelid = indexrelid and (typname in ('jsonb', '_jsonb') or atttypid >= 16384 and (typtype in ('c', 'd', 'r', 'm') or typcategory = 'A'))
	)
) \g

\if :rebuild
\gexec
\endif

-- Queries look for a row only in the partition whose bounds contain it, so they would miss such a row. Moving it could fire the user's triggers.
-- The check has no WHERE clause, because PostgreSQL would answer that from the bounds or from a wrong index.
with recursive partitions as (
	select inhrelid from pg_inherits join pg_partitioned_table on partrelid = inhparent
	where partstrat = 'r' and partcollation::oid[] && :'changed'::oid[]
	union select pg_inherits.inhrelid from pg_inherits join partitions on inhparent = partitions.inhrelid
)
select format('do %L', format(E'#variable_conflict use_column\nbegin if not (select bool_and(%s) from only %s) then raise using message = %L; end if; end',
	bounds, inhrelid::regclass,
	format('the new sort order puts rows of %s outside the bounds of their partition. '
		'Use an image of the previous distribution, or partition the table with COLLATE "C"', inhrelid::regclass)))
from partitions join pg_class on pg_class.oid = inhrelid, pg_get_partition_constraintdef(inhrelid) as bounds
where relkind = 'r' and bounds is not null
	and (relpersistence = 'p' or relpersistence = 'u' and not pg_is_in_recovery()) \gexec

\if :rebuild
-- Record the new versions last, so that an interrupted rebuild is repeated. REFRESH VERSION would refuse a change from or to null.
select cardinality(:'outdated'::oid[]) > 0 as has_outdated \gset
\if :has_outdated
update pg_collation set collversion = pg_collation_actual_version(oid) where oid = any (:'outdated'::oid[]) and collprovider <> 'd';
\if :has_default_version
update pg_database set datcollversion = pg_database_collation_actual_version(oid) where datname = current_database() and 100 = any (:'outdated'::oid[]);
\endif
\endif
\endif
