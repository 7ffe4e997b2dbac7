package provider_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// foreignObjects has objects that don't belong to the tested Apps, but have names that these Apps would use.
type foreignObjects struct {
	w      *World
	before map[string]string // original content, by "<project> <path>"
}

func objectKey(project, path string) string { return project + " " + path }

const volumesPath = "/1.0/storage-pools/default/volumes/custom/"

// newForeignObjects creates the objects: without tags, with tags of other Apps, and with tags of the same Apps in another project.
func newForeignObjects(w *World) *foreignObjects {
	w.T.Helper()
	client := w.Incus.Client(w.T)
	w.Must(client.CreateProject(w.T.Context(), incus.Project{Name: "other", Config: map[string]string{"features.images": "false", "features.profiles": "false", "features.storage.volumes": "true"}}))
	other := client.UseProject("other")
	n := &foreignObjects{w: w, before: map[string]string{}}
	tags := func(app, replica string, generation string) map[string]string {
		return map[string]string{
			"user.homelab-ops.app": app, "user.homelab-ops.type": "generic-stateless", "user.homelab-ops.replica": replica, "user.homelab-ops.generation": generation,
			"user.homelab-ops.phase": "active", "user.homelab-ops.project": "other",
		}
	}
	for _, one := range []struct {
		client *incus.Client
		name   string
		config map[string]string
	}{
		{client, "web-0-g1", nil},                     // next generation of a replica
		{client, "web-1-g1", tags("web-1", "0", "1")}, // replica 0 of App web-1, with the same name as the next instance of replica 1 of App web
		{client, "web-2-g0", nil},                     // name of a future replica
		{client, "nas-g0", tags("another", "0", "0")}, // temporary name of an old instance
		{client, "nas-g1", nil},                       // temporary name of a new instance
		{client, "web", nil},
		{other, "web-0-g0", tags("web", "0", "0")},
		{other, "web-1-g0", tags("web", "1", "0")},
		{other, "nas", tags("nas", "0", "0")},
	} {
		op, err := one.client.CreateInstance(w.T.Context(), incus.InstancesPost{
			Name: one.name, Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}, InstancePut: incus.InstancePut{Config: one.config},
		})
		w.Must(err)
		w.Must(op.Wait(w.T.Context()))
		n.record(one.client, "/1.0/instances/"+one.name)
	}
	for _, one := range []struct {
		client *incus.Client
		name   string
		config map[string]string
	}{
		{client, "web-0-cache", map[string]string{"user.mine": "yes"}},
		{client, "web-1-data", tags("web-1", "0", "0")},
		{other, "nas-data", map[string]string{"user.homelab-ops.app": "nas", "user.homelab-ops.replica": "0", "user.homelab-ops.volume": "data"}},
	} {
		w.Must(one.client.CreateStoragePoolVolume(w.T.Context(), incustest.DefaultPool, incus.StorageVolume{Name: one.name, Config: one.config}))
		n.record(one.client, volumesPath+one.name)
	}
	for address, config := range map[string]map[string]string{"10.99.1.2": nil, "10.99.1.3": tags("web", "0", "0"), "10.99.1.4": {"user.homelab-ops.app": "web-1", "user.homelab-ops.project": "default"}} {
		w.Must(client.CreateNetworkForward(w.T.Context(), incustest.DefaultNetwork, incus.NetworkForward{
			ListenAddress: address, Config: config, Ports: []incus.NetworkForwardPort{{Protocol: "tcp", ListenPort: "8443", TargetAddress: "10.99.0.200"}},
		}))
		n.record(client, "/1.0/networks/"+incustest.DefaultNetwork+"/forwards/"+address)
	}
	w.Must(client.CreateProfile(w.T.Context(), incus.Profile{Name: "web", Config: map[string]string{"user.mine": "yes"}}))
	n.record(client, "/1.0/profiles/web")
	n.record(client, "/1.0/profiles/default")
	w.Incus.ResetRequests()
	return n
}

// record records the content of an object, which must not change.
func (n *foreignObjects) record(client *incus.Client, path string) {
	n.w.T.Helper()
	project := client.Project()
	if project == "" {
		project = "default"
	}
	n.before[objectKey(project, path)] = n.read(client, path)
}

func (n *foreignObjects) read(client *incus.Client, path string) string {
	n.w.T.Helper()
	name := path[strings.LastIndex(path, "/")+1:]
	var thing any
	var err error
	switch {
	case strings.HasPrefix(path, "/1.0/instances/"):
		thing, _, err = client.GetInstance(n.w.T.Context(), name)
	case strings.HasPrefix(path, volumesPath):
		thing, _, err = client.GetStoragePoolVolume(n.w.T.Context(), incustest.DefaultPool, name)
	case strings.HasPrefix(path, "/1.0/networks/"):
		thing, _, err = client.GetNetworkForward(n.w.T.Context(), incustest.DefaultNetwork, name)
	default:
		thing, _, err = client.GetProfile(n.w.T.Context(), name)
	}
	n.w.Must(err)
	text, err := json.Marshal(thing)
	n.w.Must(err)
	return string(text)
}

// untouched fails the test if a foreign object has changed, or if a write request targeted anything but the given Apps.
func (n *foreignObjects) untouched(after string, ours ...string) {
	n.w.T.Helper()
	client := n.w.Incus.Client(n.w.T)
	for _, where := range slices.Sorted(maps.Keys(n.before)) {
		project, path, _ := strings.Cut(where, " ")
		if now := n.read(client.UseProject(project), path); now != n.before[where] {
			n.w.T.Errorf("%s: %s changed to\n%s\nfrom\n%s", after, where, now, n.before[where])
		}
	}
	for _, r := range n.w.Incus.Requests() {
		if r.Mutating() {
			if why := n.wrong(r, ours); why != "" {
				n.w.T.Errorf("%s: %s %s %v: %s", after, r.Method, r.Path, r.Query, why)
			}
		}
	}
	n.w.Incus.ResetRequests()
}

// wrong returns why a request is not allowed; empty if it is allowed.
func (n *foreignObjects) wrong(r incustest.Request, ours []string) string {
	project := r.Query.Get("project")
	if project == "" {
		project = "default"
	}
	path := r.Path
	if r.Method == http.MethodPost && len(r.Body) > 0 {
		var made struct {
			Name          string `json:"name"`
			ListenAddress string `json:"listen_address"`
		}
		_ = json.Unmarshal(r.Body, &made)
		if renames := strings.Count(path, "/") == 3 && strings.HasPrefix(path, "/1.0/instances/"); renames {
			if _, foreign := n.before[objectKey(project, "/1.0/instances/"+made.Name)]; foreign {
				return "it renames an instance to the name of a foreign object"
			}
		} else if name := made.Name + made.ListenAddress; name != "" && !strings.HasSuffix(path, "/snapshots") {
			path += "/" + name
		}
	}
	for where := range n.before {
		if of, its, _ := strings.Cut(where, " "); project == of && (path == its || strings.HasPrefix(path, its+"/")) {
			return "it changes a foreign object"
		}
	}
	if path == "/1.0/projects/"+lease.DefaultProject {
		return ""
	}
	kind, rest, _ := strings.Cut(strings.TrimPrefix(path, "/1.0/"), "/")
	switch kind {
	case "profiles":
		ours = append(slices.Clone(ours), lease.NameOf("address", "10.99.1.1"))
		if project != lease.DefaultProject || !slices.ContainsFunc(ours, func(app string) bool { return strings.HasPrefix(rest, "lease-"+app+"-") }) {
			return "it changes a profile that is not a lock of these Apps"
		}
		return ""
	case "storage-pools":
		rest = strings.TrimPrefix(path, volumesPath)
	case "networks":
		if !strings.HasSuffix(path, "/forwards/10.99.1.1") {
			return "it changes a foreign address"
		}
		return ""
	case "instances":
	default:
		return "these Apps have no objects of this kind"
	}
	if project != "default" {
		return "it changes another project"
	}
	name, _, _ := strings.Cut(rest, "/")
	if !slices.ContainsFunc(ours, func(app string) bool { return name == app || strings.HasPrefix(name, app+"-") }) {
		return "it changes an object with a foreign name"
	}
	return ""
}

// remove deletes a foreign instance, so that the App can use its name.
func (n *foreignObjects) remove(instance string) {
	n.w.T.Helper()
	n.w.Incus.Remove(instance)
	delete(n.before, objectKey("default", "/1.0/instances/"+instance))
}

func TestUnmanagedObjectsAreNotTouchedByAnApp(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	n := newForeignObjects(w)
	r := w.App()
	r.MustApply(Web())
	n.untouched("the creation", "web")

	next := Web(Values{"image": "web/1.1.0"})
	for _, taken := range []string{"web-0-g1", "web-1-g1"} {
		Says(t, r.Plan(next).Diagnostics, "Name in use", fmt.Sprintf("instance %q already exists and doesn't belong to App %q", taken, "web"))
		n.untouched("a refused upgrade", "web")
		n.remove(taken)
	}
	r.MustApply(next)
	n.untouched("the upgrade", "web")
	Says(t, r.Apply(Web(Values{"image": "web/2.0.0-bad"})), "Rolled back", BadVersion)
	n.untouched("a rolled back upgrade", "web")

	more := Web(Values{"image": "web/1.1.0", "replicas": 3})
	Says(t, r.Plan(more).Diagnostics, "Name in use", `instance "web-2-g0" already exists`)
	n.untouched("a refused scale-out", "web")
	n.remove("web-2-g0")
	r.MustApply(more)
	r.MustApply(Web(Values{"image": "web/1.1.0", "replicas": 1}))
	n.untouched("scaling out and in", "web")

	for _, listen := range []string{"10.99.1.2", "10.99.1.3", "10.99.1.4"} {
		endpoint := Values{
			"image": "web/1.1.0", "replicas": 1, "endpoint": Values{"listen_address": listen, "ports": []any{Values{"listen": 8443, "target": 8080}}},
		}
		Says(t, r.Plan(Web(endpoint)).Diagnostics, "Change refused", "the listen address "+listen+" on network", "choose another")
	}
	n.untouched("a foreign address", "web")

	cache := Keeper(Allowed, Values{"name": "web", "volumes": Values{"cache": Values{"path": "/data"}}})
	w.MustNot("destroy", r.Destroy())
	n.untouched("the removal", "web")
	r = w.App()
	Says(t, r.Apply(cache), "Name in use", "web-0-cache", "doesn't belong to App")
	n.untouched("a foreign volume", "web")
}

func TestUnmanagedObjectsAreNotTouchedByAnInstance(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	n := newForeignObjects(w)
	Says(t, w.Machine().Apply(Values{"name": "web", "image": "web/1.0.0"}), "Name in use", "web")
	n.untouched("a foreign name", "web")
	r := w.Machine()
	config := func(image string) Values {
		return Disposable(Nas(Allowed, Values{"image": image, "volumes": Values{"data": Values{"path": "/data", "retain": false}}}))
	}
	r.MustApply(config("web/1.0.0"))
	n.untouched("the creation", "nas")
	for _, taken := range []string{"nas-g0", "nas-g1"} { // the stopped old instance and the new one
		Says(t, r.Plan(config("web/1.1.0")).Diagnostics, "Name in use", fmt.Sprintf("instance %q already exists and doesn't belong to App", taken))
		n.untouched("a refused update", "nas")
		n.remove(taken)
	}
	r.MustApply(config("web/1.1.0"))
	n.untouched("the update", "nas")
	w.MustNot("destroy", r.Destroy())
	n.untouched("the removal", "nas")

	// An import must not change other objects.
	n.remove("web")
	op, err := w.Incus.Client(t).CreateInstance(t.Context(), incus.InstancesPost{Name: "hand", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}})
	w.Must(err)
	w.Must(op.Wait(t.Context()))
	w.Incus.ResetRequests()
	hand := w.Machine()
	w.MustNot("import", hand.ImportBy("hand", nil))
	n.untouched("the import", "hand")
}

// The provider's project changes. The test skips the refresh, because a refresh would catch the mismatch first.
func TestNothingIsChangedInAnotherProject(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{AppType, MachineType} {
		for _, doing := range []string{"update", "destroy"} {
			t.Run(kind+" "+doing, func(t *testing.T) {
				w := NewWorld(t)
				w.Must(w.Incus.Client(t).CreateProject(t.Context(), incus.Project{Name: "other", Config: map[string]string{"features.images": "false", "features.profiles": "false"}}))
				r := w.App()
				config := Web(Values{"endpoint": nil})
				to := Web(Values{"endpoint": nil, "image": "web/1.1.0"})
				if kind == MachineType {
					r = w.Machine()
					config = Nas(Probed)
					to = Nas(Probed, Values{"image": "web/1.1.0"})
				}
				r.MustApply(config)
				r.Identity = nil // like a CLI before 1.12
				w.Configure(Values{"project": "other"})
				w.Incus.ResetRequests()
				do := func() []*tfprotov6.Diagnostic { return r.Apply(to) }
				if doing == "destroy" {
					do = r.Destroy
				}
				said := Texts(do())
				writes := w.Incus.Count(func(q incustest.Request) bool { return q.Mutating() && q.Query.Get("project") == "other" })
				if said == "" || writes > 0 {
					t.Errorf("the %s returned %q after %d writes in the other project; the id in state is %s; the first project has %v", doing, said, writes, At(r.State, "id"), w.Incus.Names())
				}
			})
		}
	}
}
