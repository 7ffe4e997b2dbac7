package provider_test

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// Contents of the volumes of a replayed recording.
const (
	ownData     = "rows"
	changedData = "what the candidate has left"
)

// replay returns a world with the instances, volumes and forwards of a recording, and its resources by name, with upgraded states.
func replay(t *testing.T, file string) (*world, map[string]*testResource) {
	t.Helper()
	text, err := os.ReadFile(file)
	var r recording.Stored
	if err != nil || json.Unmarshal(text, &r) != nil {
		t.Fatalf("could not read %s: %v", file, err)
	}
	w := newWorld(t, serverOf(r)...)
	for _, m := range r.Members {
		w.incus.EditMember(m.ServerName, func(is *incus.ClusterMember) { *is = m })
	}
	if len(r.Images) > 0 {
		w.incus.OnRead = listensAsRecorded
	}
	client := w.incus.Client(t)
	for _, n := range r.Networks {
		w.must(client.CreateNetworkACL(t.Context(), n.ACL))
	}
	for _, n := range r.Networks { // a bridge also has the ACL of its hub
		w.must(client.CreateNetwork(t.Context(), n.Name, "bridge", n.Config))
	}
	w.replayProfiles(client, r)
	containers := w.replayImages(client, r.Images)
	for _, v := range r.Volumes {
		w.replayVolume(client.UseTarget(v.Node), v)
	}
	// The in-memory Incus chooses other fingerprints and addresses.
	server, err := client.GetServer(t.Context())
	w.must(err)
	others := []string{`"server"`, `"` + server.Environment.ServerName + `"`}
	if agent := w.recordedAgent(r); agent.Server != "" {
		others = append(others, agent.Server, server.Environment.CertificateFingerprint)
	}
	images, addresses := map[string]string{}, map[string]string{}
	for _, version := range []string{"1.0.0", "1.1.0", "2.0.0-corrupt"} {
		images[version] = w.incus.AddImage("notes/"+version, version)
	}
	for _, i := range r.Instances {
		image := images[i.Config[app.KeyVersion]]
		switch {
		case slices.Contains(containers, i.Config[app.KeyImage]):
			image = i.Config[app.KeyImage]
		case image == "" || !strings.HasPrefix(i.Name, "n"):
			image = images["1.0.0"]
		default:
			others = append(others, i.Config[app.KeyImage], image)
		}
		post := incus.InstancesPost{Name: i.Name, Source: incus.InstanceSource{Type: "image", Fingerprint: image}}
		if i.Config[app.KeyLink] != "" {
			post.Source = incus.InstanceSource{Type: "none"}
		}
		post.Devices, post.Profiles = i.Devices, i.Profiles
		w.await(client.UseTarget(i.Node).CreateInstance(t.Context(), post))
		if i.Running {
			w.await(client.UpdateInstanceState(t.Context(), i.Name, incus.InstanceStatePut{Action: "start"}))
			addresses[i.Address] = w.incus.Address(i.Name)
		}
	}
	moved := ipv4.ReplaceAllStringFunc(string(text), func(was string) string { return cmp.Or(addresses[was], was) })
	r = recording.Stored{}
	w.must(json.Unmarshal([]byte(strings.NewReplacer(others...).Replace(moved)), &r))
	for _, n := range r.Networks {
		w.must(client.UpdateNetworkACL(t.Context(), n.ACL, ""))
	}
	for _, i := range r.Instances {
		w.must(w.incus.Edit(i.Name, func(is *incus.Instance) {
			maps.Copy(is.Config, i.Config)
			is.Description, is.LastUsedAt = i.Description, i.LastUsed
			maps.Copy(is.Devices, i.Devices)
		}))
	}
	for _, f := range r.Forwards {
		w.must(client.CreateNetworkForward(t.Context(), incustest.DefaultNetwork, f))
	}
	if len(r.Certificates) > 0 {
		w.replayAgents(client, r)
	}
	resources := map[string]*testResource{}
	for _, one := range r.Resources {
		resources[one.Name] = w.upgraded(one)
	}
	w.incus.ResetRequests()
	return w, resources
}

// serverOf returns the networks, the extensions and the nodes that a recording needs.
func serverOf(r recording.Stored) (options []incustest.Option) {
	for _, i := range r.Instances {
		if network := i.Devices["eth0"]["network"]; network != "" && len(r.Networks) == 0 {
			options = append(options, incustest.WithNetwork(network, "bridge", i.Address[:strings.LastIndex(i.Address, ".")]+".1/24"))
		}
		if card := i.Devices["eth1"]["parent"]; card != "" {
			options = append(options, incustest.WithNetwork(card, "physical", ""))
		}
	}
	ofStack := func(v recording.Volume) bool { return v.Config[app.KeyStack] != "" }
	if len(r.Images) > 0 || slices.ContainsFunc(r.Volumes, ofStack) {
		options = append(options, stackIncus, incustest.WithExtensions("instance_protection_start"))
	}
	for _, m := range r.Members {
		options = append(options, incustest.WithMembers(m.ServerName))
	}
	return options
}

// forEachRelease runs a test on the replay of a file of each release.
func forEachRelease(t *testing.T, releases []string, file string, test func(t *testing.T, w *world, resources map[string]*testResource)) {
	t.Helper()
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			w, resources := replay(t, filepath.Join("testdata", "releases", release, file))
			test(t, w, resources)
		})
	}
}

func (w *world) await(op incus.Operation, err error) {
	w.t.Helper()
	w.must(err)
	w.must(op.Wait(w.t.Context()))
}

func (w *world) replayProfiles(client *incus.Client, r recording.Stored) {
	w.t.Helper()
	for _, profile := range slices.Concat(r.Fences, r.Rosters) {
		w.must(client.CreateProfile(w.t.Context(), profile))
	}
	if len(r.Histories) == 0 {
		return
	}

	w.must(client.CreateProject(w.t.Context(), incus.Project{Name: lease.DefaultProject, Config: map[string]string{"features.profiles": "true"}}))
	for _, history := range r.Histories {
		w.must(client.UseProject(lease.DefaultProject).CreateProfile(w.t.Context(), history))
	}
}

// replayVolume creates a volume. If it has a snapshot, only the snapshot has ownData.
func (w *world) replayVolume(client *incus.Client, v recording.Volume) {
	w.t.Helper()
	w.must(client.CreateStoragePoolVolume(w.t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: v.Name, Config: v.Config}))
	w.must(w.incus.SetVolumeContentOn(v.Node, incustest.DefaultPool, v.Name, ownData))
	for path, content := range v.Log {
		file := incus.VolumeFile{Path: path, Content: content, Mode: 0o644}
		w.must(client.WriteStoragePoolVolumeFiles(w.t.Context(), incustest.DefaultPool, v.Name, []incus.VolumeFile{file}))
	}
	for _, name := range v.Snapshots {
		w.await(client.CreateStoragePoolVolumeSnapshot(w.t.Context(), incustest.DefaultPool, v.Name, name))
		w.must(client.DescribeStoragePoolVolumeSnapshot(w.t.Context(), incustest.DefaultPool, v.Name, name, v.Descriptions[name]))
	}
}

// replayImages adds container images to the registries and to the server. It returns their fingerprints.
func (w *world) replayImages(client *incus.Client, images []recording.Image) (fingerprints []string) {
	w.t.Helper()
	registries := w.incus.Registry()
	for _, i := range images {
		registries.AddFile(i.Server, i.Name, i.File)
		registries.AddManifest(i.Server, i.Name, i.Manifest)
		repository, tag, _ := strings.Cut(i.Name, ":")
		name := registry.Name{Remote: registry.Remote{Server: i.Server}, Repository: repository, Reference: tag}
		config, err := registry.New(registries, "test", retry.SystemClock{}).Config(w.t.Context(), name, "x86_64")
		w.must(err)
		fingerprint, _ := w.incus.AddContainerImage(i.Server, i.Name, *config)
		_, err = client.EnsureImage(w.t.Context(), incus.ImageSource{Server: i.Server, Protocol: "oci", Alias: i.Name}, "container")
		w.must(err)
		fingerprints = append(fingerprints, fingerprint)
	}
	return fingerprints
}

var ipv4 = regexp.MustCompile(`\d+\.\d+\.\d+\.\d+`)

// upgraded reads a recorded state as Terraform does.
func (w *world) upgraded(one recording.Resource) *testResource {
	w.t.Helper()
	r := &testResource{world: w, kind: one.Type}
	response, err := w.server.UpgradeResourceState(w.t.Context(), &tfprotov6.UpgradeResourceStateRequest{
		TypeName: one.Type, Version: one.SchemaVersion, RawState: &tfprotov6.RawState{JSON: one.Attributes},
	})
	w.must(err)
	w.mustNot("upgrade the state of "+one.Name, response.Diagnostics)
	r.state = w.decode(r.ty(), response.UpgradedState)
	private := map[string][]byte{}
	for key, value := range one.Private {
		private[key] = value
	}
	r.private, err = json.Marshal(private)
	w.must(err)
	return r
}

// arguments returns the configuration that a resource's state was created from.
func (r *testResource) arguments() values {
	config, state := values{}, fields(r.state)
	for _, a := range r.schema.ResourceSchemas[r.kind].Block.Attributes {
		if (a.Required || a.Optional) && !a.Computed && !state[a.Name].IsNull() {
			config[a.Name] = state[a.Name]
		}
	}
	if r.kind == backupType {
		return with(config, "secrets_wo", values{"RESTIC_PASSWORD": recordedPassword})
	}
	if r.kind == stackType || r.kind == monitorType {
		if config["secrets_wo_version"] != nil {
			config["secrets_wo"] = values{"PASSWORD": "not-a-real-secret"}
		}
		return config
	}
	if config["follow_tag"] == nil && !strings.HasSuffix(text(state["image"]), text(state["version"])) {
		config["version"] = state["version"]
	}
	if config["secrets_wo_version"] != nil {
		config["secrets_wo"] = values{"superuser": "secret", "replication": "secret", "root": "secret", "token": "secret"}
	}
	return config
}

// listensAsRecorded gives each instance the ports of the recorded services, 80 and 8080.
func listensAsRecorded(_, path string) []byte {
	if path != "/proc/1/net/tcp" {
		return nil
	}
	return []byte("sl local_address rem_address st\n0: 00000000:0050 00000000:0000 0A\n1: 00000000:1F90 00000000:0000 0A\n")
}
