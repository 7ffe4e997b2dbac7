-- Returns one row for each way in which a member no longer protects the data: a key, and a sentence.
set wsrep_sync_wait = 0;
select 'replication' as risk, 'wsrep_on is OFF, so its writes reach no other member. Restart the instance' as sentence
from dual where not @@global.wsrep_on
union all
select 'flush', 'innodb_flush_log_at_trx_commit is not 1, so a power failure can lose acknowledged writes. Restart the instance'
from dual where @@global.innodb_flush_log_at_trx_commit <> 1
union all
select 'quorum', 'pc.ignore_sb or pc.ignore_quorum is on, so a split cluster accepts writes on both sides. Remove it from wsrep_provider_options'
from dual where @@global.wsrep_provider_options regexp 'pc[.]ignore_(sb|quorum) = (true|1|yes|on)'
union all
select 'tables', concat('Galera does not replicate ', count(*), ' tables, such as ', min(concat(table_schema, '.', table_name)),
	', and an update may lose their rows. Convert them with ALTER TABLE ... ENGINE=InnoDB')
from information_schema.tables
where table_type = 'BASE TABLE' and engine in ('MyISAM', 'Aria', 'CSV', 'ARCHIVE')
	and table_schema not in ('mysql', 'sys', 'information_schema', 'performance_schema')
having count(*) > 0;
