package provider_test

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// home returns a proxy's stack, and the stack shop behind it.
func home(t *testing.T) (door, s *shop) {
	s = newShop(t)
	door = s.beside("door", doorFile)
	s.compose(behindDoor)
	door.mustApply(door.config)
	s.mustApply(s.config)
	return door, s
}

func (w *world) hubOf(instance string) string {
	_, hub, _ := strings.Cut(w.bridgeOf(instance).Config["security.acls"], ",")
	return hub
}

func (w *world) roster() string {
	profiles, err := w.incus.Client(w.t).GetProfiles(w.t.Context())
	w.must(err)
	for _, profile := range profiles {
		if strings.HasPrefix(profile.Name, "homelabops-bridges-") {
			return profile.Name
		}
	}
	return ""
}

func TestStackJoinsAndLeavesWithoutChangingItsPeers(t *testing.T) {
	t.Parallel()
	door, s := home(t)
	blog := s.beside("blog", strings.Replace(behindDoor, "[default, edge]", "{default: , edge: {aliases: [blog.example.com]}}", 1))
	s.incus.ResetRequests()

	blog.mustApply(blog.config)
	s.reaches("door-proxy", "blog-web", "blog.example.com", true)
	s.reaches("door-proxy", "blog-web", "web", true) // its stack sorts first
	s.reaches("blog-web", "shop-web", "shop-web", true)
	s.reaches("blog-web", "shop-db", "shop-db", false)
	if own := s.bridgeOf("shop-web").Name; s.incus.AnswersFor(own, "web") != own {
		t.Error("another stack answers for a name of the own one")
	}

	s.mustNot("destroy", blog.destroy())
	s.reaches("door-proxy", "shop-web", "web", true)
	s.mustNot("destroy", s.destroy())
	for _, r := range s.incus.Requests() {
		if changesNetwork(r) && strings.HasPrefix(path.Base(r.Path), "hl-door-") {
			t.Errorf("the proxy's bridge was changed: %s %s", r.Method, r.Path)
		}
	}

	door.mustBeSettled(door.config)
	s.mustNot("destroy", door.destroy())
	if s.hasBridges(0); s.roster() != "" {
		t.Error("the roster is left")
	}
}

func TestNewBridgesAdmitNoSubnetThatAnotherApplyTakesFirst(t *testing.T) {
	t.Parallel()
	_, s := home(t)
	blog := s.beside("blog", behindDoor)
	blog.mustApply(blog.config)
	subnets := []string{s.bridgeOf("blog-web").Config["ipv4.address"], s.bridgeOf("blog-db").Config["ipv4.address"]}
	client := s.incus.Client(t)

	for _, subnet := range subnets {
		s.mustNot("destroy", blog.destroy())
		s.incus.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/network-acls"), func(ctx context.Context) bool {
			s.must(client.CreateNetwork(ctx, "rival", "bridge", map[string]string{"ipv4.address": subnet}))
			return true
		})
		blog.mustApply(blog.config)
		blog.mustBeSettled(blog.config)
		s.reaches("door-proxy", "blog-web", "blog-web", true)
		s.reaches("blog-web", "blog-db", "db", true)

		for _, name := range []string{s.bridgeOf("blog-web").Name, s.bridgeOf("blog-db").Name, s.hubOf("blog-web")} {
			acl, _, err := client.GetNetworkACL(t.Context(), name)
			if s.must(err); strings.Contains(fmt.Sprint(acl.Ingress), strings.TrimSuffix(subnet, "1/24")) {
				t.Errorf("ACL %s admits %s", name, subnet)
			}
		}
		s.must(client.DeleteNetwork(t.Context(), "rival"))
	}
}

func TestStackJoinsTheDefaultNetworkOfAnother(t *testing.T) {
	t.Parallel()
	for first := range 2 {
		s := newShop(t)
		s.compose(strings.Replace(behindDoor, "external: true", "external: true, name: door_default", 1))
		both := []*shop{s, s.beside("door", "services: {proxy: {SERVICE}}")}
		for _, one := range []*shop{both[first], both[1-first]} {
			one.mustApply(one.config)
		}

		s.reaches("door-proxy", "shop-web", "web", true)
		s.reaches("shop-web", "door-proxy", "proxy", true)
		both[first].mustBeSettled(both[first].config)
	}
}

func TestAnyStackRepairsItsHub(t *testing.T) {
	t.Parallel()
	for what, damage := range map[string]func(s *shop) error{
		"its names": func(s *shop) error {
			return s.incus.Client(t).PatchNetwork(t.Context(), s.hubOf("shop-web"), map[string]string{"raw.dnsmasq": ""})
		},
		"its rules": func(s *shop) error {
			acl, _ := s.incus.ACL(s.hubOf("shop-web"))
			acl.Ingress = nil
			return s.incus.Client(t).UpdateNetworkACL(t.Context(), acl, "")
		},
		"the roster": func(s *shop) error { return s.incus.Client(t).DeleteProfile(t.Context(), s.roster()) },
		"the roster and the hub": func(s *shop) error {
			if err := s.incus.Client(t).DeleteNetwork(t.Context(), s.hubOf("shop-web")); err == nil {
				t.Error("Incus deletes a hub that is in use")
			}
			s.must(s.incus.Client(t).DeleteProfile(t.Context(), s.roster()))
			return s.incus.Client(t).DeleteNetwork(t.Context(), s.hubOf("shop-web"))
		},
	} {
		door, s := home(t)
		s.must(damage(s))
		s.mustNot("refresh", s.refresh())
		s.mustApply(s.config)

		s.reaches("door-proxy", "shop-web", "web", true)
		s.reaches("shop-web", "door-proxy", "proxy", true)
		if door.mustBeSettled(door.config); t.Failed() {
			t.Fatalf("after the loss of %s", what)
		}
	}
}

// rewriteAsEarlierRelease does to the bridge of an instance what such a release does to the peers of a stack.
func (w *world) rewriteAsEarlierRelease(instance string) {
	bridge := w.bridgeOf(instance)
	tag := strings.Replace(bridge.Config[app.TagPrefix+"members"], `,"hubs":true`, "", 1)
	config := map[string]string{app.TagPrefix + "members": tag, "security.acls": bridge.Name, "raw.dnsmasq": ""}
	w.must(w.incus.Client(w.t).PatchNetwork(w.t.Context(), bridge.Name, config))
}

func TestStackJoinsAfterAnEarlierReleaseHasRewrittenItsPeers(t *testing.T) {
	t.Parallel()
	_, s := home(t)
	s.rewriteAsEarlierRelease("door-proxy")
	s.rewriteAsEarlierRelease("shop-web")

	blog := s.beside("blog", behindDoor)
	blog.mustApply(blog.config)
	s.reaches("door-proxy", "blog-web", "blog-web", true)
	s.reaches("blog-web", "shop-web", "shop-web", true)
	s.reaches("shop-web", "door-proxy", "proxy", true)
}

func TestNewStackJoinsStacksOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	var earlier map[string]*testResource
	besideThem := func(t *testing.T) *shop {
		var w *world
		w, earlier = replay(t, "testdata/releases/22a7f2de/backups.json")
		s := &shop{testResource: w.stack(), folder: t.TempDir()}
		s.config = with(with(earlier["door"].arguments(), "name", "blog"), "files", []any{filepath.Join(s.folder, "compose.yaml")})
		s.write("compose.yaml", "services: {web: {image: 'example/service:1', networks: [edge]}}\nnetworks: {edge: {external: true}}")
		return s
	}

	afterEachWrite(t, 3, besideThem, func(s *shop, write int) (over bool) {
		state, private := s.state, s.private
		s.incus.Kill(write, changesNetwork, true)
		s.apply(s.config)
		over = !s.incus.Killed()
		s.incus.Revive()
		s.reaches("door-proxy", "photos-web", "photos", true)
		s.reaches("photos-web", "door-proxy", "proxy", true)

		if !over {
			s.state, s.private = state, private
			s.mustApply(s.config)
		}
		s.reaches("door-proxy", "blog-web", "blog-web", true)
		s.reaches("blog-web", "photos-web", "photos", true)
		s.reaches("blog-web", "photos-db", "db", false)
		for _, name := range []string{"door", "photos"} {
			earlier[name].mustBeSettled(earlier[name].arguments())
		}
		return over
	})
}

func TestLastStackLeavesNoHubAfterAKill(t *testing.T) {
	t.Parallel()
	alone := func(t *testing.T) *shop {
		door, s := home(t)
		s.mustNot("destroy", door.destroy())
		return s
	}
	afterEachWrite(t, 1, alone, func(s *shop, write int) (over bool) {
		state, private := s.state, s.private
		s.incus.Kill(write, changesNetwork, true)
		s.destroy()
		if !s.incus.Killed() {
			return true
		}
		s.incus.Revive()
		s.state, s.private = state, private

		if s.mustNot("refresh", s.refresh()); !s.state.IsNull() {
			s.mustNot("destroy", s.destroy())
		}
		if s.hasBridges(0); s.roster() != "" {
			s.t.Error("the roster is left")
		}
		return false
	})
}

func TestHubStaysWhileTheBridgeOfAKilledApplyUsesIt(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	door := s.beside("door", doorFile)
	door.mustApply(door.config)
	s.compose(behindDoor)
	s.mustApply(s.config)
	hub := s.hubOf("door-proxy")
	s.mustNot("destroy", s.destroy())
	s.must(s.incus.Client(t).DeleteProfile(t.Context(), s.roster())) // as if the apply that made the hub had not written it

	stranger := s.beside("blog", "services: {web: {SERVICE}}")
	stranger.mustApply(stranger.config)
	if _, exists := s.incus.Network(hub); !exists {
		t.Error("the proxy has lost the name server to which it passes all names")
	}

	s.mustNot("refresh", door.refresh())
	door.mustApply(door.config)
	s.hasBridges(2)
}
