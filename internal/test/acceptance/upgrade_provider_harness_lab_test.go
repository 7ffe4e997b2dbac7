//go:build lab

package acceptance_test

import (
	"context"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

const recordings = "../../provider/testdata/releases"

var record = flag.Bool("record", false, "write what earlier releases store to "+recordings)

// upgrade is a directory with a configuration and a state, in which both an earlier provider and the present one run.
type upgrade struct {
	*stage
	release      string
	earlier, now *cli
	earlierDir   string // has the program of the earlier provider
	registries   []*movingTag
	cluster      *scene // nil on a standalone server
}

func newUpgrade(s *stage, release string) *upgrade {
	s.t.Helper()
	built, err := terraform.Earlier(s.t.Context(), "../../..", release)
	if err != nil {
		s.t.Fatal(err)
	}
	now := s.cli()
	return &upgrade{stage: s, release: release, now: now, earlier: &cli{t: s.t, w: built.In(now.w.Dir)}, earlierDir: built.Dir}
}

// keepsInstances reports whether the upgrade must leave the instances alone. Of an older release than the latest, only the data has to open.
func (u *upgrade) keepsInstances() bool { return u.release == recording.Latest }

// plans makes a plan with the present provider, and returns its text. It must be empty if the upgrade keepsInstances.
func (u *upgrade) plans(arguments ...string) string {
	u.t.Helper()
	out, err := u.now.w.Plan(u.t.Context(), arguments...)
	const hasChanges = 2
	if out.Code == hasChanges && !u.keepsInstances() {
		return u.now.expect(hasChanges, out, err)
	}
	return u.now.expect(0, out, err)
}

func (u *upgrade) must(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

// query decodes an answer of the Incus API.
func (u *upgrade) query(path string, into any) {
	u.t.Helper()
	u.queryOn("", path, into)
}

// queryOn is query for what one node has.
func (u *upgrade) queryOn(node, path string, into any) {
	u.t.Helper()
	text, err := u.Incus(context.Background(), "query", path+"?recursion=2&project="+u.project+"&target="+node)
	u.must(err)
	u.must(json.Unmarshal([]byte(text), into))
}

func (u *upgrade) instances() (all []incus.Instance) {
	u.t.Helper()
	u.query("/1.0/instances", &all)
	return all
}

func (u *upgrade) volumesPath() string { return "/1.0/storage-pools/" + u.Pool() + "/volumes/custom" }

func (u *upgrade) volumes() (all []incus.StorageVolume) {
	u.t.Helper()
	u.query(u.volumesPath(), &all)
	return slices.DeleteFunc(all, func(v incus.StorageVolume) bool { return strings.Contains(v.Name, "/") }) // Incus 6.0 also lists snapshots
}

func (u *upgrade) deleteVolumes() {
	u.t.Helper()
	for _, v := range u.volumes() {
		u.incus("storage", "volume", "delete", u.Pool(), v.Name)
	}
}

// identities returns the UUIDs of the instances of each App.
func (u *upgrade) identities() map[string][]string {
	all := map[string][]string{}
	for _, i := range u.instances() {
		name := i.Config["user.homelab-ops.app"]
		all[name] = append(all[name], i.Config["volatile.uuid"])
		slices.Sort(all[name])
	}
	return all
}

// agent returns the first instance that is the agent of a backup; empty for none.
func (u *upgrade) agent() string {
	for _, i := range u.instances() {
		if i.Config[app.KeyAgent] != "" {
			return i.Name
		}
	}
	return ""
}

// serving returns the first running instance of an App.
func (u *upgrade) serving(name string) incus.Instance {
	u.t.Helper()
	for _, i := range u.instances() {
		if i.Config["user.homelab-ops.app"] == name && i.Running() {
			return i
		}
	}
	u.t.Fatalf("no instance of %s runs", name)
	return incus.Instance{}
}

// read returns the state, and what the server has.
func (u *upgrade) read() recording.Stored {
	u.t.Helper()
	text, err := os.ReadFile(filepath.Join(u.now.w.Dir, "terraform.tfstate"))
	u.must(err)
	var state struct {
		Resources []struct {
			Mode, Type, Name string
			Instances        []struct {
				SchemaVersion int64 `json:"schema_version"`
				Attributes    json.RawMessage
				Private       []byte
			}
		}
	}
	u.must(json.Unmarshal(text, &state))
	var r recording.Stored
	for _, resource := range state.Resources {
		if resource.Mode != "managed" {
			continue
		}
		one := resource.Instances[0]
		var private map[string][]byte
		if len(one.Private) > 0 {
			u.must(json.Unmarshal(one.Private, &private))
		}
		recorded := recording.Resource{Type: resource.Type, Name: resource.Name, SchemaVersion: one.SchemaVersion, Attributes: one.Attributes}
		recorded.Private = map[string]json.RawMessage{}
		for key, value := range private {
			recorded.Private[key] = value
		}
		r.Resources = append(r.Resources, recorded)
	}
	for _, i := range u.instances() {
		r.Instances = append(r.Instances, recordInstance(i))
	}
	for _, v := range u.volumes() {
		r.Volumes = append(r.Volumes, u.readVolume(v))
	}
	r.Networks = u.readNetworks()
	if len(r.Networks) > 0 {
		r.Images = u.readImages()
	}
	r.Certificates = u.readCertificates()
	if u.agent() != "" {
		r.Backups = u.readBackups()
	}
	r.Rosters = u.readProfiles(u.project, func(p incus.Profile) bool { return p.Config[app.TagPrefix+"bridges"] != "" })
	r.Ledgers = u.readProfiles(u.project, func(p incus.Profile) bool { return addresses.FromProfile(p) != nil })
	r.Histories = u.readHistories()
	if u.cluster != nil {
		u.query("/1.0/cluster/members", &r.Members)
		r.Fences = u.readProfiles(u.project, func(p incus.Profile) bool { return app.IsFence(p.Name) })
	}
	forwards, err := u.Incus(context.Background(), "query", "/1.0/networks/"+u.Network()+"/forwards?recursion=1")
	u.must(err)
	u.must(json.Unmarshal([]byte(forwards), &r.Forwards))
	r.Forwards = slices.DeleteFunc(r.Forwards, func(f incus.NetworkForward) bool { return f.Config["user.homelab-ops.project"] != u.project })
	return r
}

func (u *upgrade) readProfiles(project string, matches func(incus.Profile) bool) (all []incus.Profile) {
	u.t.Helper()
	text, err := u.Incus(context.Background(), "query", "/1.0/profiles?recursion=1&project="+project)
	u.must(err)
	u.must(json.Unmarshal([]byte(text), &all))
	return slices.DeleteFunc(all, func(p incus.Profile) bool { return !matches(p) })
}

// readHistories returns the histories of data outside the volumes. Their names depend on the project, so they get those of the default project.
func (u *upgrade) readHistories() []incus.Profile {
	u.t.Helper()
	names := map[string]string{}
	for _, i := range u.instances() {
		for noun, key := range map[string]string{"App": app.KeyApp, "stack": app.KeyStack} {
			names[lease.NameOf("history", u.project, noun, i.Config[key])] = lease.NameOf("history", "default", noun, i.Config[key])
		}
	}

	all := u.readProfiles(lease.DefaultProject, func(p incus.Profile) bool { return names[p.Name] != "" })
	for n := range all {
		all[n].Name = names[all[n].Name]
	}
	return all
}

func (u *upgrade) readVolume(v incus.StorageVolume) recording.Volume {
	u.t.Helper()
	one := recording.Volume{Name: v.Name, Node: nodeAt(v.Location), Config: withoutVolatile(v.Config), Descriptions: map[string]string{}}
	var snapshots []incus.StorageVolumeSnapshot
	u.queryOn(one.Node, u.volumesPath()+"/"+v.Name+"/snapshots", &snapshots)
	for _, snapshot := range snapshots {
		name := strings.TrimPrefix(snapshot.Name, v.Name+"/")
		one.Snapshots, one.Descriptions[name] = append(one.Snapshots, name), snapshot.Description
	}

	if v.Config[app.KeyLog] != "" {
		one.Log = u.readLog(v.Name)
	}
	return one
}

// readLog returns the contents of the files in the volume of a log, by their paths.
func (u *upgrade) readLog(volume string) map[string]string {
	u.t.Helper()
	client, err := incus.New(incus.Config{Address: "unix://" + u.Socket(), Project: u.project})
	u.must(err)
	tree := incus.FileTree{Pool: u.Pool(), Volume: volume}
	names, err := client.ListFiles(u.t.Context(), tree, "/")
	u.must(err)

	log := map[string]string{}
	for _, name := range names {
		path := "/" + name
		found, err := client.FindFiles(u.t.Context(), tree, []string{path})
		u.must(err)
		log[path] = found[path].Content
	}
	return log
}

// nodeAt returns the node of a location; empty on a standalone server.
func nodeAt(location string) string {
	if location == "none" {
		return ""
	}
	return location
}

// record writes a recording for the unit tests, if the test runs with -record. It replaces the lab's names with those of the in-memory Incus.
func (u *upgrade) record(name string) {
	u.t.Helper()
	if !*record {
		return
	}
	text, err := json.Marshal(u.read())
	u.must(err)
	host, err := os.Hostname()
	u.must(err)
	general := strings.NewReplacer(
		u.project, "default", u.Network(), incustest.DefaultNetwork, `"`+host+`"`, `"server"`,
		`{"Type":`, "\n"+`{"Type":`, `{"Name":`, "\n"+`{"Name":`, `{"Snapshot":`, "\n"+`{"Snapshot":`, // one line for each object
	).Replace(string(text))
	u.must(os.WriteFile(filepath.Join(recordings, u.release, name+".json"), []byte(general+"\n"), 0o644))
}

// recordCommand writes the JSON that a command of the earlier release prints into a file for the unit tests, if the test runs with -record.
func (u *upgrade) recordCommand(name string, arguments ...string) {
	u.t.Helper()
	if !*record {
		return
	}

	w := u.earlier.w
	command := exec.CommandContext(u.t.Context(), filepath.Join(u.earlierDir, "terraform-provider-homelabops"), append(arguments, "--json")...)
	command.Dir = w.Dir
	command.Env = append(w.Command(u.t.Context()).Env, "TERRAFORM="+w.CLI)
	text, err := command.Output()
	u.must(err)
	u.must(os.WriteFile(filepath.Join(recordings, u.release, name+".json"), text, 0o644))
}

func recordInstance(i incus.Instance) recording.Instance {
	one := recording.Instance{
		Name: i.Name, Description: i.Description, Running: i.Running(), LastUsed: i.LastUsedAt, Config: withoutVolatile(i.Config), Devices: i.Devices,
		Node: nodeAt(i.Location), Profiles: i.Profiles,
	}
	if i.State != nil {
		for _, a := range i.State.Network["eth0"].Addresses {
			if a.Family == "inet" && one.Address == "" {
				one.Address = a.Address
			}
		}
	}
	return one
}

func withoutVolatile(config map[string]string) map[string]string {
	kept := map[string]string{}
	for key, value := range config {
		if !strings.HasPrefix(key, "volatile.") && !strings.HasPrefix(key, "image.") {
			kept[key] = value
		}
	}
	return kept
}
