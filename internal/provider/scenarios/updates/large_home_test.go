package updates_test

import (
	"cmp"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// For such a list, Incus reads all instances once for each snapshot.
func TestNoPlanOrApplyListsSnapshotsWithTheirDetails(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.MustApply(s.Tag("1.1.0"))
	s.MustBeSettled(s.Tag("1.1.0"))
	s.Expect("restore_points", "[shop-g0]")

	isList := func(r incustest.Request) bool {
		return r.Method == http.MethodGet && strings.HasSuffix(r.Path, "/snapshots") && r.Query.Get("recursion") != ""
	}
	if n := s.Incus.Count(isList); n > 0 {
		t.Errorf("%d requests have listed snapshots with their details", n)
	}
}

// On a busy server, the file server of a new instance can be exiting when its volume is filled. That outlasts the quick retries of a request.
func TestVolumeIsFilledAlthoughTheFileServerExits(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(`{volumes: {data: }, services: {web: {image: "registry.example.net/web:1.0.0", restart: always, volumes: [data:/data]}}}`)
	var end time.Time
	isExiting := func(r incustest.Request) bool {
		if !strings.HasSuffix(r.Path, "/instances/shop-web/sftp") {
			return false
		}
		end = cmp.Or(end, s.Clock.Now().Add(incus.FileServerExit))
		return s.Clock.Now().Before(end)
	}
	for n := range 20 {
		s.Incus.FailNth(n+1, isExiting, http.StatusInternalServerError, "dial unix /proc/self/fd/27/forkfile.sock: connect: no such file or directory")
	}

	s.MustApply(s.Config)
	if end.IsZero() {
		t.Error("the apply hasn't read the files of the image")
	}
}
