//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestOfficialStackOnACluster runs a stack on another node than the one that the provider connects to.
func TestOfficialStackOnACluster(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", twoServices)
	config := func(node string, tag int) string {
		return s.block() + stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag), node)
	}
	incus := func(arguments ...string) string {
		t.Helper()
		out, err := s.Incus(t.Context(), arguments...)
		s.do(err)
		return strings.TrimSpace(out)
	}
	m2, err := s.Member("m2")
	s.do(err)
	serves := func(release int) {
		t.Helper()
		command := "cat /db/rows /media/rows; " + fetch("db:8080/name") + "; " + fetch(m2.IP().String()+":39080/release")
		got := strings.Fields(incus("exec", "shop-db", "--", "sh", "-c", "cat /data/rows") + " " + incus("exec", "shop-web", "--", "sh", "-c", command))
		if want := fmt.Sprint("row row row shop-db ", release); strings.Join(got, " ") != want {
			t.Errorf("the services print %q, want %q", got, want)
		}
		if nodes := incus("list", "--format", "csv", "--columns", "L"); nodes != "m2\nm2" {
			t.Errorf("the instances are on %q", nodes)
		}
	}
	const node = `node = "m2"`
	run.write(config("", 1))
	s.refused("Set node to the node that runs the stack")
	run.apply(config(node, 1))
	run.settled()
	incus("exec", "shop-web", "--", "sh", "-c", "echo row >/db/rows; echo row >/media/rows")
	serves(1)
	run.apply(config(node, 2))
	serves(2)
	says(t, run.fails(config(node, 3)), "Error: Rolled back")
	serves(2)
	run.write(config(node, 2))
	run.settled()

	run.destroy()
	run.write(config(`node = "m3"`, 2))
	s.refused("is on node m2")
	run.apply(config(node, 2))
	serves(2)
	run.destroy()
	if left := incus("network", "list", "--format", "csv") + incus("network", "acl", "list", "--format", "csv"); strings.Contains(left, "shop-") {
		t.Errorf("left: %s", left)
	}
}

// TestOfficialStackAndLostNodes follows the guide: first another node is off, then that of the stack is lost for good.
func TestOfficialStackAndLostNodes(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", twoServices)
	base := s.withGarage(run)
	config := func(node string, tag int) string {
		return base + stack("shop", fmt.Sprintf("node = %q\nvariables = { TAG = %d }", node, tag), backedUp(latest))
	}
	answers := func(node string, release int) {
		t.Helper()
		member, err := s.Member(node)
		s.do(err)
		s.inside("shop-web", fmt.Sprintf("test $(%s) = %d", fetch(member.IP().String()+":39080/release"), release))
	}
	run.apply(strings.Replace(config("m2", 1), latest, "", 1))

	t.Log("another node is off")
	s.do(s.Crash("m3"))
	s.waitUntilOffline("m3")
	run.apply(strings.Replace(config("m2", 2), latest, "", 1))
	answers("m2", 2)
	run.settled()
	run.file("shop/compose.yaml", strings.Replace(twoServices, "39080:8080", "39080:8081", 1))
	s.refused("Incus changes no network while a node is offline: m3")
	run.file("shop/compose.yaml", twoServices)
	s.endFault("m3")
	s.inside("shop-web", "echo row >/db/rows")
	s.inside(theAgent+"-m2", "backup now")

	t.Log("its own node is off")
	s.do(s.Crash("m2"))
	s.waitUntilOffline("m2")
	says(t, s.settled("without the node of the stack").Text, "its node m2 is offline")
	if out, err := s.w.Destroy(t.Context()); err != nil || out.Code != 1 || !words("a destroy deletes its network").MatchString(out.Text) {
		t.Errorf("destroy: %v, code %d\n%s", err, out.Code, out.Text)
	}
	run.write(config("m3", 2))
	s.refused("incus cluster remove --force m2")

	t.Log("it is lost for good")
	_, err := s.Incus(t.Context(), "cluster", "remove", "--force", "--yes", "m2")
	s.do(err)
	run.apply(config("m3", 2))
	answers("m3", 2)
	s.inside("shop-db", "grep row /data/rows")
	run.settled()
}
