package preflight

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhichFolderANewVolumeWouldHide(t *testing.T) {
	server := incustest.New(incustest.WithExtensions("custom_volume_sftp"))
	client := server.Client(t)
	err := client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "full"})
	if err == nil {
		err = client.WriteStoragePoolVolumeFiles(t.Context(), incustest.DefaultPool, "full", []incus.VolumeFile{{Path: "/rows", Content: "a"}})
	}
	var op incus.Operation
	if err == nil {
		source := incus.InstanceSource{Type: "image", Fingerprint: server.AddImage("web", "1")}
		op, err = client.CreateInstance(t.Context(), incus.InstancesPost{Name: "web", Start: true, Source: source})
	}
	if err != nil || op.Wait(t.Context()) != nil {
		t.Fatal("could not set up the server:", err)
	}
	server.Append("web", "/opt/rows", "a")

	for _, c := range []struct {
		what, folder, volume, at string
		state                    inventory.State
		want                     string
	}{
		{"an empty volume", "/opt", "new", "/opt", inventory.Running, "would be in the empty volume"},
		{"a volume with files", "/opt", "full", "/opt", inventory.Running, "no longer those of the server's"},
		{"at another path", "/opt", "new", "/data", inventory.Running, ""},
		{"an empty folder", "/data", "new", "/data", inventory.Running, ""},
		{"a stopped instance doesn't show its folder", "/data", "new", "/data", inventory.Stopped, "would be in the empty volume"},
	} {
		old := &inventory.Instance{Name: "web", State: c.state}
		old.OwnDevices = map[string]map[string]string{"data": {"type": "disk", "source": "/srv", "path": c.folder}}
		v := volume.Placed{Volume: volume.Volume{Name: c.volume, Pool: incustest.DefaultPool, Want: renderer.Volume{Path: c.at}}}

		subject := PlannedChange{Volumes: &volume.Store{Env: volume.Env{Incus: client}}}
		found, err := subject.hiddenFolders(t.Context(), old, v)
		if err != nil || (len(found) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(found), c.want) {
			t.Errorf("%s: got %v, %v", c.what, found, err)
		}
	}
}
