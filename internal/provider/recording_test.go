package provider_test

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/recording"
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
	var options []incustest.Option
	for _, i := range r.Instances {
		if network := i.Devices["eth0"]["network"]; network != "" {
			options = append(options, incustest.WithNetwork(network, "bridge", i.Address[:strings.LastIndex(i.Address, ".")]+".1/24"))
		}
	}
	w := newWorld(t, options...)
	client := w.incus.Client(t)
	for _, v := range r.Volumes {
		w.replayVolume(client, v)
	}
	// The in-memory Incus chooses other fingerprints and addresses.
	server, err := client.GetServer(t.Context())
	w.must(err)
	others := []string{`"server"`, `"` + server.Environment.ServerName + `"`}
	images := map[string]string{}
	for _, version := range []string{"1.0.0", "1.1.0", "2.0.0-corrupt"} {
		images[version] = w.incus.AddImage("notes/"+version, version)
	}
	for _, i := range r.Instances {
		image := images[i.Config[app.KeyVersion]]
		if image == "" || !strings.HasPrefix(i.Name, "n") {
			image = images["1.0.0"]
		} else {
			others = append(others, i.Config[app.KeyImage], image)
		}
		post := incus.InstancesPost{Name: i.Name, Source: incus.InstanceSource{Type: "image", Fingerprint: image}}
		post.Devices, post.Profiles = i.Devices, []string{"default"}
		w.await(client.CreateInstance(t.Context(), post))
		if i.Running {
			w.await(client.UpdateInstanceState(t.Context(), i.Name, incus.InstanceStatePut{Action: "start"}))
			others = append(others, i.Address+`"`, w.incus.Address(i.Name)+`"`, i.Address+`\"`, w.incus.Address(i.Name)+`\"`)
		}
	}
	if i := slices.Index(others, `"`); i >= 0 { // an instance that had no address yet
		others = slices.Delete(others, i, i+4)
	}
	r = recording.Stored{}
	w.must(json.Unmarshal([]byte(strings.NewReplacer(others...).Replace(string(text))), &r))
	for _, i := range r.Instances {
		w.must(w.incus.Edit(i.Name, func(is *incus.Instance) {
			maps.Copy(is.Config, i.Config)
			is.Description, is.LastUsedAt = i.Description, i.LastUsed
		}))
	}
	for _, f := range r.Forwards {
		w.must(client.CreateNetworkForward(t.Context(), incustest.DefaultNetwork, f))
	}
	resources := map[string]*testResource{}
	for _, one := range r.Resources {
		resources[one.Name] = w.upgraded(one)
	}
	w.incus.ResetRequests()
	return w, resources
}

func (w *world) await(op incus.Operation, err error) {
	w.t.Helper()
	w.must(err)
	w.must(op.Wait(w.t.Context()))
}

// replayVolume creates a volume. If it has a snapshot, only the snapshot has ownData.
func (w *world) replayVolume(client *incus.Client, v recording.Volume) {
	w.t.Helper()
	w.must(client.CreateStoragePoolVolume(w.t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: v.Name, Config: v.Config}))
	w.must(w.incus.SetVolumeContent(incustest.DefaultPool, v.Name, ownData))
	for _, name := range v.Snapshots {
		w.await(client.CreateStoragePoolVolumeSnapshot(w.t.Context(), incustest.DefaultPool, v.Name, name))
	}
}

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
	if !strings.HasSuffix(text(state["image"]), text(state["version"])) {
		config["version"] = state["version"]
	}
	if config["secrets_wo_version"] != nil {
		config["secrets_wo"] = values{"superuser": "secret", "replication": "secret", "root": "secret", "token": "secret"}
	}
	return config
}
