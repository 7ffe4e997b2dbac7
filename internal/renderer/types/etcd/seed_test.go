package etcd

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// withData returns instances whose volumes contain databases. A fake database is a file that contains its revision. The keys of revisions have the form
// REPLICA/FOLDER.
func withData(t *testing.T, revisions map[string]int) *stage {
	t.Helper()
	s := &stage{fake: newFake(t), app: etcdApp(t, nil)}
	for _, key := range []string{"0", "1", "2"} {
		h := s.hosts[s.create(key, 1).Instance]
		h.Write(t, path.Join(DataPath, "lost+found", "x"), "x")
		h.Programs["etcdutl"] = h.etcdutl
	}

	for place, revision := range revisions {
		key, folder, _ := strings.Cut(place, "/")
		s.hosts["dcs-"+key+"-g1"].Write(t, path.Join(DataPath, folder, "member/snap/db"), strconv.Itoa(revision))
		s.hosts["dcs-"+key+"-g1"].Write(t, path.Join(DataPath, folder, "member/wal", fmt.Sprintf(segmentName, 0, 0)), logOf(7, 2, uint64(revision), 1))
	}
	return s
}

func (h *host) etcdutl(arguments []string) incus.ExecResult {
	after := func(word string) string { return arguments[slices.Index(arguments, word)+1] }
	switch {
	case slices.Contains(arguments, "--help"):
		return incus.ExecResult{Stdout: []byte("--bump-revision")}
	case slices.Contains(arguments, "status"):
		return incus.ExecResult{Stdout: []byte(`{"revision":` + h.Read(h.fake.t, after("status")) + "}")}
	}

	revision, _ := strconv.Atoi(h.Read(h.fake.t, after("restore")))
	bump, _ := strconv.Atoi(after("--bump-revision"))
	h.Write(h.fake.t, path.Join(after("--data-dir"), "member/snap/db"), strconv.Itoa(revision+bump))
	return incus.ExecResult{}
}

func (s *stage) found(ctx context.Context, restored bool) error {
	c := s.clusterOf(renderer.Peer{})
	c.Forming, c.Restored = true, restored
	return Renderer{}.Found(ctx, c)
}

func TestMemberWithTheLatestRevisionFoundsTheCluster(t *testing.T) {
	for _, restored := range []bool{true, false} {
		for call, killed := 1, true; killed; call += 3 {
			synctest.Test(t, func(t *testing.T) {
				s := withData(t, map[string]int{"0/dcs-0-g0": 43, "1/dcs-1-g0": 151, "2/dcs-2-g0": 150})
				ctx, kill := context.WithCancel(t.Context())
				defer kill()
				s.at, s.hook = call, kill

				killed = s.found(ctx, restored) != nil
				s.at = 0
				s.must(s.found(t.Context(), restored))
				s.expectMembers("dcs-0-g1 dcs-1-g1 dcs-2-g1", "")
				s.expectFounder("dcs-1-g1", restored, call)
			})
		}
	}
}

// expectFounder checks that only one instance keeps its data, and that its revision has jumped if and only if the data was restored.
func (s *stage) expectFounder(instance string, restored bool, call int) {
	t, founder := s.t, s.hosts[instance]
	revision, _ := strconv.ParseInt(founder.Read(t, path.Join(founder.config.Data, "member/snap/db")), 10, 64)
	jumped := revision > time.Now().Add(-time.Hour).UnixMicro()
	if jumped != restored || founder.config.Force == restored {
		t.Errorf("killed at call %d: it has started with revision %d and %+v", call, revision, founder.config)
	}
	if text := founder.Read(t, Path); strings.Contains(text, "force") {
		t.Errorf("killed at call %d: a restart would remove the other members:\n%s", call, text)
	}

	for name, h := range s.hosts {
		databases := slices.DeleteFunc(h.Files(t), func(file string) bool { return path.Base(file) != "db" })
		if h != founder && len(databases) > 0 {
			t.Errorf("killed at call %d: %s keeps %v", call, name, databases)
		}
	}
}

func TestDataThatCannotStartACluster(t *testing.T) {
	for want, revisions := range map[string]map[string]int{
		"Keep only one of these folders":  {"0/dcs-g3": 1, "0/dcs-g4": 2},
		"the restored volume has no data": nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := withData(t, revisions)
			s.expectError(s.found(t.Context(), true), want)
			s.expectMembers("", "")
		})
	}
}
