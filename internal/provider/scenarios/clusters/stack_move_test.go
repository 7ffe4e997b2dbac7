package clusters_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func shopOn(node string) string {
	return fmt.Sprintf("shop-cron@%s shop-db@%[1]s shop-web@%[1]s", node)
}

func TestStackMovesWithItsDataAndItsRestorePoints(t *testing.T) {
	t.Parallel()
	s := WrittenShop(t)
	s.Incus.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances"), func(context.Context) bool { // after the first copy
		s.Appends("shop-db", Rows, "c")
		return true
	})
	s.Write("config/settings", "red")
	s.Write("compose.yaml", strings.Replace(ShopFile, "[db:/data]", "[db:/data, ./config:/config]", 1))
	s.AppliesWith(s.On("m3"), "Data moves", "shop-media", "from node m2 to m3")
	s.Runs(shopOn("m3"))
	s.Sees("shop-db", Rows, "abc")
	s.Stores("shop-media", "shop-media@m3")
	s.Resolves("shop-web", "db", "shop-db")
	s.Expect("services.db.nodes", "[m3]")
	s.MustBeSettled(s.On("m3"))
	if got := s.Incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000); got != "shop-web" {
		t.Errorf("the port of the new node is routed to %q", got)
	}

	s.Write("config/settings", "blue") // its volume is on two nodes when the file is written
	s.MustApply(s.On("m2"))
	s.Sees("shop-db", "/config/settings", "blue")

	s.Write("compose.yaml", ShopFile)
	back := With(With(s.Tag("1.0.0"), "node", "m1"), "restore_point", "shop-g0")
	s.MustApply(back)
	s.Runs(shopOn("m1"))
	s.Sees("shop-db", Rows, "a")
	s.MustNot("destroy", s.Destroy())
	s.Stack().MustApply(s.On("m2"))
	s.Sees("shop-db", Rows, "a")
	s.Stores("shop-media", "shop-media@m2")
}

func TestFailedMoveReturnsAndKeepsWhatTheNewNodeHasWritten(t *testing.T) {
	t.Parallel()
	s := WrittenShop(t)
	said := s.Apply(With(s.Tag("2.0.0-bad"), "node", "m3"))
	Says(t, said, "Rolled back", BadVersion)
	Mentions(t, said, "volume shop-media on node m3 is kept as old-shop-media-")
	s.Runs(shopOn("m2"))
	s.Sees("shop-db", Rows, "ab")
	s.Stores("shop-media", "old-shop-media@m3 shop-media@m2")
	s.MustBeSettled(s.Config)
	s.MustApply(s.On("m3"))
	s.Sees("shop-db", Rows, "ab")
}

func TestMoveStopsNothingIfThePoolOfTheNewNodeIsFull(t *testing.T) {
	t.Parallel()
	s := WrittenShop(t)
	s.Incus.FailOperation(2, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom"), "write: no space left on device")
	Says(t, s.Apply(s.On("m3")), "Apply failed", "no space left", "It was not stopped")
	s.Runs(shopOn("m2"))
	s.Stores("shop-db", "shop-db-sockets@m2 shop-db@m2")
	s.MustBeSettled(s.Config)
}

func TestMoveGoesOnIfItsFirstCopyFails(t *testing.T) {
	t.Parallel()
	s := WrittenShop(t)
	s.Incus.FailOperation(1, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom"), "rsync: a file has vanished")
	Mentions(t, s.Apply(s.On("m3")), "had to be copied during the downtime")
	s.Runs(shopOn("m3"))
	s.Sees("shop-db", Rows, "ab")
}

func TestMoveStopsNothingIfItsFirstCopyWouldFailAgain(t *testing.T) {
	t.Parallel()
	s := WrittenShop(t)
	s.Incus.FailOperation(1, incustest.To(http.MethodPost, "/1.0/storage-pools/default/volumes/custom"), "websocket: bad handshake")
	Says(t, s.Apply(s.On("m3")), "Apply failed", "bad handshake", "It was not stopped")
	s.Runs(shopOn("m2"))
	s.MustBeSettled(s.Config)
}

func TestStackMovesAgainAndAgainOnBtrfs(t *testing.T) {
	t.Parallel()
	s := NewShop(t, HomeCluster...)
	s.MustApply(s.On("m2"))
	s.Appends("shop-db", Rows, "a")
	s.Config = s.Tag("1.1.0")
	s.MustApply(s.On("m2"))
	for _, node := range []string{"m3", "m2", "m1"} {
		HasTitles(t, s.Apply(s.On(node)))
		s.Stores("shop-media", "shop-media@"+node)
	}

	t.Log("a move of an earlier release has left the snapshots as they have arrived")
	s.Incus.FailOperation(0, cloning, "no room")
	s.MustApply(s.On("m2"))
	s.Incus.Revive()
	said := s.Apply(s.On("m3"))
	s.MustNot("apply", said)
	Mentions(t, said, "custom/migration.*")
	Mentions(t, said, "had to be copied during the downtime")
	HasTitles(t, s.Apply(s.On("m1")))

	s.Sees("shop-db", Rows, "a")
	s.MustApply(With(With(s.On("m1"), "variables", Values{"TAG": "1.0.0"}), "restore_point", "shop-g0"))
}

// cloning matches a copy of a volume within its node.
func cloning(r incustest.Request) bool {
	return strings.HasSuffix(r.Path, "/volumes/custom") && strings.Contains(string(r.Body), `"type":"copy"`)
}

func TestKilledMoveIsUndone(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, WrittenShop, killedMoveThenTo("m2"))
}

func TestKilledMoveIsCompleted(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, WrittenShop, killedMoveThenTo("m3"))
}

func TestKilledMoveGoesOnToAThirdNode(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, WrittenShop, killedMoveThenTo("m1"))
}

// killedMoveThenTo returns the story of a move from m2 to m3 that is killed, and of the next apply.
func killedMoveThenTo(node string) func(*Shop, int) bool {
	return func(s *Shop, write int) bool {
		if !s.KilledAt(write, s.On("m3")) {
			return true
		}
		want := "ab"
		if s.Incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != "" { // clients write there
			s.Appends("shop-db", Rows, "c")
			want += "c"
		}

		s.MustNot("refresh", s.Refresh())
		s.MustApply(s.On(node))
		s.Runs(shopOn(node))
		s.Sees("shop-db", Rows, want)
		s.Resolves("shop-web", "db", "shop-db")
		s.MustBeSettled(s.On(node))
		s.HasOnly("shop-db", node)
		return false
	}
}

func TestDestroyAfterAKilledMoveKeepsOneCopy(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, WrittenShop, func(s *Shop, write int) bool {
		if !s.KilledAt(write, s.On("m3")) {
			return true
		}
		want := "ab"
		if s.Incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != "" {
			s.Appends("shop-db", Rows, "c")
			want += "c"
		}
		s.MustNot("destroy", s.Destroy())
		s.Stack().MustApply(s.On("m1"))
		s.Sees("shop-db", Rows, want)
		s.HasOnly("shop-db", "m1")
		return false
	})
}

func TestStackServesAgainIfTheNewNodeDiesDuringAMove(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, WrittenShop, func(s *Shop, write int) bool {
		died, serves := false, false
		s.Incus.Meanwhile(write, ChangesObjects, func(context.Context) bool {
			died, serves = true, s.Incus.PortLeadsTo("m3", "tcp", incustest.HostAddress, 8000) != ""
			s.Incus.OfflineMember("m3")
			return true
		})
		s.Apply(s.On("m3"))
		if !died || serves { // from then on, it is a stack whose node is dead
			return true
		}
		s.MustNot("refresh", s.Refresh())
		s.MustApply(s.Config)
		s.MustBeSettled(s.Config)
		s.Incus.BootMember("m3")
		s.MustNot("refresh", s.Refresh())
		s.MustApply(s.Config)
		db := s.Incus.Resolve(s.InstanceOf("web"), "db")
		if len(db) != 1 || len(s.Incus.Names()) != 3 {
			s.T.Fatalf("web finds %v, and the instances are %v", db, s.Incus.Names())
		}
		s.Sees(db[0], Rows, "ab")
		s.HasOnly("shop-db", "m2")
		s.MustBeSettled(s.Config)
		return false
	})
}

func TestMoveNamesTheClientsAndFoldersThatStayBehind(t *testing.T) {
	t.Parallel()
	s := NewShop(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("beside", "m2"))
	s.Compose(`services:
  web: {SERVICE, restart: always, networks: [edge], volumes: [/srv/media:/media], devices: [/dev/dri]}
networks: {edge: {name: edge}}
`)
	s.MustApply(s.On("m2"))
	door := s.Beside("door", "services:\n  proxy: {SERVICE, restart: always}\nnetworks: {default: {name: edge}}\n")
	door.MustApply(door.On("m2"))
	s.App().MustApply(Counted(1, Values{"upstreams": Values{"web": Values{"app": "shop-web"}}, "cluster_group": "beside"}))
	planned := s.Plan(s.On("m3")).Diagnostics
	Warns(t, planned, "Clients can't follow", "App web on m2", "stack door on m2")
	Warns(t, planned, "Folders and devices don't move", "folder /srv/media", "device gpu")

	s.HasEmptyFoldersOn("m3")
	Says(t, s.Apply(s.On("m3")), "Change refused", "uses /srv/media of node m2, but on node m3 that is missing or empty", "Nothing was changed")
	s.MustApply(s.On("m1"))
}

func TestVolumeThatAnotherStackMountsDoesNotMove(t *testing.T) {
	t.Parallel()
	s := WrittenShop(t)
	door := s.Beside("door", "services:\n  x: {SERVICE, restart: always, volumes: [med:/media]}\nvolumes: {med: {external: true, name: shop-media}}\n")
	door.MustApply(door.On("m2"))
	Says(t, s.Plan(s.On("m3")).Diagnostics, "Change refused", "shop-media can't leave node m2", "also mounted by door-x")
}
