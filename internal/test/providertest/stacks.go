package providertest

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/major"
)

// This file contains the fixtures and assertions for tests of homelabops_stack. The basic fixture is Shop, and the others build on it: Notes has several
// kinds of mounts, Diary mounts a folder on the server, and Upgrading simulates major upgrades of PostgreSQL.

// Overriding returns a copy of config whose overrides argument has a single entry, for service.
func Overriding(config Values, service string, override Values) Values {
	return With(config, "overrides", Values{service: override})
}

// WatchOf returns the settings of the continuous health checks that run inside an instance.
func (w *World) WatchOf(instance string) launcher.Watch {
	return launcher.ParseWatch(w.ConfigOf(instance)[launcher.WatchKey])
}

// HasAdopted fails unless the service web has adopted /srv/x: it mounts the volume shop-srv-x, which holds everything written to that folder.
func (d *Diary) HasAdopted() {
	d.T.Helper()
	web, _ := d.Incus.Instance("shop-web")
	if got, _ := d.Incus.VolumeContent("default", "shop-srv-x"); got != d.Folder || !Mounts(web, "shop-srv-x") {
		d.T.Errorf("the volume has %q, and the folder %q. The devices are %v", got, d.Folder, web.Devices)
	}
}

// LeavesOthersAlone makes the test fail if the provider later stops any service other than door, or if shop-web has gained or lost a device, such as its
// published port, when a service stops.
func (s *Shop) LeavesOthersAlone() {
	before, _ := s.Incus.Instance("shop-web")
	s.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		if web, _ := s.Incus.Instance("shop-web"); i.Config[app.KeyService] != "door" || len(web.Devices) != len(before.Devices) {
			s.T.Errorf("%s stops, and shop-web has the devices %v", i.Name, web.Devices)
		}
		return nil
	}
}

// NotesStops resets the server's request log, and returns a function that reports whether an instance has been stopped since then.
func (s *Shop) NotesStops() func(instance string) bool {
	s.Incus.ResetRequests()
	return func(instance string) bool {
		return slices.ContainsFunc(s.Incus.Requests(), func(r incustest.Request) bool { return StopsAnInstance(r) && strings.Contains(r.Path, instance) })
	}
}

// notesFile is the Compose file of Notes.
const notesFile = `services:
  web:
    image: registry.example.net/web:${TAG:-1.0.0}
    restart: always
    ports: ["8000:80"]
    healthcheck: {test: [CMD, healthy]}
    environment: {MODE: "${MODE:-a}"}
    volumes: [data:/data, ./config:/config, ./accounts.db:/accounts.db]
    depends_on: [db]
  db:
    image: registry.example.net/web:${DB:-1.0.0}
    restart: always
    healthcheck: {test: [CMD, healthy]}
    volumes: [db:/db, ./accounts.db:/accounts.db:ro]
volumes: {data: , db: }
`

// Notes is a stack with every kind of data: named volumes, a folder next to the Compose file, and a single file that two services share. Version
// 1.2.0-late fails its health checks as soon as its published port is open.
type Notes struct {
	*Shop
	OnCheck func(instance string) (healthy bool) // if set, called for each health check, which fails if it returns false
}

// NewNotes returns Notes before their first apply.
func NewNotes(t *testing.T, options ...incustest.Option) *Notes {
	t.Helper()
	n := &Notes{Shop: NewShop(t, options...)}
	n.Incus.AddContainerImage(FollowedServer, "web:1.2.0-late", app.ImageConfig{Command: []string{"web"}, Labels: map[string]string{"tag": "late"}})
	for name, content := range map[string]string{"compose.yaml": notesFile, "config/settings.yaml": "color: red\n", "config/app.db": "", "accounts.db": ""} {
		n.Write(name, content)
	}
	exec := n.Incus.OnExec
	n.Incus.OnStart = nil
	n.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := n.Incus.Instance(c.Instance)
		if c.Command[0] == "healthy" && ((n.OnCheck != nil && !n.OnCheck(c.Instance)) || (strings.Contains(i.Config[app.KeyVersion], "late") && n.Open())) {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return exec(ctx, c)
	}
	return n
}

// RunningNotes returns Notes after their first apply.
func RunningNotes(t *testing.T, options ...incustest.Option) *Notes {
	t.Helper()
	n := NewNotes(t, options...)
	n.MustApply(n.Config)
	return n
}

// Open reports whether the published port routes to the service web.
func (n *Notes) Open() bool {
	return n.Incus.PortLeadsTo("", "tcp", incustest.HostAddress, 8000) == "shop-web"
}

// Set returns the configuration with the given Compose variables, passed as alternating names and values.
func (n *Notes) Set(pairs ...string) Values {
	variables := Values{}
	for pair := range slices.Chunk(pairs, 2) {
		variables[pair[0]] = pair[1]
	}
	return With(n.Config, "variables", variables)
}

// Edit writes the original Compose file with replacements, passed as alternating old and new strings. Earlier edits are discarded.
func (n *Notes) Edit(pairs ...string) {
	n.Write("compose.yaml", strings.NewReplacer(pairs...).Replace(notesFile))
}

// Appends adds text to a file in an instance.
func (w *World) Appends(instance, file, text string) {
	w.T.Helper()
	if _, ok := w.Incus.Append(instance, file, text); !ok {
		w.T.Fatalf("%s can't write to %s", instance, file)
	}
}

// Sees checks the content of a file in an instance.
func (w *World) Sees(instance, file, want string) {
	w.T.Helper()
	if got, _ := w.Incus.Append(instance, file, ""); got != want {
		w.T.Errorf("%s sees %q in %s, want %q", instance, got, file, want)
	}
}

// AppliesWith applies a configuration. Its plan must have a warning that contains all the given strings.
func (r *TestResource) AppliesWith(config Values, warning ...string) {
	r.T.Helper()
	c := r.Plan(config)
	r.MustNot("plan", c.Diagnostics)
	Warns(r.T, c.Diagnostics, warning...)
	r.MustNot("apply", r.CarryOut(c))
}

// AppliesWithout applies a configuration whose plan must not mention a text.
func (r *TestResource) AppliesWithout(config Values, text string) {
	r.T.Helper()
	c := r.Plan(config)
	if r.MustNot("plan", c.Diagnostics); strings.Contains(Texts(c.Diagnostics), text) {
		r.T.Errorf("the plan mentions %q:\n%s", text, Texts(c.Diagnostics))
	}
	r.MustNot("apply", r.CarryOut(c))
}

// WriteDatabase writes a Compose file whose only service is PostgreSQL, with the given major version, mount path and environment.
func (s *Shop) WriteDatabase(major, mount, variables string) {
	s.Write("compose.yaml", fmt.Sprintf(`{volumes: {db: }, services: {db: {image: "registry.example.net/postgres:%s", restart: always,
  healthcheck: {test: [CMD, healthy]}, volumes: ["db:%s"], environment: {%s}}}}`, major, mount, variables))
}

// WithKeys returns the Compose file with additional keys, one per line, in a service. The service must be written in block style, as in ShopFile.
func WithKeys(file, service, keys string) string {
	return strings.Replace(file, "  "+service+":\n", "  "+service+":\n    "+strings.ReplaceAll(keys, "\n", "\n    ")+"\n", 1)
}

// Routes calls the provider function traefik_config with the services attribute of a state or plan. It returns the result, or the text of the error.
func (s *Shop) Routes(stack tftypes.Value) (tftypes.Value, string) {
	var attributes map[string]tftypes.Value
	s.Must(stack.As(&attributes))
	services := attributes["services"]
	stacks := tftypes.NewValue(tftypes.Object{AttributeTypes: map[string]tftypes.Type{"shop": services.Type()}}, map[string]tftypes.Value{"shop": services})
	resp, err := s.Server.CallFunction(s.T.Context(), &tfprotov6.CallFunctionRequest{Name: "traefik_config", Arguments: []*tfprotov6.DynamicValue{
		s.Dynamic(tftypes.DynamicPseudoType, stacks), s.Dynamic(tftypes.Bool, tftypes.NewValue(tftypes.Bool, true)),
	}})
	s.Must(err)
	if resp.Error != nil {
		return tftypes.Value{}, resp.Error.Text
	}
	return s.Decode(tftypes.String, resp.Result), ""
}

// WithShare turns the volume data into a network share with the given driver_opts, and returns a configuration with the secret PASSWORD. more holds
// further replacements for Edit.
func (n *Notes) WithShare(options string, more ...string) Values {
	n.Edit(append(more, "{data: ,", "{data: {driver_opts: "+options+"},")...)
	return With(With(n.Config, "secrets_wo", Values{"PASSWORD": "pass word$(reboot)'"}), "secrets_wo_version", 1)
}

// Compose writes the Compose file. The placeholder SERVICE in text expands to an image and a health check.
func (s *Shop) Compose(text string) {
	s.Write("compose.yaml", strings.ReplaceAll(text, "SERVICE", `image: "registry.example.net/web:${TAG:-1.0.0}", healthcheck: {test: [CMD, healthy]}`))
}

// Beside returns a second stack on the same server, not yet applied. text is its Compose file, as for Compose.
func (s *Shop) Beside(name, text string) *Shop {
	other := &Shop{TestResource: s.Stack(), Folder: s.T.TempDir()}
	other.Config = With(With(s.Config, "name", name), "files", []any{filepath.Join(other.Folder, "compose.yaml")})
	other.Compose(text)
	return other
}

// BridgeOf returns the network of an instance's first interface.
func (w *World) BridgeOf(instance string) incus.Network {
	i, _ := w.Incus.Instance(instance)
	n, _ := w.Incus.Network(app.NetworkOf(i.Devices["eth0"]))
	return n
}

// FirewallAdmits reports whether an ACL on the bridge of the instance to allows traffic from the instance from, by its address or its subnet.
func (w *World) FirewallAdmits(from, to string) bool {
	_, subnet, _ := net.ParseCIDR(w.BridgeOf(from).Config["ipv4.address"])
	senders := []string{subnet.String()}
	if sender, err := w.Incus.Client(w.T).GetInstanceFull(w.T.Context(), from); err == nil {
		for _, address := range inventory.AddressesOf(*sender) {
			senders = append(senders, address.String())
		}
	}
	allows := func(rule incus.NetworkACLRule) bool {
		sources := strings.Split(rule.Source, ",")
		return rule.Action == "allow" && slices.ContainsFunc(sources, func(source string) bool { return slices.Contains(senders, source) })
	}

	for name := range strings.SplitSeq(w.BridgeOf(to).Config["security.acls"], ",") {
		if acl, _ := w.Incus.ACL(name); slices.ContainsFunc(acl.Ingress, allows) {
			return true
		}
	}
	return false
}

// Reaches checks the connection between two instances. If want is true, the DNS server of from must forward name to the bridge of to, and the firewall
// must admit the traffic. If want is false, neither may be the case.
func (w *World) Reaches(from, to, name string, want bool) {
	w.T.Helper()
	a, b := w.BridgeOf(from), w.BridgeOf(to)
	admitted := w.FirewallAdmits(from, to)
	named := w.Incus.AnswersFor(a.Name, name) == b.Name
	if admitted != want || named != want {
		w.T.Errorf("%s to %s: admitted is %t, and named is %t, want %t", from, to, admitted, named, want)
	}
}

// HasBridges fails unless there are want bridges and as many ACLs. Hubs, the bridges that connect stacks, are counted too.
func (w *World) HasBridges(want int) {
	w.T.Helper()
	client := w.Incus.Client(w.T)
	acls, err := client.GetNetworkACLNames(w.T.Context())
	w.Must(err)
	networks, err := client.GetNetworkNames(w.T.Context())
	w.Must(err)

	bridges := slices.DeleteFunc(networks, func(name string) bool { return !strings.HasPrefix(name, app.BridgePrefix) })
	if len(acls) != want || len(bridges) != want {
		w.T.Errorf("want %d bridges, but there are %v, with the ACLs %v", want, bridges, acls)
	}
}

// Templates for Shop.Compose: a proxy that creates the network edge, and a stack that joins that network.
const (
	DoorFile   = "services: {proxy: {SERVICE}}\nnetworks: {default: {name: edge}}"
	BehindDoor = "services: {web: {SERVICE, networks: [default, edge]}, db: {SERVICE}}\nnetworks: {edge: {external: true}}"
)

// ChangesNetwork reports whether a request modifies a bridge, an ACL, or the profile that lists the project's bridges.
func ChangesNetwork(r incustest.Request) bool {
	return r.Mutating() && (strings.HasPrefix(r.Path, "/1.0/network") || strings.Contains(r.Path+string(r.Body), "homelabops-bridges-"))
}

// WillPrune is the title of the warning that announces the deletion of restore points.
const WillPrune = "Restore points will be deleted"

// Points returns the attribute restore_points.
func (n *Notes) Points() (names []string) {
	var all []tftypes.Value
	n.Must(Fields(n.State)["restore_points"].As(&all))
	for _, one := range all {
		names = append(names, "")
		n.Must(one.As(&names[len(names)-1]))
	}
	return names
}

// HasPoints checks the names of the restore points.
func (n *Notes) HasPoints(want ...string) {
	n.T.Helper()
	if got := n.Points(); !slices.Equal(got, want) {
		n.T.Errorf("the restore points are %q, want %q", got, want)
	}
}

// HasSnapshots checks the snapshots of a volume.
func (w *World) HasSnapshots(volume string, want ...string) {
	w.T.Helper()
	all, err := w.Incus.Client(w.T).GetStoragePoolVolumeSnapshots(w.T.Context(), incustest.DefaultPool, volume)
	w.Must(err)
	var got []string
	for _, one := range all {
		got = append(got, one.Name)
	}
	if !slices.Equal(got, want) {
		w.T.Errorf("volume %s has the snapshots %q, want %q", volume, got, want)
	}
}

// KeptAs extracts from a rollback's error the name of the restore point that holds the failed version's data.
var KeptAs = regexp.MustCompile(`kept as restore point (\S+-failed-[0-9-]+)\.`)

// KeptPoint returns the restore point that KeptAs finds in the diagnostics, and ends the test if there is none.
func KeptPoint(t *testing.T, diagnostics []*tfprotov6.Diagnostic) string {
	t.Helper()
	match := KeptAs.FindStringSubmatch(Texts(diagnostics))
	if match == nil {
		t.Fatalf("no restore point is named in:\n%s", Texts(diagnostics))
	}
	return match[1]
}

// Diary is a stack for testing the copying of a server folder into a volume. While its service web mounts the server's folder /srv/x, it appends " stop"
// to the folder whenever it stops, so a copy that is taken too early is incomplete.
type Diary struct {
	*Notes
	mu     sync.Mutex
	Folder string                // the content of /srv/x
	Copy   func() (exitCode int) // if set, called after each copy to provide its exit code
}

// RunningDiary returns an applied Diary with the given mount in Compose syntax, and one row of data.
func RunningDiary(t *testing.T, mount string) *Diary {
	t.Helper()
	d := NewDiary(t)
	d.Mount(mount)
	d.MustApply(d.Config)
	d.Appends("shop-web", "/data/sub/rows", "row")
	return d
}

// NewDiary returns a Diary before its first apply.
func NewDiary(t *testing.T) *Diary {
	t.Helper()
	d := &Diary{Notes: NewNotes(t), Folder: "row"}
	exec := d.Incus.OnExec
	d.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Command[0] != launcher.Toolbox {
			return exec(ctx, c)
		}
		return d.runToolbox(c), nil
	}
	d.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		if i.Config[app.KeyService] == "web" && Mounts(i, "/srv/x") {
			d.Folder += " stop"
		}
		return nil
	}
	return d
}

// Mounts reports whether an instance has a configured mount of source. Devices that the provider has added as part of another device don't count.
func Mounts(i incus.Instance, source string) bool {
	for _, device := range i.Devices {
		if device["source"] == source && device[app.KeyPartOf] == "" {
			return true
		}
	}
	return false
}

// Mount rewrites the Compose file with text in place of the mount "data:/data".
func (d *Diary) Mount(text string) { d.Edit("data:/data", text) }

// runToolbox simulates the commands of the toolbox, the temporary helper container in which the provider inspects, clears and fills volumes.
func (d *Diary) runToolbox(c incustest.Command) (result incus.ExecResult) {
	d.mu.Lock()
	defer d.mu.Unlock()
	tools, _ := d.Incus.Instance(c.Instance)
	source := tools.Devices[strings.TrimPrefix(c.Command[2], "/")]["source"]
	switch c.Command[1] {
	case launcher.Empty:
		if source != "/srv/x" {
			result.Stdout = []byte(launcher.Empty)
		}
	case launcher.Clear:
		d.Must(d.Incus.SetVolumeContent("default", source, ""))
	case launcher.Copy:
		old, _ := d.Incus.VolumeContent("default", source)
		d.Must(d.Incus.SetVolumeContent("default", source, old+d.Folder))
		result.Stdout = []byte(`{"entries":1}` + "\n")
		if d.Copy != nil {
			result.ExitCode = d.Copy()
		}
	}
	return result
}

// HasAllRows fails unless the service web mounts the volume shop-data, which holds everything written to the folder, including the write at the last
// stop.
func (d *Diary) HasAllRows() {
	d.T.Helper()
	web, _ := d.Incus.Instance("shop-web")
	if got, _ := d.Incus.VolumeContent("default", "shop-data"); got != d.Folder || !strings.HasSuffix(got, "stop") || !Mounts(web, "shop-data") {
		d.T.Errorf("the volume has %q, and the folder %q. The devices are %v", got, d.Folder, web.Devices)
	}
}

// Importing returns a configuration that imports /srv/x into the volume data.
func Importing(config Values) Values {
	return With(config, "volumes", Values{"data": Values{"import_from": "/srv/x"}})
}

// ImportingDiary returns a set-up function for a Diary that runs with the given mount, and whose Compose file has since been changed to use the volume
// data instead.
func ImportingDiary(mount string) func(*testing.T) *Diary {
	return func(t *testing.T) *Diary {
		d := RunningDiary(t, mount)
		d.Mount("data:/data")
		return d
	}
}

func (d *Diary) checkpoint() (rewind func()) {
	stack := d.Shop.checkpoint()
	folder := d.Folder
	return func() {
		stack()
		d.Folder = folder
	}
}

// StackType is the Terraform resource type of a stack.
const StackType = "homelabops_stack"

// StackIncus enables the Incus API extensions that a stack needs.
var StackIncus = incustest.WithExtensions("instance_oci", "oci_network_config", "custom_volume_sftp", incus.DiskRestoreExtension, incus.RecommendedExtension)

// ShopFile is the Compose file of a Shop.
const ShopFile = `services:
  web:
    image: registry.example.net/web:${TAG:-1.0.0}
    restart: always
    ports: ["8000:80"]
    healthcheck: {test: [CMD, healthy]}
    environment: {DATABASE: "db:${PASSWORD:-none}"}
    volumes: [media:/media]
    depends_on: [db]
  cron:
    image: registry.example.net/web:${TAG:-1.0.0}
    restart: always
    entrypoint: /cron.sh
    volumes: [media:/media]
  db:
    image: registry.example.net/postgres:${PG:-17}
    restart: always
    healthcheck: {test: [CMD, healthy]}
    volumes: [db:/data]
volumes: {db: , media: }
`

// Shop is the basic stack fixture, with the services web, cron and db. Whenever a candidate of web starts, it appends its version to both volumes, so a
// test can see which versions have touched the data. Versions with "bad" in their name never become healthy.
type Shop struct {
	*TestResource
	Folder string // the directory of the Compose file
	Config Values
}

// Stack returns a new homelabops_stack.
func (w *World) Stack() *TestResource {
	return &TestResource{World: w, Kind: StackType, State: tftypes.NewValue(w.Schema.ResourceSchemas[StackType].ValueType(), nil)}
}

// DockerSocket returns a new homelabops_docker_socket.
func (w *World) DockerSocket() *TestResource {
	const kind = "homelabops_docker_socket"
	return &TestResource{World: w, Kind: kind, State: tftypes.NewValue(w.Schema.ResourceSchemas[kind].ValueType(), nil)}
}

// NewStackWorld returns a World with the images of a Shop.
func NewStackWorld(t *testing.T, options ...incustest.Option) *World {
	t.Helper()
	w := NewWorld(t, append(options, StackIncus)...)
	for _, tag := range []string{"1.0.0", "1.1.0", "2.0.0-bad"} {
		w.Incus.AddContainerImage(FollowedServer, "web:"+tag, app.ImageConfig{Command: []string{"web"}, Labels: map[string]string{"tag": tag}})
	}
	for _, major := range []string{"17", "18"} {
		w.Incus.AddContainerImage(FollowedServer, "postgres:"+major, app.ImageConfig{
			Command: []string{"postgres"}, Env: map[string]string{"PGDATA": "/data", "PG_MAJOR": major}, Volumes: []string{"/data", "/sockets"},
		})
	}
	w.Incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] == "web" && i.Config[app.KeyPhase] == string(app.Candidate) {
			for _, volume := range []string{"shop-db", "shop-media"} {
				old, _ := w.Incus.VolumeContent("default", volume)
				_ = w.Incus.SetVolumeContent("default", volume, old+" "+i.Config[app.KeyVersion]) // a test may have removed the volume
			}
		}
		return nil
	}
	return w
}

// NewShop returns a Shop before its first apply.
func NewShop(t *testing.T, options ...incustest.Option) *Shop {
	t.Helper()
	s := &Shop{TestResource: NewStackWorld(t, options...).Stack(), Folder: t.TempDir()}
	s.Config = Values{
		"name": "shop", "files": []any{filepath.Join(s.Folder, "compose.yaml")},
		"rollout": Values{"min_healthy_time": "2s", "healthy_deadline": "15s", "settle_time": "1s"},
	}
	s.Write("compose.yaml", ShopFile)
	return s
}

// RunningShop returns a Shop after its first apply.
func RunningShop(t *testing.T) *Shop {
	t.Helper()
	s := NewShop(t)
	s.MustApply(s.Config)
	return s
}

// ShopThatStopsWhole returns a running Shop whose database shares a volume with the other services, and therefore has to stop with them for an update.
func ShopThatStopsWhole(t *testing.T) *Shop {
	t.Helper()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "[db:/data]", `[db:/data, "media:/media:ro"]`, 1))
	s.MustApply(s.Config)
	return s
}

// Write writes a file of the Compose project.
func (s *Shop) Write(name, content string) {
	s.T.Helper()
	s.Must(os.MkdirAll(filepath.Dir(filepath.Join(s.Folder, name)), 0o755))
	s.Must(os.WriteFile(filepath.Join(s.Folder, name), []byte(content), 0o644))
}

// Tag returns the configuration with the given image tag for the services web and cron.
func (s *Shop) Tag(tag string) Values { return With(s.Config, "variables", Values{"TAG": tag}) }

// Holds fails unless both volumes contain want and all services are running, except those that are allowed to exit.
func (s *Shop) Holds(want string) {
	s.T.Helper()
	for _, volume := range []string{"shop-db", "shop-media"} {
		if got, _ := s.Incus.VolumeContent("default", volume); strings.TrimSpace(got) != want {
			s.T.Errorf("volume %s has %q, want %q", volume, got, want)
		}
	}
	for _, i := range s.Incus.Instances() {
		if !i.Running() && i.Config[app.KeyExitPolicy] == "" {
			s.T.Errorf("%s is %s", i.Name, i.Status)
		}
	}
}

// Mentions fails unless each of the parts occurs somewhere in the diagnostics.
func Mentions(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(Texts(diagnostics), part) {
			t.Errorf("%q is missing in:\n%s", part, Texts(diagnostics))
		}
	}
}

// StopsAnInstance reports whether a request stops an instance.
func StopsAnInstance(r incustest.Request) bool {
	return strings.Contains(string(r.Body), `"action":"stop"`)
}

// The lines that LXC writes to lxc.log when a container starts and stops.
const (
	LxcStarted = `lxc a 1 NOTICE   start - ../src/lxc/start.c:post_start:2216 - Started "/job" with pid "7"` + "\n"
	LxcStopped = `lxc a 1 INFO     utils - Executing script "incusd callhook stop" for container "a"`
)

// Upgrading is a Shop for testing major upgrades of the database. The dump and load steps append their names to the volume they run on, so a test can
// see which steps have run.
type Upgrading struct {
	*Shop
	Fails  string // the step (major.Dump or major.Load) that fails after appending its name
	Spares string // a volume on which no step fails
}

// RunningUpgrading returns a running stack whose database can be upgraded.
func RunningUpgrading(t *testing.T, options ...incustest.Option) *Upgrading {
	t.Helper()
	u := &Upgrading{Shop: NewShop(t, options...)}
	u.Incus.OnStart = nil
	exec := u.Incus.OnExec
	u.Incus.OnExec = func(ctx context.Context, c incustest.Command) (result incus.ExecResult, err error) {
		step := c.Command[len(c.Command)-1]
		if step != major.Dump && step != major.Load {
			return exec(ctx, c)
		}

		i, _ := u.Incus.Instance(c.Instance)
		for name, device := range i.ExpandedDevices {
			if device["type"] == "nic" || device["type"] == "proxy" {
				t.Errorf("clients may reach %s through %s", i.Name, name)
			}
		}
		volume := i.Devices["homelab-ops.volume"]["source"]
		before, _ := u.Incus.VolumeContent("default", volume)
		if step == u.Fails && volume != u.Spares {
			result = incus.ExecResult{ExitCode: 1, Stderr: []byte(`extension "vector" is not available`)}
		}
		return result, u.Incus.SetVolumeContent("default", volume, before+" "+step)
	}
	u.MustApply(u.Config)
	u.Must(u.Incus.SetVolumeContent("default", "shop-db", "rows"))
	return u
}

// To returns the configuration that upgrades the database to a major version.
func (u *Upgrading) To(major string) Values {
	return With(With(u.Config, "variables", Values{"PG": major}), "overrides", Values{"db": Values{"upgrade_to": major}})
}

// Serves fails unless the database runs the given version on the given data, and no instances exist besides the three services.
func (u *Upgrading) Serves(version, data string) {
	u.T.Helper()
	db, _ := u.Incus.Instance("shop-db")
	got, _ := u.Incus.VolumeContent("default", "shop-db")
	if !db.Running() || db.Config[app.KeyVersion] != version || got != data {
		u.T.Errorf("version %s is %s on %q, want %s on %q", db.Config[app.KeyVersion], db.Status, got, version, data)
	}
	u.Has("shop-cron", "shop-db", "shop-web")
}

// ShopWithSidecar returns ShopFile with an additional service "aside", which uses the database's image and has the given extra keys.
func ShopWithSidecar(keys string) string {
	sidecar := `  aside: {image: "registry.example.net/postgres:${PG:-17}", restart: always, depends_on: [db], ` + keys + "}\n"
	return strings.Replace(ShopFile, "  cron:\n", sidecar+"  cron:\n", 1)
}
