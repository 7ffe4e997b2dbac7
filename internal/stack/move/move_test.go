package move

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// db returns the volume shop-db on a node.
func db(node string, state volume.MoveState) volume.Classified {
	v := volume.Classified{State: state}
	v.Name = "shop-db"
	v.Location = inventory.Location{Pool: "default", Node: node}
	return v
}

// mounting returns an instance that has shop-db.
func mounting(name, node string, tags map[string]string) incus.Instance {
	disk := map[string]string{"type": "disk", "pool": "default", "source": "shop-db", "path": "/data"}
	return incus.Instance{Name: name, Location: node, Config: tags, Devices: map[string]map[string]string{"db": disk}}
}

func TestWhichVolumesAMoveCopies(t *testing.T) {
	log := db("m1", volume.Stays)
	log.Config = map[string]string{app.KeyLog: "true"}
	for _, c := range []struct {
		what   string
		volume volume.Classified
		copied bool
	}{
		{"the data on another node", db("m1", volume.Stays), true},
		{"the data that is there already", db("m2", volume.Stays), false},
		{"a log", log, false},
		{"the source of an earlier move", db("m1", volume.Superseded), false},
	} {
		if got := len(leavingFor("m2", []volume.Classified{c.volume})) > 0; got != c.copied {
			t.Errorf("%s: it is copied: %t", c.what, got)
		}
	}
}

func TestWhichVolumeMayLeaveItsNode(t *testing.T) {
	ofStack := func(name string) map[string]string {
		return map[string]string{app.KeyStack: name, app.KeyApp: name + "-db"}
	}
	for _, c := range []struct {
		what    string
		user    incus.Instance
		offline []string
		want    string
	}{
		{"one of its services", mounting("shop-db", "m1", ofStack("shop")), nil, ""},
		{"one of its sandbox", mounting(temporary.SandboxName("shop")+"-db", "m1", nil), nil, ""},
		{"one of an agent", mounting("backup", "m1", map[string]string{app.KeyAgent: "offsite"}), nil, ""},
		{"one of a one-off command", mounting("run", "m1", map[string]string{app.KeyOneOff: app.OneOff{Stack: "shop"}.Tag()}), nil, ""},
		{"one whose namesake another stack has", mounting("door-db", "m2", ofStack("door")), nil, ""},
		{"one that another stack has", mounting("door-db", "m1", ofStack("door")), nil, "also mounted by door-db"},
		{"one on an offline node", incus.Instance{}, []string{"m1"}, "which is offline"},
	} {
		got := Move{Stack: "shop"}.obstacle(db("m1", volume.Stays).Stored, []incus.Instance{c.user}, c.offline)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q", c.what, got)
		}
	}
}

func TestWhichVolumeTheEndOfAMoveLeavesAlone(t *testing.T) {
	used := func(v volume.Classified) volume.Classified {
		v.UsedBy = []string{"/1.0/instances/shop-db"}
		return v
	}
	for _, c := range []struct {
		what   string
		volume volume.Classified
		waits  bool
	}{
		{"a copy on an offline node", db("away", volume.Incomplete), true},
		{"a copy on which the new version may still run", used(db("m2", volume.Diverged)), true},
		{"that copy after the rollback", db("m2", volume.Diverged), false},
		{"a copy after the commit", used(db("m2", volume.Arrived)), false},
	} {
		if got := mustWait(c.volume, []string{"away"}); got != c.waits {
			t.Errorf("%s: it waits: %t", c.what, got)
		}
	}
}

func TestWhichInstanceEndsWithAMoveThatIsGivenUp(t *testing.T) {
	for _, c := range []struct {
		what   string
		volume volume.Classified
		ends   bool
	}{
		{"one on a copy that was never committed", db("m2", volume.Diverged), true},
		{"one on the data", db("m2", volume.Arrived), false},
		{"one whose volume has a shadow elsewhere", db("m3", volume.Diverged), false},
	} {
		if got := mountsShadow(mounting("shop-db", "m2", nil), []volume.Classified{c.volume}); got != c.ends {
			t.Errorf("%s: it is deleted: %t", c.what, got)
		}
	}
}

func TestOnlyTheInstancesOfARetiredCopyAreDeleted(t *testing.T) {
	var all []incus.Instance
	for _, one := range [][2]string{{"shop", "m1"}, {"shop", "m2"}, {"door", "m1"}} {
		all = append(all, incus.Instance{Name: one[0] + "@" + one[1], Profiles: []string{"default", app.FenceName("default", one[0], one[1])}})
	}

	got := behindFence(inventory.Abandoned{Project: "default", Stack: "shop", Node: "m1"}, all)
	if len(got) != 1 || got[0].Name != "shop@m1" {
		t.Errorf("got %v", got)
	}
}

func TestWhichFenceIsDeleted(t *testing.T) {
	used := inventory.OpenFence("default", "shop", "m1")
	used.UsedBy = []string{"/1.0/instances/shop-db"}
	for _, c := range []struct {
		what    string
		profile incus.Profile
		deleted bool
	}{
		{"one without instances", inventory.OpenFence("default", "shop", "m1"), true},
		{"one with an instance", used, false},
		{"one of another stack", inventory.OpenFence("default", "door", "m1"), false},
		{"the record of abandoned volumes", inventory.Abandoned{Project: "default", Stack: "shop", Node: "m1"}.Fence(), false},
	} {
		if got := isUnusedFence(c.profile, network.Network{Project: "default", Owner: "shop"}); got != c.deleted {
			t.Errorf("%s: it is deleted: %t", c.what, got)
		}
	}
}
