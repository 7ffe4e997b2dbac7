package incus_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestFilesAreReadWhileIncusRestartsItsFileServer(t *testing.T) {
	server := incustest.New()
	client := server.Client(t)
	op, err := client.CreateInstance(t.Context(), incus.InstancesPost{
		Name: "web", Source: incus.InstanceSource{Type: "image", Fingerprint: server.AddImage("web", "1")},
	})
	if err == nil {
		err = op.Wait(t.Context())
	}
	if err == nil {
		err = client.CreateInstanceFile(t.Context(), "web", "/motd", incus.File{Content: strings.NewReader("hello"), Mode: 0o644})
	}
	if err != nil {
		t.Fatal(err)
	}
	server.FailNth(1, incustest.To(http.MethodGet, "/1.0/instances/web/sftp"), http.StatusInternalServerError,
		"Failed getting instance SFTP connection: dial unix /proc/self/fd/40/forkfile.sock: connect: no such file or directory")
	if got, err := client.ReadInstanceFiles(t.Context(), "web", "/motd"); err != nil || string(got) != "hello" {
		t.Errorf("read %q (%v), want hello", got, err)
	}
}
