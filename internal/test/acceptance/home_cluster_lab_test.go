//go:build lab

package acceptance_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/life"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

func TestTortureOfficialLifeOfACluster(t *testing.T) {
	outside := newStage(t).restServer()
	s := newPrivateScene(t)
	h := &realCluster{cluster: s, realHome: &realHome{t: t, registry: newMovingTag(t), folder: serverFolder(t)}}
	h.emptyAlbum()
	h.stage = &stage{Lab: s.LabOf("m1"), t: t, project: "default"}
	h.run = &cli{t: t, w: s.w}
	for _, m := range s.Members() {
		h.connect(m)
	}

	t.Logf("SEED=%d repeats this life", sample.Seed())
	settings := life.Settings{Folder: h.run.w.Dir, ServerFolder: h.folder, Registry: h.registry.address, Deadline: "3m", Clustered: true, OfNodes: true}
	settings.Repository = s.offerRepository(outside)
	settings.Events = 9
	settings.Workloads = 2
	life.Live(t, h, settings, rand.New(rand.NewPCG(uint64(sample.Seed()), 0)))
	t.Log("torture: runs=1")
}

// realCluster is a life.Cluster.
type realCluster struct {
	*realHome
	cluster *scene
}

func (h *realCluster) connect(m lab.Member) {
	m.Share(h.t, h.registry.address)
	m.ShareRegistry(h.t)
}

func (h *realCluster) member(name string) lab.Member {
	m, err := h.cluster.Member(name)
	h.must(err)
	return m
}

func (h *realCluster) TakeAway(node string, how life.Absence) (back func()) {
	ctx, s := h.t.Context(), h.cluster
	h.Lab = s.LabOf(life.Nodes[(slices.Index(life.Nodes, node)+1)%len(life.Nodes)])
	isEvacuated := how == life.Evacuated || how == life.Maintained
	running := slices.DeleteFunc(h.Instances(), func(i incus.Instance) bool { return !i.Running() })

	if isEvacuated {
		h.must(s.Evacuate(ctx, node))
	}
	switch how {
	case life.Dies, life.Maintained:
		h.must(s.Crash(node))
		s.waitUntilSilent(node)
	case life.IsCutOff:
		h.must(s.Cut(ctx, node))
		s.waitUntilSilent(node)
	case life.Evacuated:
	}

	return func() {
		s.endFault(node)
		if isEvacuated {
			h.must(s.Restore(ctx, node))
		}
		await(h.t, "the instances of "+node+" have started", func() bool {
			return !slices.ContainsFunc(h.Instances(), func(i incus.Instance) bool {
				hasRun := slices.ContainsFunc(running, func(before incus.Instance) bool { return before.Name == i.Name })
				return hasRun && !i.Running() && i.ExpandedConfig[app.KeyAbandoned] == ""
			})
		})
		time.Sleep(10 * time.Second) // DHCP, and the tunnels
		h.findAddresses()
	}
}

func (h *realCluster) Join(node string) {
	m, err := h.cluster.Join(h.t.Context(), node)
	h.must(err)
	h.connect(m)
}

// Send connects from the node of the first instance on the way. An App of the lab has no route to a stack, so its writes go there directly.
func (h *realCluster) Send(w life.Write) bool {
	first := w.Instance
	if w.Way == life.ByProxy {
		first = w.Via
	}
	node, known := h.nodes.Load(first)
	if !known {
		return false
	}
	m, query := h.member(node.(string)), w.File+"?"+strings.Trim(w.Text, "<>")

	address := fmt.Sprint(h.address(w.Instance))
	direct := fmt.Sprintf("http://%s:%d/cgi-bin/write?%s", address, life.SoftwarePort, query)
	switch {
	case w.Way == life.ByPort:
		return isAcknowledged(fmt.Sprintf("http://%s:%d/cgi-bin/write?%s", m.IP(), life.ShopPort, query), m.Dial)
	case w.Way == life.ByProxy:
		return isAcknowledged(fmt.Sprintf("http://%s:%d/cgi-bin/via?%s?%s", m.IP(), life.ProxyPort, w.Instance, query), m.Dial)
	case h.cluster.Record().Subnet.Bridge().Contains(netip.MustParseAddr(address)):
		return isAcknowledged(direct, new(net.Dialer).DialContext)
	}
	return isAcknowledged(direct, m.Dial)
}

func (h *realCluster) Copies() []life.Copy {
	return h.copiesIn(func(node string) string { return h.member(node).PoolFolder(h.cluster.Pool()) })
}

func agentOn(node string, of life.Destination) life.Destination {
	of.Agent += "-" + node
	return of
}

func (h *realCluster) BackUp(to life.Destination, night bool) (err error) {
	for _, m := range h.cluster.Members() {
		err = errors.Join(err, h.realHome.BackUp(agentOn(m.Name, to), night && m.Name == "m1"))
	}
	return err
}

func (h *realCluster) Backups(in life.Destination) []life.Backup {
	return h.realHome.Backups(agentOn("m1", in))
}

func (h *realCluster) Saved(in life.Destination, id string) string {
	return h.realHome.Saved(agentOn("m1", in), id)
}
