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

// This file contains the fixtures and assertions for tests of image updates: images whose VOLUME changes (NewKeeping), workloads that follow a moving
// tag (Tracker), HTTP checks of a new version (ServePages), and trial runs in a sandbox (RehearsingShop).

// NewKeeping returns a stack for the image keeper, whose tag 1 declares VOLUME /data. The tag 2-moved declares another path, and 2-dropped none.
func NewKeeping(t *testing.T) *Shop {
	t.Helper()
	s := NewShop(t)
	for tag, volumes := range map[string][]string{"1": {"/data"}, "2-moved": {"/srv/data"}, "2-dropped": nil} {
		s.Incus.AddContainerImage(FollowedServer, "keeper:"+tag, app.ImageConfig{Command: []string{"keeper", tag}, Volumes: volumes})
	}
	s.Config["rollout"] = Values{"min_healthy_time": "1s", "healthy_deadline": "30s", "settle_time": "1s"}
	return s
}

// Keeps writes a Compose file with one service of the image keeper. The argument has the form "NAME TAG [KEYS]", like TwoReplicas.
func (s *Shop) Keeps(service string) {
	parts := strings.SplitN(service+" ", " ", 3)
	s.Write("compose.yaml", fmt.Sprintf("services:\n  %s: {image: 'registry.example.net/keeper:%s', restart: always, %s}\n"+
		"volumes: {named: , other: , former: {name: shop_web-data}}\n", parts[0], parts[1], parts[2]))
}

// TwoReplicas is an argument for Keeps that describes a service with two replicas.
const TwoReplicas = "web 1 deploy: {replicas: 2}"

// LinkInImages simulates images that contain symbolic links, given as a map from path to target. The links are created in all instances just before each
// of the provider's first 20 SFTP connections.
func (w *World) LinkInImages(links map[string]string) {
	client := w.Incus.Client(w.T)
	opens := func(r incustest.Request) bool {
		return strings.Contains(r.Path, "/instances/") && strings.HasSuffix(r.Path, "/sftp")
	}
	for n := range 20 {
		w.Incus.Meanwhile(n+1, opens, func(ctx context.Context) bool {
			for _, name := range w.Incus.Names() {
				_ = client.CreateInstanceDirectory(ctx, name, "/var", 0o755, 0, 0) // ignore errors, because the directory and the links may already exist
				for link, target := range links {
					_ = client.CreateInstanceSymlink(ctx, name, link, target)
				}
			}
			return true
		})
	}
}

// HasDisksAt fails unless an instance has a disk mounted at each of the paths.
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

// DeleteKeptVolume follows the advice in the error of a rolled-back move: it deletes the volume that preserves the failed version's data.
func (w *World) DeleteKeptVolume(failed []*tfprotov6.Diagnostic) {
	w.T.Helper()
	match := regexp.MustCompile(`of volume (\S+) in pool (\S+)\. Delete that volume`).FindStringSubmatch(Texts(failed))
	if match == nil {
		w.T.Fatalf("no volume has the data of the failed version:\n%s", Texts(failed))
	}
	w.Incus.RemoveVolume(match[2], match[1])
}

// FollowedServer is the address of the simulated registry in which the tests move tags.
const FollowedServer = "https://registry.example.net"

// Tracker is a workload that follows the tag of registry.example.net/web:latest.
type Tracker struct {
	*TestResource
	Config Values
}

// WithData adds a volume to an App, and allows downtime.
var WithData = Values{"volumes": Values{"data": Values{"path": "/data"}}, "rollout": Values{"allow_downtime": true}}

// NewTracker creates and applies an App or, if kind is MachineType, an instance that runs version 1.0.0. Versions with "bad" in their name never become
// healthy.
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

// Nightly refreshes and plans with a new provider process, like a nightly job. The result includes the warnings of both steps.
func (f *Tracker) Nightly() Change {
	f.T.Helper()
	f.Configure(Values{})
	refreshed := f.Refresh()
	c := f.Plan(f.Config)
	c.Diagnostics = append(refreshed, c.Diagnostics...)
	f.MustNot("refresh and plan", c.Diagnostics)
	return c
}

// Update runs Nightly and applies its plan.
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

// StartOver destroys the workload, and clears both Terraform's and the provider's memory of it.
func (f *Tracker) StartOver() {
	f.T.Helper()
	f.MustNot("destroy", f.Destroy())
	f.Private, f.Identity = nil, nil
	f.Configure(Values{})
}

// LoseAllButData deletes the instances outside of Terraform and discards the state, so that only the volumes remain.
func (f *Tracker) LoseAllButData() {
	f.T.Helper()
	for _, name := range f.Incus.Names() {
		f.Incus.Remove(name)
	}
	f.TestResource = map[string]*TestResource{StackType: f.Stack(), AppType: f.App(), MachineType: f.Machine()}[f.Kind]
	f.Configure(Values{})
}

// lastInstance returns the name of the last instance in alphabetical order, which is the one that follows the tag.
func (f *Tracker) lastInstance() string {
	return f.Incus.Names()[len(f.Incus.Names())-1]
}

// RunsVersion checks the version of the instance.
func (f *Tracker) RunsVersion(want string) {
	f.T.Helper()
	if i, _ := f.Incus.Instance(f.lastInstance()); i.Config[app.KeyVersion] != want {
		f.T.Errorf("%s runs version %q, want %q", i.Name, i.Config[app.KeyVersion], want)
	}
}

// Accept sets the version argument, by which the user accepts a version of the followed tag. It does not apply the change.
func (f *Tracker) Accept(version string) {
	if f.Kind == StackType {
		f.Config["overrides"] = Values{"web": Values{"version": version}}
	} else {
		f.Config["version"] = version
	}
}

// PointOf returns the name of the restore point that holds the data of the given version, or "" if there is none.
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

// Advised returns the first submatch of a regular expression in the diagnostics, and ends the test if it doesn't match.
func Advised(t *testing.T, diagnostics []*tfprotov6.Diagnostic, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(Texts(diagnostics))
	if found == nil {
		t.Fatalf("there is no advice like %s in:\n%s", pattern, Texts(diagnostics))
	}
	return found[1]
}

// CloseRegistry makes the registry reject all requests with a rate limit error, both the provider's lookups and the server's pulls.
func (w *World) CloseRegistry() {
	w.Incus.Registry().Fail(http.StatusTooManyRequests)
	isPull := func(r incustest.Request) bool { return r.Method == http.MethodPost && r.Path == "/1.0/images" }
	w.Incus.FailNth(0, isPull, http.StatusInternalServerError, "toomanyrequests: You have reached your pull rate limit")
	w.Configure(w.settings)
}

// KeepsImages checks how many images the provider has retained on the server, by counting its image aliases.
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

// ShowCounters makes each instance's /proc show a single process, whose number of written bytes is the result of written.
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

// WithForward enables the API extension through which the provider connects to ports of instances.
var WithForward = incustest.WithExtensions("instance_port_forward")

// Visit describes an HTTP request that the provider sends to an instance to check a page.
type Visit struct {
	Instance, Service, Version, Host, Path string
	Port                                   int
	Web                                    string // the highest version among the running instances of the service web
}

// ServePages makes all instances serve HTTP, and appear to listen on the mail port 25 as well. status chooses the status code for each request, or
// returns 0 to close the port.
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

// When returns a function for ServePages that responds with status to the requests for which applies returns true, and with 200 to all others.
func When(status int, applies func(Visit) bool) func(Visit) int {
	return func(v Visit) int {
		if applies(v) {
			return status
		}
		return http.StatusOK
	}
}

// RehearsingShop returns a Shop with rollout.rehearse, which tries each update in a sandbox on copies of the volumes first. Unlike in NewShop, the
// service web writes its version to the volumes that it actually mounts, so a sandbox only changes the copies.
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

// HasNoSandbox fails if any instance, volume, ACL or snapshot of the shop's sandbox is left.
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
