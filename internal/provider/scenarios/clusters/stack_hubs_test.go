package clusters_test

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// home returns a proxy's stack, and the stack shop behind it.
func home(t *testing.T) (door, s *Shop) {
	s = NewShop(t)
	door = s.Beside("door", DoorFile)
	s.Compose(BehindDoor)
	door.MustApply(door.Config)
	s.MustApply(s.Config)
	return door, s
}

func TestStackJoinsAndLeavesWithoutChangingItsPeers(t *testing.T) {
	t.Parallel()
	door, s := home(t)
	blog := s.Beside("blog", strings.Replace(BehindDoor, "[default, edge]", "{default: , edge: {aliases: [blog.example.com]}}", 1))
	s.Incus.ResetRequests()

	blog.MustApply(blog.Config)
	s.Reaches("door-proxy", "blog-web", "blog.example.com", true)
	s.Reaches("door-proxy", "blog-web", "web", true) // its stack sorts first
	s.Reaches("blog-web", "shop-web", "shop-web", true)
	s.Reaches("blog-web", "shop-db", "shop-db", false)
	if own := s.BridgeOf("shop-web").Name; s.Incus.AnswersFor(own, "web") != own {
		t.Error("another stack answers for a name of the own one")
	}

	s.MustNot("destroy", blog.Destroy())
	s.Reaches("door-proxy", "shop-web", "web", true)
	s.MustNot("destroy", s.Destroy())
	for _, r := range s.Incus.Requests() {
		if ChangesNetwork(r) && strings.HasPrefix(path.Base(r.Path), "hl-door-") {
			t.Errorf("the proxy's bridge was changed: %s %s", r.Method, r.Path)
		}
	}

	door.MustBeSettled(door.Config)
	s.MustNot("destroy", door.Destroy())
	if s.HasBridges(0); s.Roster() != "" {
		t.Error("the roster is left")
	}
}

func TestNewBridgesAdmitNoSubnetThatAnotherApplyTakesFirst(t *testing.T) {
	t.Parallel()
	_, s := home(t)
	blog := s.Beside("blog", BehindDoor)
	blog.MustApply(blog.Config)
	subnets := []string{s.BridgeOf("blog-web").Config["ipv4.address"], s.BridgeOf("blog-db").Config["ipv4.address"]}
	client := s.Incus.Client(t)

	for _, subnet := range subnets {
		s.MustNot("destroy", blog.Destroy())
		s.Incus.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/network-acls"), func(ctx context.Context) bool {
			s.Must(client.CreateNetwork(ctx, "rival", "bridge", map[string]string{"ipv4.address": subnet}))
			return true
		})
		blog.MustApply(blog.Config)
		blog.MustBeSettled(blog.Config)
		s.Reaches("door-proxy", "blog-web", "blog-web", true)
		s.Reaches("blog-web", "blog-db", "db", true)

		for _, name := range []string{s.BridgeOf("blog-web").Name, s.BridgeOf("blog-db").Name, s.HubOf("blog-web")} {
			acl, _, err := client.GetNetworkACL(t.Context(), name)
			if s.Must(err); strings.Contains(fmt.Sprint(acl.Ingress), strings.TrimSuffix(subnet, "1/24")) {
				t.Errorf("ACL %s admits %s", name, subnet)
			}
		}
		s.Must(client.DeleteNetwork(t.Context(), "rival"))
	}
}

func TestStackJoinsTheDefaultNetworkOfAnother(t *testing.T) {
	t.Parallel()
	for first := range 2 {
		s := NewShop(t)
		s.Compose(strings.Replace(BehindDoor, "external: true", "external: true, name: door_default", 1))
		both := []*Shop{s, s.Beside("door", "services: {proxy: {SERVICE}}")}
		for _, one := range []*Shop{both[first], both[1-first]} {
			one.MustApply(one.Config)
		}

		s.Reaches("door-proxy", "shop-web", "web", true)
		s.Reaches("shop-web", "door-proxy", "proxy", true)
		both[first].MustBeSettled(both[first].Config)
	}
}

func TestAnyStackRepairsItsHub(t *testing.T) {
	t.Parallel()
	for what, damage := range map[string]func(s *Shop) error{
		"its names": func(s *Shop) error {
			return s.Incus.Client(t).PatchNetwork(t.Context(), s.HubOf("shop-web"), map[string]string{"raw.dnsmasq": ""})
		},
		"its rules": func(s *Shop) error {
			acl, _ := s.Incus.ACL(s.HubOf("shop-web"))
			acl.Ingress = nil
			return s.Incus.Client(t).UpdateNetworkACL(t.Context(), acl, "")
		},
		"the roster": func(s *Shop) error { return s.Incus.Client(t).DeleteProfile(t.Context(), s.Roster()) },
		"the roster and the hub": func(s *Shop) error {
			if err := s.Incus.Client(t).DeleteNetwork(t.Context(), s.HubOf("shop-web")); err == nil {
				t.Error("Incus deletes a hub that is in use")
			}
			s.Must(s.Incus.Client(t).DeleteProfile(t.Context(), s.Roster()))
			return s.Incus.Client(t).DeleteNetwork(t.Context(), s.HubOf("shop-web"))
		},
	} {
		door, s := home(t)
		s.Must(damage(s))
		s.MustNot("refresh", s.Refresh())
		s.MustApply(s.Config)

		s.Reaches("door-proxy", "shop-web", "web", true)
		s.Reaches("shop-web", "door-proxy", "proxy", true)
		if door.MustBeSettled(door.Config); t.Failed() {
			t.Fatalf("after the loss of %s", what)
		}
	}
}

func TestStackJoinsAfterAnEarlierReleaseHasRewrittenItsPeers(t *testing.T) {
	t.Parallel()
	_, s := home(t)
	s.RewriteAsEarlierRelease("door-proxy")
	s.RewriteAsEarlierRelease("shop-web")

	blog := s.Beside("blog", BehindDoor)
	blog.MustApply(blog.Config)
	s.Reaches("door-proxy", "blog-web", "blog-web", true)
	s.Reaches("blog-web", "shop-web", "shop-web", true)
	s.Reaches("shop-web", "door-proxy", "proxy", true)
}

func TestNewStackJoinsStacksOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	var earlier map[string]*TestResource
	besideThem := func(t *testing.T) *Shop {
		var w *World
		w, earlier = Replay(t, "testdata/releases/22a7f2de/backups.json")
		s := &Shop{TestResource: w.Stack(), Folder: t.TempDir()}
		s.Config = With(With(earlier["door"].Arguments(), "name", "blog"), "files", []any{filepath.Join(s.Folder, "compose.yaml")})
		s.Write("compose.yaml", "services: {web: {image: 'example/service:1', networks: [edge]}}\nnetworks: {edge: {external: true}}")
		return s
	}

	AfterEachWrite(t, 3, besideThem, func(s *Shop, write int) (over bool) {
		state, private := s.State, s.Private
		s.Incus.Kill(write, ChangesNetwork, true)
		s.Apply(s.Config)
		over = !s.Incus.Killed()
		s.Incus.Revive()
		s.Reaches("door-proxy", "photos-web", "photos", true)
		s.Reaches("photos-web", "door-proxy", "proxy", true)

		if !over {
			s.State, s.Private = state, private
			s.MustApply(s.Config)
		}
		s.Reaches("door-proxy", "blog-web", "blog-web", true)
		s.Reaches("blog-web", "photos-web", "photos", true)
		s.Reaches("blog-web", "photos-db", "db", false)
		for _, name := range []string{"door", "photos"} {
			earlier[name].MustNot("refresh", earlier[name].Refresh())
			earlier[name].Expect("network_status", "ready")
		}
		return over
	})
}

func TestLastStackLeavesNoHubAfterAKill(t *testing.T) {
	t.Parallel()
	alone := func(t *testing.T) *Shop {
		door, s := home(t)
		s.MustNot("destroy", door.Destroy())
		return s
	}
	AfterEachWrite(t, 1, alone, func(s *Shop, write int) (over bool) {
		state, private := s.State, s.Private
		s.Incus.Kill(write, ChangesNetwork, true)
		s.Destroy()
		if !s.Incus.Killed() {
			return true
		}
		s.Incus.Revive()
		s.State, s.Private = state, private

		if s.MustNot("refresh", s.Refresh()); !s.State.IsNull() {
			s.MustNot("destroy", s.Destroy())
		}
		if s.HasBridges(0); s.Roster() != "" {
			s.T.Error("the roster is left")
		}
		return false
	})
}

func TestHubStaysWhileTheBridgeOfAKilledApplyUsesIt(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	door := s.Beside("door", DoorFile)
	door.MustApply(door.Config)
	s.Compose(BehindDoor)
	s.MustApply(s.Config)
	hub := s.HubOf("door-proxy")
	s.MustNot("destroy", s.Destroy())
	s.Must(s.Incus.Client(t).DeleteProfile(t.Context(), s.Roster())) // as if the apply that made the hub had not written it

	stranger := s.Beside("blog", "services: {web: {SERVICE}}")
	stranger.MustApply(stranger.Config)
	if _, exists := s.Incus.Network(hub); !exists {
		t.Error("the proxy has lost the name server to which it passes all names")
	}

	s.MustNot("refresh", door.Refresh())
	door.MustApply(door.Config)
	s.HasBridges(2)
}
