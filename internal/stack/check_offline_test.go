package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

func says(err error, want string) bool {
	return (err == nil) == (want == "") && strings.Contains(fmt.Sprint(err), want)
}

// withData returns the service db, whose instance on m2 has the volume shop-db.
func withData(local bool) Services {
	i := &inventory.Instance{Name: "shop-db", Node: "m2", Mounts: map[string]inventory.Mount{"db": {Volume: "shop-db", Local: local}}}
	seen := inventory.App{Replicas: map[string]*inventory.Replica{"0": {Active: i}}}
	return Services{"shop-db": {summary: summary{Volumes: []string{"shop-db"}}, Observed: seen}, "shop-clock": {summary: summary{Order: -1}}}
}

func copyOn(node string) []StrandedCopy {
	return []StrandedCopy{{Abandoned: inventory.Abandoned{Node: node}, IsFenced: true}}
}

func TestWhenAStackMayRunBesideItsCopyOnAnOfflineNode(t *testing.T) {
	joins := compose.Service{}
	joins.App.Container.Options.Network.JoinedInstance = "shop-vpn"
	ownsShare := func(w *reader) { w.change.existingServices["shop-db"].OwnsShare = true }
	for _, c := range []struct {
		what string
		edit func(*reader)
		want string
	}{
		{"with local volumes", func(*reader) {}, ""},
		{"on an overlay", func(w *reader) { w.change.Network.Uplink = "uplink" }, "OVN"},
		{"without a fence", func(w *reader) { w.change.copiesToAbandon[0].IsFenced = false }, "nothing would keep them from starting"},
		{"with the network of a service", func(w *reader) { w.change.Project.Services = []compose.Service{joins} }, "share a network"},
		{"with a volume that the copy still reaches", func(w *reader) { w.change.existingServices = withData(false) }, "may still write to volume shop-db"},
		{"with such a volume on a node that runs", func(w *reader) {
			w.change.existingServices = withData(false)
			w.change.copiesToAbandon = copyOn("m3")
		}, ""},
		{"with such a volume, if the node is only evacuated", func(w *reader) {
			w.change.existingServices = withData(false)
			w.change.cluster.Nodes[0].Status = app.NodeEvacuated
		}, ""},
		{"with a share that only one instance may write to", ownsShare, "may still write to its share"},
		{"with such a share on a node that runs", func(w *reader) {
			ownsShare(w)
			w.change.copiesToAbandon = copyOn("m3")
		}, ""},
	} {
		w := &reader{change: Change{copiesToAbandon: copyOn("m2")}}
		w.change.Project = &compose.Project{Services: []compose.Service{{}}}
		w.change.existingServices = withData(true)
		w.change.cluster = &Cluster{Nodes: []placement.Node{{Name: "m2", Status: app.NodeOffline}, {Name: "m3", Status: app.NodeOffline}}}
		c.edit(w)

		if err := w.change.checkAbandons(); !says(err, c.want) {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}

func TestWhenAStackStartsWithoutTheDataOfItsNode(t *testing.T) {
	has := func(tags map[string]string) func(*reader) {
		return func(w *reader) {
			w.deployed.volumes = map[string]volume.Stored{"shop-db": {StorageVolume: incus.StorageVolume{Config: tags}}}
		}
	}
	keepsNodes := func(w *reader) { w.change.copiesToAbandon = nil }
	returned := func(node string) func(*reader) {
		return func(w *reader) {
			w.change.copiesToRetire = copyOn(node)
			w.change.copiesToRetire[0].WasAbandoned = true
		}
	}
	for _, c := range []struct {
		what  string
		edits []func(*reader)
		lost  bool
		want  string
	}{
		{"without a backup", nil, true, "it has no backup"},
		{"with a backup", []func(*reader){func(w *reader) { w.change.Backup.To = "offsite" }}, true, "Set backup.restore"},
		{"from its backup", []func(*reader){func(w *reader) { w.change.RestoresBackup = true }}, true, ""},
		{"empty, as the user has said", []func(*reader){func(w *reader) { w.change.StartsEmpty = true }}, true, ""},
		{"if a node that runs has the volume", []func(*reader){has(nil)}, false, ""},
		{"if a restore has only begun", []func(*reader){has(map[string]string{app.KeyRestoring: "a1"})}, true, "it has no backup"},
		{"if the service still has an instance", []func(*reader){func(w *reader) { w.deployed.services = withData(true) }}, false, ""},
		{"if only its record is left", []func(*reader){func(w *reader) { w.deployed.services = Services{"shop-db": {}} }}, true, "it has no backup"},
		{"if its volume was deleted by hand", []func(*reader){keepsNodes}, false, ""},
		{"if its node was removed, and any other may do", []func(*reader){keepsNodes, func(w *reader) { w.change.spansCluster = true }},
			true, "it has no backup"},
		{"if its node is back after an interrupted start", []func(*reader){keepsNodes, returned("m1")}, false, "To use them and their data again"},
		{"if another node is back", []func(*reader){keepsNodes, returned("m3")}, false, ""},
		{"if its node is back, and it has its data", []func(*reader){keepsNodes, returned("m1"), has(nil)}, false, ""},
		{"if it gives up one node for another that is back", []func(*reader){returned("m1")}, true, "it has no backup"},
	} {
		w := &reader{change: Change{copiesToAbandon: copyOn("m2")}}
		w.change.existingServices = withData(true)
		w.change.placement.DataNode = "m1"
		for _, edit := range c.edits {
			edit(w)
		}

		if err := w.change.checkLostData(w.deployed, w.change.placement.DataNode); !says(err, c.want) || w.change.losesData(w.deployed) != c.lost {
			t.Errorf("%s: its data is lost: %t (%v)", c.what, w.change.losesData(w.deployed), err)
		}
	}
}

func TestOnWhichNodeAFolderIsCopied(t *testing.T) {
	mounted := map[string]string{"type": "disk", "source": "/srv/db", "path": "/data"}
	shared := map[string]string{"type": "disk", "source": "/mnt/db", "path": "/data"}
	_, adopted := app.AdoptedDevice("/srv/db", "shop-db", "db")
	for _, c := range []struct {
		what, from string
		device     map[string]string
		to         string
		status     app.NodeStatus
		want       string
	}{
		{"on the node of its service", "/srv/db", mounted, "m2", app.NodeOnline, ""},
		{"on another node", "/srv/db", mounted, "m1", app.NodeOnline, "would be copied on node m1"},
		{"its parent on another node", "/srv/", mounted, "m1", app.NodeOnline, "would be copied on node m1"},
		{"a folder that no service uses", "/srv/web", mounted, "m1", app.NodeOnline, ""},
		{"one in shared storage, which each node has", "/mnt/db", shared, "m1", app.NodeOnline, ""},
		{"one that is adopted already", "/srv/db", adopted, "m1", app.NodeOnline, ""},
		{"while the node of its service is offline", "/srv/db", mounted, "m1", app.NodeOffline, ""},
	} {
		var want plan.DesiredState
		want.App.Devices = map[string]map[string]string{"db": c.device}
		var w nodeChecker
		w.deployed.services = withData(true)
		w.deployed.services["shop-db"].Observed.Nodes = map[string]app.NodeStatus{"m2": c.status}
		w.deployed.services["shop-db"].SharedFolders = []string{"/mnt/db"}
		w.deployed.services["shop-db"].record = &record{Config: storeConfig(want)}
		w.builder.cluster = &Cluster{Nodes: []placement.Node{{Name: "m2", Status: c.status}}}
		w.builder.placement.DataNode = c.to
		w.deployment.Imports = []deploy.Import{{From: c.from}}

		if err := w.checkImportNodes(); !says(err, c.want) {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}
