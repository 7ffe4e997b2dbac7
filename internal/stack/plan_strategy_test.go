package stack

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// anUpdate is an apply of shop, in which clock has further keys.
type anUpdate struct {
	what     string
	spans    bool   // the stack was created on the nodes m1 and m2, with its data on m1
	file     string // without one, shop
	clock    string // the further keys
	from, to string // the edit of the file; without one, ZONE of clock changes
	both     func(*Arguments)
	after    func(*Arguments)
	known    func(*PrivateState) // what else the refresh has found
	draft    func(*Draft)
	prior    *Prior // without one, that of an ordinary apply
	want     string // the strategy, and the services that stop
	warns    string // why it doesn't roll
	because  string // a part of the strategy's reason
}

const (
	stopsAll   = "recreate: clock db web"
	stopsClock = "replace: clock"
	onlyClock  = "services:\n  clock: {image: example/clock, environment: {ZONE: a}}"
	startFirst = "deploy: {update_config: {order: start-first}}"
)

func (u anUpdate) plan(t *testing.T) Change {
	t.Helper()
	before := strings.Replace(cmp.Or(u.file, shop), "{ZONE: a}", strings.TrimSuffix("{ZONE: a}, "+u.clock, ", "), 1)
	after := strings.Replace(before, cmp.Or(u.from, "ZONE: a"), cmp.Or(u.to, "ZONE: b"), 1)
	create := applied
	if u.spans {
		create = appliedOnTwoNodes
	}
	known := create(draftOf(t, before, u.both))
	if u.known != nil {
		u.known(&known)
	}

	draft := draftOf(t, after, u.both, u.after)
	if u.draft != nil {
		u.draft(draft)
	}

	return draft.Plan(cmp.Or(u.prior, &Prior{Applied: true}), known)
}

func appliedOnTwoNodes(d *Draft) PrivateState {
	cluster := &Cluster{DataNode: "m1", Nodes: []placement.Node{{Name: "m1", Status: "online"}, {Name: "m2", Status: "online"}}}
	creation := d.Plan(nil, PrivateState{Cluster: cluster})
	known := foundAfter(creation)
	known.Cluster = cluster
	for _, s := range creation.Services {
		for key, replica := range known.Services[s.Want.App.Name].Observed.Replicas {
			replica.Active.Node = s.Want.Spots[key].Node
		}
	}
	return known
}

func (u anUpdate) check(t *testing.T) {
	t.Helper()
	change := u.plan(t)

	var stopped []string
	for _, s := range change.Services {
		if change.StopsService(s) {
			stopped = append(stopped, s.Name)
		}
	}
	slices.Sort(stopped)
	if got := strings.TrimSuffix(string(change.Strategy.Kind)+": "+strings.Join(stopped, " "), ": "); got != u.want {
		t.Errorf("%s: got %q, want %q", u.what, got, u.want)
	}
	if !strings.Contains(change.Strategy.Reason, u.because) {
		t.Errorf("%s: its reason is %q, want %q", u.what, change.Strategy.Reason, u.because)
	}
	for _, s := range change.Services {
		want := change.Strategy.Kind
		if want == plan.StackRolling && s.Name != "clock" {
			want = plan.StackInPlace
		}
		if s.Want.Stack != want || (s.Plan.Strategy == plan.BlueGreen) != (want == plan.StackRolling) {
			t.Errorf("%s: %s has the strategies %s and %s", u.what, s.Name, s.Want.Stack, s.Plan.Strategy)
		}
	}

	warnings := fmt.Sprint(change.Warnings)
	if !strings.Contains(warnings, u.warns) || strings.Contains(warnings, "doesn't roll") != (u.warns != "") {
		t.Errorf("%s: it warns %s, want %q", u.what, warnings, u.warns)
	}
}

func returns(a *Arguments) { a.RestorePoint = "shop-g0" }

func shareSafe(a *Arguments) {
	a.Input.Overrides = map[string]compose.Override{"clock": {ShareSafe: "it locks"}}
}

func overrides(o Override) func(*Arguments) {
	return func(a *Arguments) { a.Overrides = map[string]Override{"clock": o} }
}

func ownIDs(a *Arguments) {
	overrides(Override{Config: map[string]string{"security.idmap.isolated": "true"}})(a)
}

func instanceOf(service string, change func(*inventory.Instance)) func(*PrivateState) {
	return func(m *PrivateState) { change(m.Services["shop-"+service].Observed.First()) }
}

func withoutInstances(service string) func(*PrivateState) {
	return func(m *PrivateState) { m.Services["shop-"+service].Observed.Replicas = nil }
}

func halted(i *inventory.Instance) {
	i.Halted = true
	i.State = inventory.Stopped
}

func suspended(i *inventory.Instance) { i.Suspended = true }

func keepsDBStopped(a *Arguments) { a.Overrides = map[string]Override{"db": {Stopped: true}} }

// onCluster puts all instances on m1, and the local volumes on a node.
func onCluster(data string) func(*PrivateState) {
	return func(m *PrivateState) {
		m.Cluster = &Cluster{DataNode: data, Nodes: []placement.Node{{Name: "m1", Status: "online"}, {Name: "m2", Status: "online"}}}
		for _, s := range m.Services {
			s.Observed.First().Node = "m1"
		}
	}
}

func onM1(a *Arguments) { a.Node = "m1" }

func TestWhichServicesStopWithoutARestorePoint(t *testing.T) {
	const reads = "volumes: [\"db:/data:ro\"]"
	movedTag := func(m *PrivateState) {
		clock := m.Services["shop-clock"]
		clock.Observed.First().Tags.Digest = "sha256:a"
		m.ImageTags = map[string]*follow.Record{clock.Image: {Running: follow.Build{Digest: "sha256:a"}, Latest: follow.Build{Digest: "sha256:b"}}}
	}
	for _, u := range []anUpdate{
		{what: "no edit", to: "ZONE: a", want: "in-place"},
		{what: "a service without data", want: stopsClock},
		{what: "a service that only reads a volume", clock: reads, want: stopsClock},
		{what: "a service that reaches another without data, which reaches it", from: "depends_on: [db], environment: {MODE: a}",
			to: "environment: {MODE: clock}", clock: "command: [web]", want: "replace: web"},
		{what: "a service with any other override", both: overrides(Override{Config: map[string]string{"limits.cpu": "1"}}), want: stopsClock},
		{what: "a service with its own IDs, but without volumes", both: ownIDs, want: stopsClock},
		{what: "a service that gets its first tmpfs", from: "{ZONE: a}", to: "{ZONE: a}, volumes: [{type: tmpfs, target: /a}]", want: stopsClock},
		{what: "a restore_point after an import", after: returns, prior: &Prior{}, want: stopsClock},
		{what: "a restore_point that has acted", both: returns, prior: &Prior{Applied: true, RestorePoint: "shop-g0"}, want: stopsClock},
		{what: "a restore_point that is removed", prior: &Prior{Applied: true, RestorePoint: "shop-g0"}, want: stopsClock},
		{what: "beside a service that stays stopped", both: keepsDBStopped, known: instanceOf("db", halted), want: stopsClock},

		{what: "a service that writes to a volume", clock: "volumes: [db:/data]", want: stopsAll, because: "service clock can write to data"},
		{what: "a service that writes to a folder of the server", clock: "volumes: [/srv/clock:/data]", want: stopsAll},
		{what: "a service that reaches data", from: "MODE: a", to: "MODE: b", want: stopsAll},
		{what: "a service that reaches data through another", clock: "depends_on: [web]", want: stopsAll},
		{what: "a service with an anonymous volume", clock: "volumes: [/cache]", want: stopsAll},
		{what: "a service whose command names one with data", clock: "command: [client, -hshop-db-1]", want: stopsAll},
		{what: "a service whose secret may name any service", clock: "command: [\"${URL}\"]",
			both: func(a *Arguments) { a.Input.Secrets = []string{"URL"} }, want: stopsAll},
		{what: "a service whose override may name any service", both: overrides(Override{Config: map[string]string{"environment.A": "a"}}), want: stopsAll},
		{what: "another image", from: "clock:1", to: "clock:2", want: stopsAll, because: "service clock gets another image"},
		{what: "a moved tag", to: "ZONE: a", both: func(a *Arguments) { a.FollowTags = true }, known: movedTag, want: stopsAll},
		{what: "another mount", clock: reads, from: "/data:ro", to: "/other:ro", want: stopsAll},
		{what: "a volume for other IDs", clock: reads, both: ownIDs, want: stopsAll},
		{what: "a volume, and a profile that may have other IDs", clock: reads, both: func(a *Arguments) { a.Profiles = []string{"mine"} }, want: stopsAll},
		{what: "a volume that leaves shared storage",
			known: func(m *PrivateState) { m.Services["shop-clock"].SharedFolders = []string{"/mnt/default/shop/data"} },
			want:  stopsAll, because: "service clock needs a change of its volumes"},
		{what: "a stopped stack", known: instanceOf("db", halted), want: stopsAll},
		{what: "a return to a restore point", file: onlyClock, after: returns, want: "recreate: clock"},
		{what: "a value that the plan lacks", file: onlyClock, draft: func(d *Draft) { d.Project.Services[0].Undecided = true }, want: "recreate: clock"},
		{what: "a move of the data", both: onM1, known: onCluster("m2"), want: stopsAll},
		{what: "a new service", from: "  clock:", to: "  new: {image: example/new}\n  clock:", want: "recreate: clock db new web"},
		{what: "a removal beside it", from: "  web: {image: \"example/web:1\", depends_on: [db], environment: {MODE: a}}\n  clock: {",
			to: "  clock: {user: daemon, ", want: stopsAll},
		{what: "the removal of a service without instances", from: "  web: {image: \"example/web:1\", depends_on: [db], environment: {MODE: a}}\n  clock: {",
			to: "  clock: {user: daemon, ", known: withoutInstances("web"), want: stopsAll},
	} {
		u.check(t)
	}
}

func TestAJobStopsServicesOnlyIfItsVolumesMustBePrepared(t *testing.T) {
	const dump = `jobs: {dump: {image: "example/dump:1", depends_on: [db], volumes: [db:/data], triggers: {manual: true}}}`
	add := func(jobs string) anUpdate { return anUpdate{from: "volumes: {db: }", to: "volumes: {db: }\n" + jobs} }
	edit := func(from, to string) anUpdate { return anUpdate{file: shop + dump, from: from, to: to} }
	withOwnIDs := edit("dump:1", "dump:2")
	withOwnIDs.both = func(a *Arguments) {
		a.Overrides = map[string]Override{"dump": {Config: map[string]string{"security.idmap.isolated": "true"}}}
	}
	withAdopted := add(strings.Replace(dump, "db:/data", "/srv/dumps:/data", 1))
	withAdopted.after = func(a *Arguments) { a.Input.AdoptFolders = []string{"/srv/dumps"} }

	const stopsAllAndDump = "recreate: clock db dump web"
	for what, c := range map[string]struct {
		anUpdate
		want string
	}{
		"a new job": {add(dump), "replace"},
		"a new job with an external volume": {anUpdate{
			from: "volumes: {db: }", to: "volumes: {db: , dumps: {external: true}}\n" + strings.Replace(dump, "db:/data", "dumps:/data", 1),
		}, "replace"},
		"another image":                    {edit("dump:1", "dump:2"), "replace: dump"},
		"another schedule":                 {edit("manual: true", `schedule: ["@daily"]`), "replace: dump"},
		"a new job with files to copy":     {add(strings.Replace(dump, "db:/data", ".:/data", 1)), stopsAllAndDump},
		"a new job with a folder to adopt": {withAdopted, stopsAllAndDump},
		"another mount":                    {edit("[db:/data], triggers", "[db:/other], triggers"), stopsAllAndDump},
		"a job with its own IDs":           {withOwnIDs, stopsAllAndDump},
		"a removed job":                    {edit(dump, "# none"), "in-place"},
	} {
		c.what, c.anUpdate.want = what, c.want
		c.check(t)
	}
}

// postgresShop has services that restart, so that none of them ends.
const postgresShop = `services:
  db: {image: "postgres:17", restart: always, ports: ["5432:5432"], volumes: [db:/data]}
  web: {image: "example/web:1", restart: always, depends_on: [db], environment: {MODE: a}, volumes: [media:/media]}
  clock: {image: "example/clock:1", restart: always, environment: {ZONE: a}}
volumes: {db: , media: }
`

func isPostgreSQL(m *PrivateState) {
	m.Services["shop-db"].ImageInfo.Database = version.Database{Software: "PostgreSQL", Version: "17"}
}

func TestWhichServicesKeepRunningBesideARestorePoint(t *testing.T) {
	with := func(from, to string) string { return strings.Replace(postgresShop, from, to, 1) }
	also := func(more func(*PrivateState)) func(*PrivateState) {
		return func(m *PrivateState) { isPostgreSQL(m); more(m) }
	}
	withShare := with("media: }", `media: , nas: {driver_opts: {type: nfs, device: ":/nas", o: addr=nas}}}`)
	hasReturned := func(i *inventory.Instance) { i.Tags.Restored = "shop-g0" }
	interruptedMove := func(m *PrivateState) {
		onCluster("m2")(m)
		instanceOf("web", suspended)(m)
	}
	const stopsWeb, stopsData = "recreate: web", "recreate: db web"
	for _, u := range []anUpdate{
		{what: "PostgreSQL and a service without data", want: stopsWeb},
		{what: "a new service", from: "  clock:", to: "  new: {image: example/new}\n  clock:", want: "recreate: new web"},
		{what: "a new service that never ends", from: "  clock:", to: "  new: {image: example/new, restart: always}\n  clock:", want: "recreate: new web"},
		{what: "another database", known: func(*PrivateState) {}, want: stopsData},
		{what: "a client in the image of PostgreSQL", file: with("ports:", "command: [dump-daily], ports:"), want: stopsData},
		{what: "a PostgreSQL that changes", from: "ports:", to: "environment: {A: a}, ports:", want: stopsData},
		{what: "a PostgreSQL that shares a volume", clock: "volumes: [\"db:/data:ro\"]", want: stopsAll},
		{what: "a PostgreSQL whose volume another service gets", from: "media:/media", to: "db:/media", want: stopsData},
		{what: "a PostgreSQL whose volume another service loses", file: with("media:/media", "db:/media"),
			from: "db:/media", to: "media:/media", want: stopsData},
		{what: "a PostgreSQL in a folder of the server", file: with("db:/data", "/srv/db:/data"), want: stopsData},
		{what: "a PostgreSQL with two replicas", file: with(`ports: ["5432:5432"]`, "deploy: {replicas: 2}"),
			both: func(a *Arguments) { a.Input.Overrides = map[string]compose.Override{"db": {ShareSafe: "it locks"}} }, want: stopsData},
		{what: "a PostgreSQL that doesn't run", known: also(instanceOf("db", func(i *inventory.Instance) { i.State = inventory.Stopped })), want: stopsData},
		{what: "a PostgreSQL that moves", both: onM1, known: also(onCluster("m2")), want: stopsData},
		{what: "a service with data", clock: "volumes: [/cache]", want: "recreate: clock web"},
		{what: "a service that writes to a folder of the server", clock: "volumes: [/srv/clock:/data]", want: "recreate: clock web"},
		{what: "a service that writes to a share", file: withShare, clock: "volumes: [nas:/data]", want: "recreate: clock web"},
		{what: "a service that only reads a share", file: withShare, clock: "volumes: [\"nas:/data:ro\"]", want: stopsWeb},
		{what: "a service whose limit changes", from: "media]}\n  clock: {", to: "media], user: daemon}\n  clock: {mem_limit: 64m, ",
			want: "recreate: clock web"},
		{what: "a service whose instance was deleted", known: also(withoutInstances("clock")), want: "recreate: clock web"},
		{what: "a service that wants a restart", clock: "depends_on: {web: {condition: service_started, restart: true}}", want: "recreate: clock web"},
		{what: "a return to a restore point", after: returns, want: stopsAll},
		{what: "a return that one service has made before", after: returns, known: also(instanceOf("clock", hasReturned)), want: stopsAll},
		{what: "the rollback of an interrupted update", known: also(instanceOf("web", suspended)), want: stopsAll},
		{what: "an interrupted move", both: onM1, known: also(interruptedMove), want: stopsData},
	} {
		u.file = cmp.Or(u.file, postgresShop)
		u.from = cmp.Or(u.from, "web:1")
		u.to = cmp.Or(u.to, "web:2")
		if u.known == nil {
			u.known = isPostgreSQL
		}
		u.check(t)
	}
}

func TestPortsThatLeadToDataCloseForARestorePoint(t *testing.T) {
	for keys, staysOpen := range map[string]bool{"tty: false": true, "depends_on: [web]": false, "command: [proxy, db]": false} {
		before := strings.Replace(postgresShop, "{ZONE: a}", "{ZONE: a}, "+keys, 1)
		known := applied(draftOf(t, before))
		isPostgreSQL(&known)
		for _, s := range draftOf(t, strings.Replace(before, "web:1", "web:2", 1)).Plan(&Prior{Applied: true}, known).Services {
			if want := s.Name == "clock" && staysOpen; s.Want.StaysOpen != want || s.Want.KeepsRunning == (s.Name == "web") {
				t.Errorf("with %s, %s keeps running: %t, and its ports: %t", keys, s.Name, s.Want.KeepsRunning, s.Want.StaysOpen)
			}
		}
	}
}

func TestOnlyAProxyThatReadsLabelsClosesWithoutReachingData(t *testing.T) {
	for _, c := range []struct {
		proxy     page.Proxy
		hasSocket bool
		want      bool
	}{{page.Relay, true, true}, {page.Relay, false, false}, {page.NoProxy, true, false}} {
		change := anUpdate{file: postgresShop, from: "web:1", to: "web:2"}.plan(t)
		s := change.Services[slices.IndexFunc(change.Services, func(s ServiceChange) bool { return s.Name == "clock" })]
		s.Want.Page.Proxy = c.proxy
		if c.hasSocket {
			s.Want.App.Container.Options.Docker.Paths = []string{"/var/run/docker.sock"}
		}
		if got := change.closesPorts(s); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestWhichRootDiskARollbackResets(t *testing.T) {
	cache := strings.Replace(postgresShop, "example/clock", "redis", 1)
	called := strings.Replace(postgresShop, "MODE: a", "MODE: clock", 1)
	asJob := strings.Replace(called, `  clock: {image: "example/clock:1", restart: always`, "jobs:\n  clock: {image: clock, triggers: {manual: true}", 1)
	for want, updates := range map[plan.RootDisk][]anUpdate{
		plan.ResetDisk:        {{what: "a cache", file: cache}, {what: "a cache that reads a volume", file: cache, clock: `volumes: ["db:/a:ro"]`}},
		plan.ResetDiskIfQuick: {{what: "a service with a client", file: called}},
		plan.LeaveDisk: {
			{what: "a service that only names itself", file: postgresShop, clock: "command: [clock]"},
			{what: "a service whose client is removed", file: called, from: "  web:", to: "  new: {image: example/new}\n  #"},
			{what: "a service with a published port", file: called, clock: `ports: ["81:80"]`},
			{what: "a service on a shared network", file: called + "\nnetworks: {default: {name: edge}}\n"},
			{what: "a cache with a volume", file: cache, clock: "volumes: [/data]"},
			{what: "a cache that is replaced", file: cache, from: "redis:1", to: "redis:2"},
			{what: "a cache that is stopped", file: cache, both: overrides(Override{Stopped: true}), known: instanceOf("clock", halted)},
			{what: "a job, whose root disk has the record of its runs", file: asJob},
			{what: "no restore point", file: cache, to: "web:1"},
			{what: "a move", file: cache, both: onM1, known: onCluster("m2")},
		},
	} {
		for _, u := range updates {
			u.from = cmp.Or(u.from, "web:1")
			u.to = cmp.Or(u.to, "web:2")
			for _, s := range u.plan(t).Services {
				if s.Name == "clock" && s.Want.RootDisk != want {
					t.Errorf("%s: got %d, want %d", u.what, s.Want.RootDisk, want)
				}
				if s.Want.RootDisk == plan.ResetDisk && s.Want.StaysOpen {
					t.Errorf("%s: its ports stay open", u.what)
				}
			}
		}
	}
}

// fates returns the strategy, and what the users of each service notice.
func fates(c Change) string {
	var all []string
	for _, s := range c.Services {
		var words []string
		for word, applies := range map[string]bool{
			"rolls":  s.Want.StartsFirst(),
			"stops":  c.StopsService(s),
			"off":    s.StaysStopped(),
			"serves": s.Want.StaysOpen,
			"closes": s.Want.KeepsRunning && !s.Want.StaysOpen,
		} {
			if applies {
				words = append(words, word)
			}
		}
		slices.Sort(words)
		if len(words) > 0 {
			all = append(all, s.Name+" "+strings.Join(words, " and "))
		}
	}
	slices.Sort(all)
	return string(c.Strategy.Kind) + ": " + strings.Join(all, ", ")
}

func (u anUpdate) checkFates(t *testing.T) {
	t.Helper()
	change := u.plan(t)
	if got := fates(change); got != u.want {
		t.Errorf("%s: got %q, want %q", u.what, got, u.want)
	}
	if warnings := fmt.Sprint(change.Warnings); strings.Contains(warnings, "doesn't roll") {
		t.Errorf("%s: it warns %s", u.what, warnings)
	}
}

func TestWhichServicesServeDuringAnUpdate(t *testing.T) {
	for _, u := range []anUpdate{
		{what: "without a restore point", want: "replace: clock stops, db serves, web serves"},
		{what: "with a restore point", from: "clock:1", to: "clock:2", want: "recreate: clock stops, db closes, web stops"},
		{what: "a PostgreSQL that is to stop isn't frozen", from: "web:1", to: "web:2", after: keepsDBStopped,
			want: "recreate: clock serves, db off, web stops"},
	} {
		u.file = postgresShop
		u.known = isPostgreSQL
		u.checkFates(t)
	}
}

func TestWhichServicesServeWhileReplicasChangeTheirNodes(t *testing.T) {
	const twice, global = "deploy: {replicas: 2}", "deploy: {mode: global}"
	drains := func(node string) func(*Arguments) { return func(a *Arguments) { a.DrainNodes = []string{node} } }
	onM2 := instanceOf("clock", func(i *inventory.Instance) { i.Node = "m2" })
	withJob := strings.Replace(postgresShop, "  clock:", "  job: {image: example/job, restart: always, user: a}\n  clock:", 1)
	for _, u := range []anUpdate{
		{what: "one replica needs no restore point, although it reaches data", clock: "depends_on: [db]", known: onM2, after: drains("m2"),
			want: "replace: clock stops, db serves, web serves"},
		{what: "two replicas", clock: twice, after: drains("m2"), want: "rolling: clock rolls"},
		{what: "two replicas, beside a service that is replaced alone", file: withJob, clock: twice, from: "user: a", to: "user: b", after: drains("m2"),
			want: "replace: clock rolls and serves, db serves, job stops, web serves"},
		{what: "two replicas, beside a restore point", clock: twice, from: "web:1", to: "web:2", after: drains("m2"),
			want: "recreate: clock rolls and serves, db stops, web stops"},
		{what: "a global service gains a node, beside a restore point", clock: global, from: "web:1", to: "web:2", both: drains("m2"),
			after: func(a *Arguments) { a.DrainNodes = nil }, want: "recreate: clock serves, db stops, web stops"},
		{what: "the data moves, and a service reaches it", clock: twice + ", depends_on: [web]", after: drains("m1"),
			want: "recreate: clock rolls and serves, db stops, web stops"},
	} {
		u.spans = true
		u.file = cmp.Or(u.file, postgresShop)
		u.to = cmp.Or(u.to, "ZONE: a")
		u.checkFates(t)
	}
}

func TestServiceThatOthersWaitForStopsAll(t *testing.T) {
	for _, condition := range []string{"{condition: service_started, restart: true}", "{condition: service_completed_successfully}"} {
		waits := "}\n  job: {image: example/job, depends_on: {clock: " + condition + "}"
		anUpdate{what: condition, clock: "tty: false" + waits, want: "recreate: clock db job web"}.check(t)
		anUpdate{what: condition, clock: startFirst + waits, want: "recreate: clock db job web", warns: "must start again after it"}.check(t)
	}
}

func TestWhichUpdateRolls(t *testing.T) {
	const writes, reads = startFirst + ", volumes: [db:/data]", startFirst + ", volumes: [\"db:/data:ro\"]"
	volumeOfImage := func(m *PrivateState) { m.Services["shop-clock"].ImageInfo.Volumes = []string{"/cache"} }
	withPolicies := strings.ReplaceAll(shop, `:1", `, `:1", restart: "no", `)
	for _, u := range []anUpdate{
		{what: "a service that starts first", clock: startFirst, want: "rolling"},
		{what: "with another image", clock: startFirst, from: "clock:1", to: "clock:2", want: "rolling"},
		{what: "a service that only reads a volume", clock: reads, want: "rolling"},
		{what: "a service that may share its volume", clock: writes, both: shareSafe, want: "rolling"},
		{what: "a service that may share its folder", clock: startFirst + ", volumes: [/srv/clock:/data]", both: shareSafe, want: "rolling"},
		{what: "a service that may share the volume of its image", clock: startFirst, both: shareSafe, known: volumeOfImage, want: "rolling"},
		{what: "more replicas, which replace none", clock: "deploy: {replicas: 2, update_config: {order: start-first}}, volumes: [\"db:/data:ro\"]",
			both: ownIDs, from: "replicas: 2", to: "replicas: 3", want: "rolling"},
		{what: "beside a service that stays stopped", clock: startFirst, both: keepsDBStopped, known: instanceOf("db", halted), want: "rolling"},
		{what: "no edit", clock: startFirst, to: "ZONE: a", want: "in-place"},
		{what: "its removal", file: withPolicies, clock: startFirst, from: "  clock:", to: "  #", want: "in-place"},

		{what: "two writers of a volume", clock: writes, want: stopsAll, warns: "would write to the same volume"},
		{what: "two writers of a folder", clock: startFirst + ", volumes: [/srv/clock:/data]", want: stopsAll, warns: "would write to the same volume"},
		{what: "two writers of the image's volume", clock: startFirst, known: volumeOfImage, want: stopsAll, warns: "would write to the same volume"},
		{what: "a device", clock: startFirst + ", devices: [/dev/ttyUSB0]", want: stopsClock, warns: "only one instance can have"},
		{what: "another mount", clock: reads, from: "/data:ro", to: "/other:ro", want: stopsAll, warns: "changes its volumes"},
		{what: "a volume for other IDs", clock: reads, both: ownIDs, want: stopsAll, warns: "changes its volumes"},
		{what: "the network of another service", clock: startFirst + ", network_mode: \"service:web\"", want: stopsAll, warns: "share its network"},
		{what: "the edit that adds start-first", file: withPolicies, from: "{ZONE: a}", to: "{ZONE: b}, " + startFirst,
			want: stopsClock, warns: "first gives it the names"},
		{what: "the same, which gives the others Swarm's restart", from: "{ZONE: a}", to: "{ZONE: b}, " + startFirst,
			want: stopsAll, warns: "first gives it the names"},
		{what: "a new service", file: withPolicies, from: "  clock:", to: "  new: {image: example/new, " + startFirst + "}\n  clock:",
			want: "recreate: clock db new web", warns: "no instance yet"},
		{what: "a deleted instance", clock: startFirst, known: withoutInstances("clock"),
			want: stopsAll, warns: "no instance yet"},
		{what: "another service changes too", clock: startFirst, from: "a}}\n  clock: {", to: "b}}\n  clock: {user: daemon, ",
			want: stopsAll, warns: "web changes too"},
		{what: "another bridge", clock: startFirst, file: onlyClock,
			after: func(a *Arguments) { a.Input.Subnet = netip.MustParsePrefix("172.30.5.0/24") }, want: stopsClock, warns: "its networks change"},
		{what: "a return to a restore point", file: onlyClock, clock: startFirst, after: returns, want: "recreate: clock", warns: "is restored or moves"},
		{what: "a move of the data", file: onlyClock, clock: startFirst, both: onM1, known: onCluster("m2"),
			want: "recreate: clock", warns: "is restored or moves"},
		{what: "a global service asks for it only to scale", clock: "deploy: {mode: global}", want: stopsClock},
		{what: "a global service without instances", clock: "deploy: {mode: global}", known: withoutInstances("clock"),
			want: stopsAll, warns: "no instance yet"},
		{what: "a stopped stack", clock: startFirst, known: instanceOf("db", halted), want: stopsAll, warns: "it is stopped"},
		{what: "an interrupted update", clock: startFirst, known: instanceOf("db", suspended), want: stopsClock, warns: "it is stopped"},
	} {
		u.check(t)
	}
}

func TestNewStackStopsNothing(t *testing.T) {
	change := draftOf(t, strings.Replace(shop, "{ZONE: a}", "{ZONE: a}, "+startFirst, 1)).Plan(nil, PrivateState{})
	if change.Strategy.Kind != plan.StackCreate || change.GetsNewInstances() || len(change.Warnings) > 0 {
		t.Errorf("its strategy is %s; it replaces instances: %t; it warns %v", change.Strategy.Kind, change.GetsNewInstances(), change.Warnings)
	}
}
