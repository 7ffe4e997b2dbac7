package providertest

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file contains the fixtures and assertions for tests on a cluster: placement on nodes, draining, failover, and networks that span nodes.

// HasNodes checks which nodes the instances are on. want has one node name per instance, sorted and separated by spaces.
func (w *World) HasNodes(want string) {
	w.T.Helper()
	var nodes []string
	for _, i := range w.Incus.Instances() {
		nodes = append(nodes, i.Location)
	}
	if got := strings.Join(slices.Sorted(slices.Values(nodes)), " "); got != want {
		w.T.Errorf("the instances %v are on %s, want %s", w.Incus.Names(), got, want)
	}
}

const networkType = "homelabops_network"

// Network returns a new homelabops_network.
func (w *World) Network() *TestResource {
	return &TestResource{World: w, Kind: networkType, State: tftypes.NewValue(w.Schema.ResourceSchemas[networkType].ValueType(), nil)}
}

// HasDistinctAddresses fails unless each running instance has the static address that its device specifies, and no other instance has the same one. It
// returns the addresses by instance name. Links, the helper containers that connect a bridge across nodes, are skipped.
func (w *World) HasDistinctAddresses() map[string]netip.Addr {
	w.T.Helper()
	all, holders := map[string]netip.Addr{}, map[netip.Addr]string{}
	for _, i := range w.Incus.Instances() {
		if i.Config[app.KeyLink] != "" || !i.Running() {
			continue
		}
		address := inventory.FixedAddress(i.Devices)
		if got := w.Incus.Address(i.Name); got != address.String() || holders[address] != "" {
			w.T.Errorf("%s has the address %s. It should have %s, which %q has", i.Name, got, address, holders[address])
		}
		all[i.Name], holders[address] = address, i.Name
	}
	return all
}

// Repairs fails unless a refresh detects drift and an apply removes it.
func (r *TestResource) Repairs(config Values) {
	r.T.Helper()
	r.MustNot("refresh", r.Refresh())
	r.Expect("status", "drifted")
	r.MustApply(config)
	r.MustBeSettled(config)
}

// RestartTurn makes the homelabops_network "site" allocate addresses from the start of its range again.
func (w *World) RestartTurn() {
	w.T.Helper()
	client := w.Incus.Client(w.T)
	ledger, err := addresses.Read(w.T.Context(), client, "site")
	w.Must(err)
	ledger.Last = netip.Addr{}
	w.Must(ledger.Write(w.T.Context(), client))
}

// Resolves fails unless name, looked up in the instance from, resolves to exactly the instances in want.
func (w *World) Resolves(from, name string, want ...string) {
	w.T.Helper()
	if got := w.Incus.Resolve(from, name); !slices.Equal(got, want) {
		w.T.Errorf("%s finds %v as %s, want %v", from, got, name, want)
	}
}

// Runs checks which stack instances are running on online nodes. want lists them as INSTANCE@NODE, separated by spaces.
func (w *World) Runs(want string) {
	w.T.Helper()
	var got []string
	for _, i := range w.Incus.Instances() {
		if i.Running() && i.Config[app.KeyStack] != "" {
			got = append(got, i.Name+"@"+i.Location)
		}
	}
	if strings.Join(got, " ") != want {
		w.T.Errorf("it runs %s, want %s", got, want)
	}
}

// Stores checks the volumes whose names contain part, except log volumes. want lists them as NAME@NODE, sorted and separated by spaces, without any
// timestamp at the end of NAME.
func (w *World) Stores(part, want string) {
	w.T.Helper()
	var got []string
	for _, v := range w.Incus.Volumes() {
		if strings.Contains(v.Name, part) && v.Config[app.KeyLog] == "" {
			got = append(got, regexp.MustCompile(`-\d{8}-\d{6}$`).ReplaceAllString(v.Name, "")+"@"+v.Location)
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		w.T.Errorf("it has the volumes %s, want %s", got, want)
	}
}

// Drain sets the provider's drain_nodes argument, and refreshes the resource if it exists.
func (r *TestResource) Drain(nodes ...any) {
	r.T.Helper()
	r.Configure(Values{"lock_timeout": "2m", "drain_nodes": nodes})
	if !r.State.IsNull() {
		r.MustNot("refresh", r.Refresh())
	}
}

// IsSpread checks which nodes each service runs on. want has the form "db: m2; web: m1 m3". Instances that were abandoned on an offline node are
// ignored.
func (s *Shop) IsSpread(want string) {
	s.T.Helper()
	nodes := map[string][]string{}
	for _, i := range s.Incus.Instances() {
		if service := i.Config[app.KeyService]; service != "" && i.Running() && i.ExpandedConfig[app.KeyAbandoned] == "" {
			nodes[service] = append(nodes[service], i.Location)
		}
	}

	var got []string
	for _, service := range slices.Sorted(maps.Keys(nodes)) {
		got = append(got, service+": "+strings.Join(slices.Sorted(slices.Values(nodes[service])), " "))
	}
	if text := strings.Join(got, "; "); text != want {
		s.T.Errorf("the services are spread as\n%s, want\n%s", text, want)
	}
}

// KeepsServing makes the test fail if any instance is started or stopped while fewer than count replicas of service are running. Incus.Revive removes
// this check.
func (s *Shop) KeepsServing(service string, count int) {
	s.Incus.Meanwhile(0, incustest.To(http.MethodPut, "/1.0/instances/*/state"), func(context.Context) bool {
		running := slices.DeleteFunc(s.Incus.Instances(), func(i incus.Instance) bool { return i.Config[app.KeyService] != service || !i.Running() })
		if len(running) < count {
			s.T.Errorf("only %d replicas of %s run", len(running), service)
		}
		return true
	})
}

// RecoversOn returns a configuration that places the stack on node and restores the latest backup there.
func (s *Shop) RecoversOn(node string) Values { return BackedUp(s.On(node), "restore", "latest") }

// HubOf returns the name of the hub ACL on an instance's bridge, or "". A hub connects the bridges of stacks that share a Compose network.
func (w *World) HubOf(instance string) string {
	_, hub, _ := strings.Cut(w.BridgeOf(instance).Config["security.acls"], ",")
	return hub
}

// Roster returns the name of the profile that lists the project's bridges, or "" if there is none.
func (w *World) Roster() string {
	profiles, err := w.Incus.Client(w.T).GetProfiles(w.T.Context())
	w.Must(err)
	for _, profile := range profiles {
		if strings.HasPrefix(profile.Name, "homelabops-bridges-") {
			return profile.Name
		}
	}
	return ""
}

// RewriteAsEarlierRelease rewrites an instance's bridge the way a release without hubs would when it updates a neighboring stack: it removes the hub's
// ACL, the hub flag and the DNS settings.
func (w *World) RewriteAsEarlierRelease(instance string) {
	bridge := w.BridgeOf(instance)
	tag := strings.Replace(bridge.Config[app.TagPrefix+"members"], `,"hubs":true`, "", 1)
	config := map[string]string{app.TagPrefix + "members": tag, "security.acls": bridge.Name, "raw.dnsmasq": ""}
	w.Must(w.Incus.Client(w.T).PatchNetwork(w.T.Context(), bridge.Name, config))
}

// Rows is the path of the file in which the tests store a service's data.
const Rows = "/data/rows"

// LongStory is the stride for AfterEachWrite in cluster tests, where each case takes seconds. With it, `make test` runs about one case per test.
const LongStory = 131

// WrittenShop returns a ShopOnM2 whose database has written "a" before a restore point and "b" after it.
func WrittenShop(t *testing.T) *Shop {
	t.Helper()
	s := ShopOnM2(t)
	s.Configure(Values{"lock_timeout": "2m"})
	s.Appends("shop-db", Rows, "a")
	s.Config = s.Tag("1.1.0")
	s.MustApply(s.Config)
	s.Appends("shop-db", Rows, "b")
	return s
}

// On returns the configuration that places the stack on node.
func (s *Shop) On(node string) Values { return With(s.Config, "node", node) }

// HasOnly fails if a volume with this name exists on any other node than the given one, or is still marked as being moved.
func (w *World) HasOnly(name, node string) {
	w.T.Helper()
	for _, v := range w.Incus.Volumes() {
		if v.Name == name && (v.Location != node || v.Config[app.KeyMove] != "") {
			w.T.Errorf("%s has %s with the tag %q", v.Location, name, v.Config[app.KeyMove])
		}
	}
}

// InstanceOf returns the name of the first instance of a service that is running on an online node.
func (w *World) InstanceOf(service string) string {
	w.T.Helper()
	for _, i := range w.Incus.Instances() {
		if i.Config[app.KeyService] == service && i.Running() && i.ExpandedConfig[app.KeyAbandoned] == "" {
			return i.Name
		}
	}
	w.T.Fatalf("%s doesn't run: %v", service, w.Incus.Names())
	return ""
}

// HasEmptyFoldersOn makes the server's folders look empty on a node.
func (s *Shop) HasEmptyFoldersOn(node string) {
	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if i, _ := s.Incus.Instance(c.Instance); c.Command[0] == launcher.Toolbox && c.Command[1] == launcher.Empty && i.Location == node {
			return incus.ExecResult{Stdout: []byte(launcher.Empty)}, nil
		}
		return exec(ctx, c)
	}
}

// ShopOnM2 returns a stack that runs on the second of three nodes.
func ShopOnM2(t *testing.T) *Shop {
	t.Helper()
	s := NewShop(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithPool(incustest.DefaultPool, "btrfs"))
	s.Config = With(s.Config, "node", "m2")
	s.MustApply(s.Config)
	return s
}

// SwarmFile is a Compose file with replicas.
const SwarmFile = `services:
  proxy:
    image: registry.example.net/web:1.0.0
    restart: always
    ports: ["8000:80"]
    healthcheck: {test: [CMD, healthy]}
    networks: [front]
    deploy: {placement: {constraints: [node.role == manager]}}
  web:
    image: registry.example.net/web:${TAG:-1.0.0}
    restart: always
    healthcheck: {test: [CMD, healthy]}
    networks: [front, back]
    environment: {SLOT: "{{.Task.Slot}}", GREETING: "{{.Name}}"}
    deploy: {replicas: "${REPLICAS:-3}", update_config: {order: start-first}}
  db:
    image: registry.example.net/postgres:17
    restart: always
    networks: [back]
    volumes: [db:/data]
    deploy: {placement: {constraints: ["${DB:-node.hostname == m2}"]}}
  agent:
    image: registry.example.net/web:1.0.0
    restart: always
    networks: [back]
    hostname: "{{.Node.Hostname}}"
    deploy: {mode: global}
networks: {front: {name: edge, driver: overlay}, back: {driver: overlay, internal: true}}
volumes: {db: }
`

// HomeCluster configures a cluster of three nodes with local storage pools, in which m1 is in the group manager.
var HomeCluster = []incustest.Option{
	incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("manager", "m1"), incustest.WithPool(incustest.DefaultPool, "btrfs"),
}

// NewSwarm returns a Shop with SwarmFile.
func NewSwarm(t *testing.T, options ...incustest.Option) *Shop {
	t.Helper()
	s := NewShop(t, options...)
	s.Configure(Values{"lock_timeout": "2m"})
	s.Write("compose.yaml", SwarmFile)
	// The deadline is longer than in NewShop, because the sleeps of all replicas add up on the shared fake clock.
	s.Config["rollout"] = Values{"min_healthy_time": "1s", "healthy_deadline": "30s", "settle_time": "1s"}
	return s
}

// Answers fails unless the name "web" resolves to count replicas for the proxy, all of which run the given version.
func (s *Shop) Answers(count int, version string) {
	s.T.Helper()
	found := s.Incus.Resolve("shop-proxy", "web")
	other := func(name string) bool { return s.ConfigOf(name)[app.KeyVersion] != version }
	if len(found) != count || slices.ContainsFunc(found, other) {
		s.T.Errorf("the proxy finds %v, want %d of version %s", found, count, version)
	}
}
