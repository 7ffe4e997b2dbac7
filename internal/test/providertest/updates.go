package providertest

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// NewKeeping returns a stack whose image keeps its data in VOLUME /data. Later versions change that.
func NewKeeping(t *testing.T) *Shop {
	t.Helper()
	s := NewShop(t)
	for tag, volumes := range map[string][]string{"1": {"/data"}, "2-moved": {"/srv/data"}, "2-dropped": nil} {
		s.Incus.AddContainerImage(FollowedServer, "keeper:"+tag, app.ImageConfig{Command: []string{"keeper", tag}, Volumes: volumes})
	}
	s.Config["rollout"] = Values{"min_healthy_time": "1s", "healthy_deadline": "30s", "settle_time": "1s"}
	return s
}

// Keeps writes the file. A service is its name, the tag of its image and further keys, separated by spaces.
func (s *Shop) Keeps(service string) {
	parts := strings.SplitN(service+" ", " ", 3)
	s.Write("compose.yaml", fmt.Sprintf("services:\n  %s: {image: 'registry.example.net/keeper:%s', restart: always, %s}\n"+
		"volumes: {named: , other: , former: {name: shop_web-data}}\n", parts[0], parts[1], parts[2]))
}

// TwoReplicas describes a service with two replicas.
const TwoReplicas = "web 1 deploy: {replicas: 2}"

// LinkInImages makes each new instance have links, as if its image had them. They are there when the provider first opens its files.
func (w *World) LinkInImages(links map[string]string) {
	client := w.Incus.Client(w.T)
	opens := func(r incustest.Request) bool {
		return strings.Contains(r.Path, "/instances/") && strings.HasSuffix(r.Path, "/sftp")
	}
	for n := range 20 {
		w.Incus.Meanwhile(n+1, opens, func(ctx context.Context) bool {
			for _, name := range w.Incus.Names() {
				_ = client.CreateInstanceDirectory(ctx, name, "/var", 0o755, 0, 0) // either may exist
				for link, target := range links {
					_ = client.CreateInstanceSymlink(ctx, name, link, target)
				}
			}
			return true
		})
	}
}

// HasDisksAt checks the paths of an instance's disks.
func (w *World) HasDisksAt(instance string, paths ...string) {
	w.T.Helper()
	i, _ := w.Incus.Instance(instance)
	have := map[string]bool{}
	for _, device := range i.Devices {
		have[device["path"]] = true
	}
	for _, at := range paths {
		if !have[at] {
			w.T.Errorf("%s has no disk at %s, but %v", instance, at, have)
		}
	}
}

// DeleteKeptVolume deletes the volume in which the rollback of a move has kept the data of the failed version.
func (w *World) DeleteKeptVolume(failed []*tfprotov6.Diagnostic) {
	w.T.Helper()
	spare := regexp.MustCompile(`of volume (\S+) in pool (\S+)\. Delete that volume`).FindStringSubmatch(Texts(failed))
	if spare == nil {
		w.T.Fatalf("no volume has the data of the failed version:\n%s", Texts(failed))
	}
	w.Incus.RemoveVolume(spare[2], spare[1])
}

// FollowedServer is the registry whose tags move.
const FollowedServer = "https://registry.example.net"

// Tracker is a workload that follows the tag of registry.example.net/web:latest.
type Tracker struct {
	*TestResource
	Config Values
}

// WithData gives an App a volume.
var WithData = Values{"volumes": Values{"data": Values{"path": "/data"}}, "rollout": Values{"allow_downtime": true}}

// NewTracker creates a workload from the build 1.0.0. Builds with "bad" in their version never become healthy.
func NewTracker(t *testing.T, kind string, changes ...Values) *Tracker {
	t.Helper()
	w := NewWorld(t, incustest.WithExtensions("instance_oci"))
	changes = append([]Values{{"image": "registry.example.net/web:latest", "follow_tag": true}}, changes...)
	f := &Tracker{w.App(), Counted(1, changes...)}
	if kind == MachineType {
		f = &Tracker{w.Machine(), Nas(append(changes, Probed)...)}
	}
	f.Push("1.0.0")
	f.MustApply(f.Config)
	return f
}

// Push moves the tag to a build with a version label, and returns its digest.
func (f *Tracker) Push(version string) string {
	labels := map[string]string{"org.opencontainers.image.version": version}
	_, digest := f.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Labels: labels})
	return digest
}

// Nightly refreshes and plans with a new provider process. The result has the warnings of both.
func (f *Tracker) Nightly() Change {
	f.T.Helper()
	f.Configure(Values{})
	refreshed := f.Refresh()
	c := f.Plan(f.Config)
	c.Diagnostics = append(refreshed, c.Diagnostics...)
	f.MustNot("refresh and plan", c.Diagnostics)
	return c
}

// Update applies what a nightly plan finds.
func (f *Tracker) Update() {
	f.T.Helper()
	f.MustNot("apply", f.CarryOut(f.Nightly()))
}

// Stays fails unless the next plan is empty. It returns the warnings.
func (f *Tracker) Stays() []*tfprotov6.Diagnostic {
	f.T.Helper()
	c := f.Nightly()
	if differences, _ := f.State.Diff(c.Planned); len(differences) > 0 {
		f.T.Errorf("the plan is not empty: %v", differences)
	}
	return c.Diagnostics
}

// Runs fails unless the server's instances have these digests, in the order of their names.
func (f *Tracker) Runs(digests ...string) {
	f.T.Helper()
	var got []string
	for _, name := range f.Incus.Names() {
		i, _ := f.Incus.Instance(name)
		got = append(got, i.Config[app.KeyDigest])
	}
	if !slices.Equal(got, digests) {
		f.T.Errorf("%q run %q, want %q", f.Incus.Names(), got, digests)
	}
}

// StartOver destroys the workload. Neither the state nor the provider's process knows of it afterwards.
func (f *Tracker) StartOver() {
	f.T.Helper()
	f.MustNot("destroy", f.Destroy())
	f.Private, f.Identity = nil, nil
	f.Configure(Values{})
}

// LoseAllButData deletes the instances by hand, and forgets the state.
func (f *Tracker) LoseAllButData() {
	f.T.Helper()
	for _, name := range f.Incus.Names() {
		f.Incus.Remove(name)
	}
	f.TestResource = map[string]*TestResource{StackType: f.Stack(), AppType: f.App(), MachineType: f.Machine()}[f.Kind]
	f.Configure(Values{})
}

// follower returns the instance with the followed tag.
func (f *Tracker) follower() string {
	return f.Incus.Names()[len(f.Incus.Names())-1]
}

// RunsVersion checks the version of the instance.
func (f *Tracker) RunsVersion(want string) {
	f.T.Helper()
	if i, _ := f.Incus.Instance(f.follower()); i.Config[app.KeyVersion] != want {
		f.T.Errorf("%s runs version %q, want %q", i.Name, i.Config[app.KeyVersion], want)
	}
}

// Accept sets `version`.
func (f *Tracker) Accept(version string) {
	if f.Kind == StackType {
		f.Config["overrides"] = Values{"web": Values{"version": version}}
	} else {
		f.Config["version"] = version
	}
}

// PointOf returns the restore point that has the data of a version; empty for none.
func (f *Tracker) PointOf(version string) string {
	f.T.Helper()
	client := f.Incus.Client(f.T)
	all, err := client.GetAllStoragePoolVolumeSnapshots(f.T.Context(), incustest.DefaultPool)
	f.Must(err)
	for _, one := range all {
		before, _, _ := strings.Cut(one.Description, `"next"`)
		if strings.Contains(before, `"version":"`+version+`","image":"registry.example.net/web:latest"`) {
			return one.Name[strings.LastIndex(one.Name, "/")+1:]
		}
	}
	return ""
}

// Advised returns the first group of a pattern in some messages.
func Advised(t *testing.T, diagnostics []*tfprotov6.Diagnostic, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(Texts(diagnostics))
	if found == nil {
		t.Fatalf("there is no advice like %s in:\n%s", pattern, Texts(diagnostics))
	}
	return found[1]
}

// CloseRegistry makes the registry refuse the provider and the server.
func (w *World) CloseRegistry() {
	w.Incus.Registry().Fail(http.StatusTooManyRequests)
	isPull := func(r incustest.Request) bool { return r.Method == http.MethodPost && r.Path == "/1.0/images" }
	w.Incus.FailNth(0, isPull, http.StatusInternalServerError, "toomanyrequests: You have reached your pull rate limit")
	w.Configure(w.settings)
}

// KeepsImages checks how many images the provider keeps.
func (w *World) KeepsImages(want int) {
	w.T.Helper()
	aliases, err := w.Incus.Client(w.T).GetImageAliases(w.T.Context())
	w.Must(err)
	kept := slices.DeleteFunc(aliases, func(a incus.ImageAlias) bool { return !strings.HasPrefix(a.Name, "homelabops-") })
	if len(kept) != want {
		w.T.Errorf("%d images are kept, want %d: %v", len(kept), want, kept)
	}
}

// HasData checks the data of a volume.
func (w *World) HasData(name, want string) {
	w.T.Helper()
	if got, _ := w.Incus.VolumeContent("default", name); strings.TrimSpace(got) != want {
		w.T.Errorf("volume %s has %q, want %q", name, got, want)
	}
}

// ShowCounters gives each instance one process, which has written some bytes.
func (w *World) ShowCounters(written func(instance string) int64) {
	w.Incus.OnRead = func(instance, path string) []byte {
		switch path {
		case "/proc/1/stat":
			return []byte("1 (web) S 0 1 1 0 -1 0 0 0 0 0 1 1 0 0 20 0\n")
		case "/proc/1/io":
			return fmt.Appendf(nil, "read_bytes: 0\nwrite_bytes: %d\n", written(instance))
		}
		return nil
	}
}

// WithForward lets the server forward connections to instances.
var WithForward = incustest.WithExtensions("instance_port_forward")

// Visit is a request for a page.
type Visit struct {
	Instance, Service, Version, Host, Path string
	Port                                   int
	Web                                    string // the version of the newest running instance of the service web
}

// ServePages gives all instances pages, and a port for mail. The status 0 closes the port.
func (w *World) ServePages(status func(Visit) int) {
	visitOf := func(instance string, port int) Visit {
		i, _ := w.Incus.Instance(instance)
		return Visit{Instance: instance, Service: i.Config[app.KeyService], Version: i.Config[app.KeyVersion], Port: port}
	}
	w.Incus.OnRead = func(instance, path string) []byte {
		if path == "/proc/1/net/tcp6" && status(visitOf(instance, 25)) != 0 {
			return []byte("0: 00000000:0019 00000000:0000 0A\n")
		}
		return nil
	}
	w.Incus.OnConnect = func(instance, _ string, port int) (net.Conn, error) {
		v := visitOf(instance, port)
		for _, other := range w.Incus.Instances() {
			if other.Running() && other.Config[app.KeyService] == "web" {
				v.Web = max(v.Web, other.Config[app.KeyVersion])
			}
		}
		if status(v) == 0 {
			return nil, syscall.ECONNREFUSED
		}

		ours, theirs := net.Pipe()
		go func() {
			defer func() { _ = theirs.Close() }()
			input := bufio.NewReader(theirs)
			if first, err := input.Peek(1); err != nil || first[0] != 'G' {
				return
			}
			if r, err := http.ReadRequest(input); err == nil {
				v.Host = r.Host
				v.Path = r.URL.Path
				fmt.Fprintf(theirs, "HTTP/1.0 %d\r\nContent-Type: text/html\r\n\r\n", status(v))
				fmt.Fprint(theirs, "<style>p { color: red }</style><h1>Oops</h1>\n<p>no &lt;intl&gt;</p>")
			}
		}()
		return ours, nil
	}
}

// When answers some requests with a status, and all others with 200.
func When(status int, applies func(Visit) bool) func(Visit) int {
	return func(v Visit) int {
		if applies(v) {
			return status
		}
		return http.StatusOK
	}
}

// RehearsingShop is a shop whose service web writes to the volumes that it really has.
func RehearsingShop(t *testing.T, driver string) *Shop {
	t.Helper()
	s := NewShop(t, incustest.WithPool(incustest.DefaultPool, driver))
	s.Config = With(s.Config, "rollout", With(s.Config["rollout"].(Values), "rehearse", true))
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] != "web" || i.Config[app.KeyPhase] != string(app.Candidate) {
			return nil
		}
		for _, device := range i.Devices {
			if media, is := strings.CutSuffix(device["source"], "-media"); is {
				for _, volume := range []string{media + "-db", media + "-media"} {
					old, _ := s.Incus.VolumeContent("default", volume)
					s.Must(s.Incus.SetVolumeContent("default", volume, old+" "+i.Config[app.KeyVersion]))
				}
			}
		}
		return nil
	}
	return s
}

// HasNoSandbox checks that nothing is left of a sandbox.
func (s *Shop) HasNoSandbox() {
	s.T.Helper()
	client, names := s.Incus.Client(s.T), s.Incus.Names()
	for _, v := range s.Incus.Volumes() {
		names = append(names, v.Name)
	}
	acls, err := client.GetNetworkACLNames(s.T.Context())
	s.Must(err)
	for _, name := range acls {
		acl, _ := s.Incus.ACL(name)
		names = append(names, acl.Config[app.KeyStack])
	}
	snapshots, err := client.GetAllStoragePoolVolumeSnapshots(s.T.Context(), incustest.DefaultPool)
	s.Must(err)
	for _, one := range snapshots {
		names = append(names, one.Name)
	}
	if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, temporary.SandboxName("shop")) }) {
		s.T.Fatalf("a sandbox is left: %s", names)
	}
}
