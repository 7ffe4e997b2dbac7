package provider_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

const rows = "/data/rows"

// longStory samples the tables on a cluster, whose cases take seconds: about one case in make test.
const longStory = 131

// writtenShop is shopOnM2 with a restore point, and a row after it.
func writtenShop(t *testing.T) *shop {
	t.Helper()
	s := shopOnM2(t)
	s.configure(values{"lock_timeout": "2m"})
	s.appends("shop-db", rows, "a")
	s.config = s.tag("1.1.0")
	s.mustApply(s.config)
	s.appends("shop-db", rows, "b")
	return s
}

func (s *shop) on(node string) values { return with(s.config, "node", node) }

func shopOn(node string) string {
	return fmt.Sprintf("shop-cron@%s shop-db@%[1]s shop-web@%[1]s", node)
}

func TestStackMovesWithItsDataAndItsRestorePoints(t *testing.T) {
	t.Parallel()
	s := writtenShop(t)
	s.incus.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances"), func(context.Context) bool { // after the first copy
		s.appends("shop-db", rows, "c")
		return true
	})
	s.write("config/settings", "red")
	s.write("compose.yaml", strings.Replace(shopFile, "[db:/data]", "[db:/data, ./config:/config]", 1))
	s.appliesWith(s.on("m3"), "Data moves", "shop-media", "from node m2 to m3")
	s.runs(shopOn("m3"))
	s.sees("shop-db", rows, "abc")
	s.stores("shop-media", "shop-media@m3")
	s.resolves("shop-web", "db", "shop-db")
	s.expect("services.db.nodes", "[m3]")
	s.mustBeSettled(s.on("m3"))
	if got := s.incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000); got != "shop-web" {
		t.Errorf("the port of the new node is routed to %q", got)
	}

	s.write("config/settings", "blue") // its volume is on two nodes when the file is written
	s.mustApply(s.on("m2"))
	s.sees("shop-db", "/config/settings", "blue")

	s.write("compose.yaml", shopFile)
	back := with(with(s.tag("1.0.0"), "node", "m1"), "restore_point", "shop-g0")
	s.mustApply(back)
	s.runs(shopOn("m1"))
	s.sees("shop-db", rows, "a")
	s.mustNot("destroy", s.destroy())
	s.stack().mustApply(s.on("m2"))
	s.sees("shop-db", rows, "a")
	s.stores("shop-media", "shop-media@m2")
}

func TestFailedMoveReturnsAndKeepsWhatTheNewNodeHasWritten(t *testing.T) {
	t.Parallel()
	s := writtenShop(t)
	said := s.apply(with(s.tag("2.0.0-bad"), "node", "m3"))
	says(t, said, "Rolled back", badVersion)
	mentions(t, said, "volume shop-media on node m3 is kept as old-shop-media-")
	s.runs(shopOn("m2"))
	s.sees("shop-db", rows, "ab")
	s.stores("shop-media", "old-shop-media@m3 shop-media@m2")
	s.mustBeSettled(s.config)
	s.mustApply(s.on("m3"))
	s.sees("shop-db", rows, "ab")
}

func TestMoveStopsNothingIfThePoolOfTheNewNodeIsFull(t *testing.T) {
	t.Parallel()
	s := writtenShop(t)
	s.incus.FailOperation(2, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom"), "write: no space left on device")
	says(t, s.apply(s.on("m3")), "Apply failed", "no space left", "It was not stopped")
	s.runs(shopOn("m2"))
	s.stores("shop-db", "shop-db-sockets@m2 shop-db@m2")
	s.mustBeSettled(s.config)
}

func TestMoveGoesOnIfItsFirstCopyFails(t *testing.T) {
	t.Parallel()
	s := writtenShop(t)
	s.incus.FailOperation(1, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom"), "rsync: a file has vanished")
	mentions(t, s.apply(s.on("m3")), "had to be copied during the downtime")
	s.runs(shopOn("m3"))
	s.sees("shop-db", rows, "ab")
}

func TestMoveStopsNothingIfItsFirstCopyWouldFailAgain(t *testing.T) {
	t.Parallel()
	s := writtenShop(t)
	s.incus.FailOperation(1, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom"), "websocket: bad handshake")
	says(t, s.apply(s.on("m3")), "Apply failed", "bad handshake", "It was not stopped")
	s.runs(shopOn("m2"))
	s.mustBeSettled(s.config)
}

func TestStackMovesAgainAndAgainOnBtrfs(t *testing.T) {
	t.Parallel()
	s := newShop(t, homeCluster...)
	s.mustApply(s.on("m2"))
	s.appends("shop-db", rows, "a")
	s.config = s.tag("1.1.0")
	s.mustApply(s.on("m2"))
	for _, node := range []string{"m3", "m2", "m1"} {
		hasTitles(t, s.apply(s.on(node)))
		s.stores("shop-media", "shop-media@"+node)
	}

	t.Log("a move of an earlier release has left the snapshots as they have arrived")
	s.incus.FailOperation(0, cloning, "no room")
	s.mustApply(s.on("m2"))
	s.incus.Revive()
	said := s.apply(s.on("m3"))
	s.mustNot("apply", said)
	mentions(t, said, "custom/migration.*")
	mentions(t, said, "had to be copied during the downtime")
	hasTitles(t, s.apply(s.on("m1")))

	s.sees("shop-db", rows, "a")
	s.mustApply(with(with(s.on("m1"), "variables", values{"TAG": "1.0.0"}), "restore_point", "shop-g0"))
}

// cloning matches a copy of a volume within its node.
func cloning(r incustest.Request) bool {
	return strings.HasSuffix(r.Path, "/volumes/custom") && strings.Contains(string(r.Body), `"type":"copy"`)
}

func TestKilledMoveIsUndone(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, writtenShop, killedMoveThenTo("m2"))
}

func TestKilledMoveIsCompleted(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, writtenShop, killedMoveThenTo("m3"))
}

func TestKilledMoveGoesOnToAThirdNode(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, writtenShop, killedMoveThenTo("m1"))
}

// killedMoveThenTo returns the story of a move from m2 to m3 that is killed, and of the next apply.
func killedMoveThenTo(node string) func(*shop, int) bool {
	return func(s *shop, write int) bool {
		if !s.killedAt(write, s.on("m3")) {
			return true
		}
		want := "ab"
		if s.incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != "" { // clients write there
			s.appends("shop-db", rows, "c")
			want += "c"
		}

		s.mustNot("refresh", s.refresh())
		s.mustApply(s.on(node))
		s.runs(shopOn(node))
		s.sees("shop-db", rows, want)
		s.resolves("shop-web", "db", "shop-db")
		s.mustBeSettled(s.on(node))
		s.hasOnly("shop-db", node)
		return false
	}
}

// hasOnly fails unless one node has a volume of this name.
func (w *world) hasOnly(name, node string) {
	w.t.Helper()
	for _, v := range w.incus.Volumes() {
		if v.Name == name && (v.Location != node || v.Config[app.KeyMove] != "") {
			w.t.Errorf("%s has %s with the tag %q", v.Location, name, v.Config[app.KeyMove])
		}
	}
}

func TestDestroyAfterAKilledMoveKeepsOneCopy(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, writtenShop, func(s *shop, write int) bool {
		if !s.killedAt(write, s.on("m3")) {
			return true
		}
		want := "ab"
		if s.incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != "" {
			s.appends("shop-db", rows, "c")
			want += "c"
		}
		s.mustNot("destroy", s.destroy())
		s.stack().mustApply(s.on("m1"))
		s.sees("shop-db", rows, want)
		s.hasOnly("shop-db", "m1")
		return false
	})
}

func TestStackServesAgainIfTheNewNodeDiesDuringAMove(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, writtenShop, func(s *shop, write int) bool {
		died, serves := false, false
		s.incus.Meanwhile(write, changesObjects, func(context.Context) bool {
			died, serves = true, s.incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != ""
			s.incus.OfflineMember("m3")
			return true
		})
		s.apply(s.on("m3"))
		if !died || serves { // from then on, it is a stack whose node is dead
			return true
		}
		s.mustNot("refresh", s.refresh())
		s.mustApply(s.config)
		s.mustBeSettled(s.config)
		s.incus.BootMember("m3")
		s.mustNot("refresh", s.refresh())
		s.mustApply(s.config)
		db := s.incus.Resolve(s.instanceOf("web"), "db")
		if len(db) != 1 || len(s.incus.Names()) != 3 {
			s.t.Fatalf("web finds %v, and the instances are %v", db, s.incus.Names())
		}
		s.sees(db[0], rows, "ab")
		s.hasOnly("shop-db", "m2")
		s.mustBeSettled(s.config)
		return false
	})
}

// instanceOf returns the first instance of a service that runs on a node that is online.
func (w *world) instanceOf(service string) string {
	w.t.Helper()
	for _, i := range w.incus.Instances() {
		if i.Config[app.KeyService] == service && i.Running() && i.ExpandedConfig[app.KeyAbandoned] == "" {
			return i.Name
		}
	}
	w.t.Fatalf("%s doesn't run: %v", service, w.incus.Names())
	return ""
}

func TestMoveNamesTheClientsAndFoldersThatStayBehind(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("beside", "m2"))
	s.compose(`services:
  web: {SERVICE, restart: always, networks: [edge], volumes: [/srv/media:/media], devices: [/dev/dri]}
networks: {edge: {name: edge}}
`)
	s.mustApply(s.on("m2"))
	door := s.beside("door", "services:\n  proxy: {SERVICE, restart: always}\nnetworks: {default: {name: edge}}\n")
	door.mustApply(door.on("m2"))
	s.app().mustApply(counted(1, values{"upstreams": values{"web": values{"app": "shop-web"}}, "cluster_group": "beside"}))
	planned := s.plan(s.on("m3")).diagnostics
	warns(t, planned, "Clients can't follow", "App web on m2", "stack door on m2")
	warns(t, planned, "Folders and devices don't move", "folder /srv/media", "device gpu")

	s.hasEmptyFoldersOn("m3")
	says(t, s.apply(s.on("m3")), "Change refused", "uses /srv/media of node m2, but on node m3 that is missing or empty", "Nothing was changed")
	s.mustApply(s.on("m1"))
}

func (s *shop) hasEmptyFoldersOn(node string) {
	exec := s.incus.OnExec
	s.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if i, _ := s.incus.Instance(c.Instance); c.Command[0] == launcher.Toolbox && c.Command[1] == launcher.Empty && i.Location == node {
			return incus.ExecResult{Stdout: []byte(launcher.Empty)}, nil
		}
		return exec(ctx, c)
	}
}

func TestVolumeThatAnotherStackMountsDoesNotMove(t *testing.T) {
	t.Parallel()
	s := writtenShop(t)
	door := s.beside("door", "services:\n  x: {SERVICE, restart: always, volumes: [med:/media]}\nvolumes: {med: {external: true, name: shop-media}}\n")
	door.mustApply(door.on("m2"))
	says(t, s.plan(s.on("m3")).diagnostics, "Change refused", "shop-media can't leave node m2", "also mounted by door-x")
}
