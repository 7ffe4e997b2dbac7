package restore

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

const webData = "web-0-data"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func storeOn(t *testing.T, server *incustest.Server) *Store {
	client := server.Client(t)
	clock, silent := retry.SystemClock{}, func(context.Context, string, map[string]any) {}
	return &Store{
		Incus:     client,
		Reader:    inventory.Reader{Incus: client, Clock: clock},
		Instances: &instance.Client{Incus: client, Clock: clock, Log: silent},
		Volumes:   volume.StoreOf(volume.Env{Incus: client, Clock: clock, Log: silent, Warn: func(string, string, ...any) {}}, "default", inventory.App{}),
	}
}

// interruptedUpdate leaves the App web with a journal. Its volume has "old" in the restore point, and "new" since.
func interruptedUpdate(t *testing.T, j Journal, tags map[string]string) (*Store, *incustest.Server) {
	t.Helper()
	server := incustest.New()
	s, client := storeOn(t, server), server.Client(t)

	config := app.Tags{App: "web", Type: "generic", Replica: "0", Phase: app.Active}.Config()
	source := incus.InstanceSource{Type: "image", Fingerprint: server.AddImage("web", "1")}
	request := incus.InstancesPost{Name: "web-0-g0", Source: source}
	request.Config = config
	op, err := client.CreateInstance(t.Context(), request)
	must(t, err)
	must(t, op.Wait(t.Context()))
	must(t, s.Instances.Tag(t.Context(), "web-0-g0", "", tags))
	must(t, client.CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: webData}))

	j.Apps, j.RolloutID = []string{"web"}, "update"
	j.Point = Point{Name: "web-g0", Owner: "web", Reason: Update, Volumes: []Volume{{App: "web", Name: webData, Pool: incustest.DefaultPool}}}
	must(t, server.SetVolumeContent(incustest.DefaultPool, webData, "old"))
	must(t, s.Take(t.Context(), j.Point))
	must(t, server.SetVolumeContent(incustest.DefaultPool, webData, "new"))

	if j.FailedPointName != "" {
		served := j.Point
		served.Name, served.Reason = j.FailedPointName, Failed
		j.FailedPoint = &served
	}
	must(t, s.OpenJournal(t.Context(), "web-0-g0", j))
	return s, server
}

func TestWhatTheEndOfAnInterruptedUpdateDoesToTheData(t *testing.T) {
	served := Journal{FailedPointName: "web-failed"}
	for _, c := range []struct {
		what          string
		journal       Journal
		tags          map[string]string
		keep          Keeping
		hasServed     bool // an earlier try has taken that restore point
		content, kept string
	}{
		{what: "nothing has run", keep: KeepAll, content: "old"},
		{what: "it is committed", tags: map[string]string{app.KeyCommitted: "update"}, content: "new"},
		{what: "the old instances are gone", journal: Journal{HasOldInstances: true}, content: "new", kept: "web-before-"},
		{what: "an instance has run", journal: Journal{IsDataInUse: true}, keep: KeepAll, content: "old", kept: "web-interrupted-"},
		{what: "clients could write", journal: served, content: "old", kept: "web-failed"},
		{what: "the user wants no copy of that", journal: served, keep: KeepNothing, hasServed: true, content: "old"},
	} {
		s, server := interruptedUpdate(t, c.journal, c.tags)
		if c.hasServed {
			must(t, s.Take(t.Context(), Point{Name: "web-failed", Owner: "web", Volumes: []Volume{{App: "web", Name: webData, Pool: incustest.DefaultPool}}}))
		}

		for range 2 { // the second call finds no journal
			_, err := s.Resolve(t.Context(), "web", c.keep)
			must(t, err)
		}

		content, _ := server.VolumeContent(incustest.DefaultPool, webData)
		others := slices.DeleteFunc(server.SnapshotsOn("", incustest.DefaultPool, webData), func(name string) bool { return name == "web-g0" })
		kept := strings.Join(others, " ")
		if content != c.content || (kept == "") != (c.kept == "") || !strings.HasPrefix(kept, c.kept) {
			t.Errorf("%s: the volume has %q, and the restore points %q", c.what, content, kept)
		}
	}
}

func TestARollbackSaysThatItRestoresBeforeItDoes(t *testing.T) {
	s, server := interruptedUpdate(t, Journal{IsDataInUse: true}, nil)
	isRestore := func(r incustest.Request) bool {
		return r.Method == http.MethodPut && strings.HasSuffix(r.Path, webData)
	}
	server.Kill(1, isRestore, true)
	if _, err := s.Resolve(t.Context(), "web", KeepAll); err == nil || !server.Killed() {
		t.Fatalf("the first try was not killed: %v", err)
	}

	server.Revive()
	on, _ := server.Instance("web-0-g0")
	if j, err := parseJournal(&on); err != nil || !j.IsRestoring {
		t.Errorf("the next apply would take the restored data for new data: %+v, %v", j, err)
	}
}
