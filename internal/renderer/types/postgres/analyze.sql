-- Rough statistics for the first queries. Complete statistics follow after the downtime. From version 18, pg_upgrade keeps the statistics.
-- Errors are ignored: without a network, a table with a foreign partition can't be analyzed.
\set ON_ERROR_STOP off
set default_statistics_target = 1;
select 'analyze' where current_setting('server_version_num')::int < 180000 \gexec
