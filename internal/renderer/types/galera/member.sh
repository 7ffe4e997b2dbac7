#!/bin/bash
# Written by homelabops. Runs MariaDB as a member of a Galera cluster.
#
#   member run      runs MariaDB and restarts it if necessary
#   member status   succeeds if this member is synced; otherwise prints the reason, and exits with 3 if the member is catching up,
#                   with 4 if it is broken, and otherwise with 1
#   member vote N   gives this member N votes, if it has joined without one
#   member check    checks the image and the configuration
#   member sql      runs SQL as root
#
# Each member reports its state to the others on port 4569, as one line:
#
#   primary LIST ADDRESS UUID STATE              it is in the primary component: others can join
#   waiting LIST ADDRESS UUID SEQNO RANK START   MariaDB is stopped, and its data ends at transaction SEQNO
#
# LIST contains the addresses of all members. RANK is 0 without data, 1 if Galera has marked the data as unsafe, otherwise 2.
# RANK "unknown" keeps all members from bootstrapping. So does any other line, which is a text for the user.
# START is TIME/VIEW/SIZE: when the member began to wait, and the ID and the size of the last primary component that it was in.
# SIZE is 0 if the member doesn't know that component, or may lack earlier transactions. The script of earlier releases sends only TIME, and needs seven words.
# STATE is Galera's, such as "Synced". The check "galera" of the App type haproxy reads it.
#
# The file "position" contains SEQNO and RANK for Terraform's plan. It exists only while MariaDB is stopped.
export PATH=$PATH:/usr/sbin:/usr/bin LC_ALL=C
etc=/etc/homelab-ops/galera run=/run/homelab-ops/galera data=/var/lib/mysql/galera
none=00000000-0000-0000-0000-000000000000
client=(--no-defaults --user=root --socket=/run/mysqld/mysqld.sock)
pid=

report() { echo "$*" >$run/next && mv $run/next $run/state; }
ask() { timeout 2 socat -u "TCP4:$1:4569" - 2>/dev/null | grep -m 1 . || echo "$1 does not answer"; }
saved() { sed -n "s/^$1: *//p" $data/grastate.dat 2>/dev/null; }

# is_member reads this member's address and the list, which the provider writes.
is_member() { read -r self list 2>/dev/null <$etc/members && [ -n "$list" ]; }

# query reads Galera's status.
query() {
	read -r view size cluster component state < <(timeout 10 mariadb "${client[@]}" -NBe "set wsrep_sync_wait = 0; show global status where variable_name in
		('wsrep_cluster_conf_id', 'wsrep_cluster_size', 'wsrep_cluster_state_uuid', 'wsrep_cluster_status', 'wsrep_local_state_comment')" 2>/dev/null |
		sort | cut -f 2 | sed 's/^$/-/' | paste -s)
}

# decide ADDRESS LIST UUID reads the states of all members, and prints "join", "bootstrap", or the reason to wait. A bootstrap
# needs each member that may have the latest transaction. If all members of a primary component report it as their last one,
# no later one has existed, so these members are enough. Otherwise all listed members are needed.
decide() {
	awk -v self="$1" -v list="$2" -v uuid="$3" -v none=$none '
		function better(a, b) { return !b || seqno[a] > seqno[b] || seqno[a] == seqno[b] && rank[a] > rank[b] }
		$1 == "primary" && index("," $2 ",", "," self ",") && (uuid == none || uuid == $4) { join = 1 }
		$1 == "primary" { wait = $3 " belongs to another cluster"; next }
		/^[^ ]+ does not answer$/ { absent = $0; next }
		$1 != "waiting" || NF != 7 { wait = $0; next }
		$2 != list || seen[$3]++ { wait = $3 " has another list of members"; next }
		$6 == "unknown" { wait = $3 " does not know its last transaction"; next }
		$4 != none { if (cluster && cluster != $4) wait = "the members have data of different clusters"; cluster = $4 }
		{ seqno[$3] = $5; rank[$3] = $6; if (better($3, best)) best = $3 }
		split($7, start, "/") != 3 { earlier_script = 1; next }
		{ view = start[2]; if (better($3, best_in[view])) best_in[view] = $3 }
		++present[view] == start[3] { last = view; complete++ }
		END {
			if (complete == 1 && !earlier_script && seqno[best_in[last]] >= seqno[best]) { best = best_in[last]; absent = "" }
			print join ? "join" : wait ? wait : absent ? absent : best == self ? "bootstrap" : best " has the latest data and starts first"
		}'
}

# saved_view prints VIEW/SIZE. Galera writes gvwstate.dat for each primary component, and deletes it when the member leaves cleanly.
saved_view() {
	awk '$1 == "view_id:" { id = $3 "-" $4 } $1 == "member:" { size++ } $1 == "#vwend" { whole = 1 } END { print id "/" whole * size }' \
		$data/gvwstate.dat 2>/dev/null
}

# confirm_view records that this member has stored all transactions from before its present view. Being in the view doesn't prove that:
# a member that has left may have acknowledged a transaction which the others have received, but not yet applied. A read with
# wsrep_sync_wait returns only after they are applied.
confirm_view() {
	local now
	now=$(saved_view)
	[[ -z $now || $now = "$(cat $etc/confirmed 2>/dev/null)" ]] && return
	timeout 3 mariadb "${client[@]}" -e "set wsrep_sync_wait = 1; select count(*) from mysql.wsrep_cluster; flush no_write_to_binlog engine logs" &>/dev/null &&
		echo "$now" >$etc/confirmed && sync $etc/confirmed $etc
}

# last_view prints VIEW/SIZE of the last primary component, if this member has confirmed it. The last member to leave cleanly is marked as
# safe to bootstrap. Both count only if this instance has written them, and not a predecessor whose volume it has inherited.
last_view() {
	if [ ! -s $etc/confirmed ]; then
		echo unknown/0
	elif [ "$(saved_view)" = "$(<$etc/confirmed)" ]; then
		saved_view
	elif [[ ! -e $data/gvwstate.dat && $rank = 2 && $(saved safe_to_bootstrap) = 1 ]]; then
		echo "only-$self/1"
	else
		echo unknown/0
	fi
}

# read_position finds the last transaction in this member's data.
read_position() {
	uuid=$none seqno=-1 rank=0
	if [ ! -d $data/mysql ] || [ -d $data/.sst ]; then # no data, or an interrupted state transfer
		rm -f $data/grastate.dat
		return
	fi
	mariadbd --wsrep-recover --wsrep-cluster-address=gcomm:// --skip-log-error 2>$run/log
	read -r uuid seqno < <(sed -En 's/.*Recovered position: ([0-9a-f-]{36}):(-?[0-9]+).*/\1 \2/p' $run/log) || return
	rank=1
	if [[ $seqno = -1 && $(saved uuid) = *[1-9a-f]* ]]; then # it was a member, but InnoDB has no position
		[ "$(saved seqno)" -ge 0 ] || { rank=unknown && return; }
		uuid=$(saved uuid)
	fi
	if [ "$(saved uuid)" = "$uuid" ]; then
		rank=2
		[ "$(saved seqno)" -gt "$seqno" ] && seqno=$(saved seqno)
	fi
	return 0
}

# await waits until this member can join or bootstrap. The members answer one after the other, so a bootstrap needs the same
# answers twice: then all were waiting at the same time.
await() {
	local start states='' before address
	start=$EPOCHREALTIME/$(last_view)
	echo "$seqno $rank" >$etc/position
	while is_member; do
		report waiting "$list" "$self" "$uuid" "$seqno" "$rank" "$start"
		before=$states states=$(for address in ${list//,/ }; do ask "$address"; done)
		action=$(decide "$self" "$list" "$uuid" <<<"$states")
		[[ $action = bootstrap && $rank = 0 && ! -e $etc/new ]] && action="no member has the data"
		[[ $action = join || $action = bootstrap && $states = "$before" ]] && rm -f $run/reason && return
		[ "$states" = "$before" ] || echo "waiting for the other members: $action" | tee $run/reason
		sleep 1
	done
	return 1
}

prepare_bootstrap() {
	echo "bootstrapping the cluster from transaction $seqno" | tee $run/bootstrapped
	if [ "$rank" = 0 ]; then
		rm -rf $data.new
		mariadb-install-db --user=mysql --datadir=$data.new --skip-test-db --skip-name-resolve --wsrep-on=OFF >$run/log 2>&1 &&
			sync -f $data.new && mv -T $data.new $data || return
	fi
	printf 'version: 2.1\nuuid: %s\nseqno: %s\nsafe_to_bootstrap: 1\n' "$uuid" "$seqno" >$data/grastate.dat && chown mysql: $data/grastate.dat
}

# serve runs MariaDB until it exits, is removed from the cluster or has lost its quorum. Without a quorum it rejects all queries,
# but a proxy with a TCP check would still send it connections.
serve() {
	local lost=0 signal=TERM
	rm -f $etc/position $etc/upgraded && sync $etc # each start can replace the data with a state transfer
	rm -f $data/gvwstate.dat # otherwise Galera would wait for the members of its last view, even for deleted ones
	mariadbd --wsrep-node-address="$self" --wsrep-cluster-address="gcomm://$list" --wsrep-start-position="$uuid:$seqno" "$@" 2> >(sed -u "/ERROR/w $run/log") &
	pid=$!
	while kill -0 $pid 2>/dev/null && is_member && ((lost < 5)); do
		if query && [ "$component" = Primary ]; then
			lost=0
			report primary "$list" "$self" "$cluster" "$state"
			rm -f $etc/new $run/error $run/failures
			[[ $state =~ ^(Synced|Donor) ]] && confirm_view
			if [[ $state = Synced && ! -e $etc/upgraded ]]; then # the data may come from an older release
				mariadb-upgrade "${client[@]}" --skip-write-binlog --silent 2>$run/error && touch $etc/upgraded
			fi
		elif [ -n "$component" ]; then
			lost=$((lost + 1))
			report "$self has no quorum"
		elif grep -q ^primary $run/state; then
			report "MariaDB does not answer on $self"
		fi
		sleep 1
	done
	report "$self is stopping"
	((lost < 5)) || signal=KILL # a clean stop would delete gvwstate.dat
	kill -$signal $pid 2>/dev/null && { timeout 30 tail -s 0.1 --pid=$pid -f /dev/null || kill -KILL $pid; }
	wait $pid
	pid=
}

join_cluster() {
	sed -i 's/^safe_to_bootstrap: 1/safe_to_bootstrap: 0/' $data/grastate.dat 2>/dev/null # the cluster has gone on without this member
	if [ -s $etc/no-vote ]; then serve --wsrep-provider-options="$(cat $etc/no-vote)"; else serve; fi
}

shut_down() {
	trap '' INT TERM
	kill $(jobs -p) 2>/dev/null
	if [ -n "$pid" ]; then
		wait $pid
		[[ $(saved seqno) = [0-9]* ]] && echo "$(saved seqno) 2" >$etc/position
	fi
	exit 0
}

main() {
	trap shut_down INT TERM
	rm -rf $run
	mkdir -p $run && install -d -o mysql -g mysql /run/mysqld /var/lib/mysql && install -d -m 700 -o mysql -g mysql $data || exit
	find $data ! -user mysql -exec chown -h mysql: {} + # the user ID depends on the image
	report "not a member"
	socat -U TCP4-LISTEN:4569,fork,reuseaddr,su=65534 OPEN:$run/state &
	while sleep 0.5; do
		is_member || { report "not a member" && continue; }
		report "$self is reading its data"
		if read_position && await; then
			report "$self is starting or receiving data"
			if [ "$action" = join ]; then join_cluster; else prepare_bootstrap && serve --wsrep-new-cluster; fi
		fi
		echo >>$run/failures
		grep -s -m 3 ERROR $run/log >$run/error
	done
}

# status prints this member's view of the cluster. A donor counts as synced: it keeps serving while it sends data.
status() {
	if query && [[ $component = Primary && $state =~ ^(Synced|Donor) && -e $etc/upgraded ]]; then
		echo "$cluster:$view $size"
		return
	fi
	case $(cat $run/state 2>/dev/null) in
	primary*) [ "$state" = Synced ] && echo "running mariadb-upgrade" || echo "MariaDB is ${state:-not answering}" ;;
	waiting*) cat $run/reason ;;
	"") echo "the image has not started \"$0 run\"" ;;
	*) cat $run/state ;;
	esac 2>/dev/null
	cat $run/error 2>/dev/null
	condition
}

# condition returns the exit code of a member that is not synced. A member that waits for the others is not broken.
condition() {
	local failures
	failures=$(cat $run/failures 2>/dev/null | wc -l)
	case $(cat $run/state 2>/dev/null) in
	primary*) return 3 ;;
	"" | "not a member" | "MariaDB does not answer"*) return 4 ;;
	*"receiving data" | *"reading its data") ((failures >= 3 && EPOCHSECONDS - $(stat -c %Y $run/state) < 60)) && return 4 || return 3 ;;
	*) ((failures >= 3)) && [[ -s $run/error && $(cat $run/reason 2>/dev/null) != *"does not answer" ]] && return 4 || return 1 ;;
	esac
}

# vote sets the weight of a running MariaDB. A MariaDB that starts later gets it from its configuration.
vote() {
	if pgrep -x mariadbd >/dev/null; then
		mariadb "${client[@]}" -e "set global wsrep_provider_options = 'pc.weight=$1'" || return
	fi
	rm $etc/no-vote && sync $etc
}

check() {
	if [ -e /var/lib/mysql/ibdata1 ]; then
		echo "its volume contains another database, which an update would delete: rename the volume, and restore a dump instead"
		return 1
	fi
	if [ ! -e /usr/lib/galera/libgalera_smm.so ]; then
		echo "it has no Galera in /usr/lib/galera: use an official image that is based on Ubuntu (no tag with -ubi), or install the package galera-4"
		return 1
	fi
	if ! hash wsrep_sst_mariabackup 2>/dev/null; then
		echo "it lacks wsrep_sst_mariabackup, which MariaDB 12.3 and later have in the package mariadb-server-galera: use an image with that package"
		return 1
	fi
	hash mariadbd mariadb mariadb-backup awk pgrep socat && mariadbd --help --verbose --wsrep-on=OFF --log-warnings=0 >/dev/null
}

case $1 in
run) main ;;
status) status ;;
check) check ;;
vote) vote "$2" ;;
sql) exec mariadb "${client[@]}" --loose-skip-print-query-on-error ;;
decide) decide "${@:2}" ;;
*) exit 2 ;;
esac
