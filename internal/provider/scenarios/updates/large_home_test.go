package updates_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// Incus reads all instances for each of these requests, so they take longer with each stack on the server.
func TestUpdateAvoidsTheRequestsThatGrowWithTheHome(t *testing.T) {
	t.Parallel()
	isListOf := func(kind string) func(incustest.Request) bool {
		return func(r incustest.Request) bool {
			return r.Method == http.MethodGet && strings.HasSuffix(r.Path, kind) && r.Query.Get("recursion") != ""
		}
	}
	s := NewShop(t) // with one service, because several share some of their requests, depending on their timing
	s.Compose(`{volumes: {data: }, services: {web: {image: "registry.example.net/web:${TAG}", restart: always, volumes: [data:/data]}}}`)
	s.MustApply(s.Tag("1.0.0"))
	s.Incus.ResetRequests()
	s.MustApply(s.Tag("1.1.0"))
	if n := s.Incus.Count(isListOf("/instances")); n > 8 {
		t.Errorf("the update has listed the instances %d times", n)
	}

	s.MustBeSettled(s.Tag("1.1.0"))
	if n := s.Incus.Count(isListOf("/snapshots")); n > 0 {
		t.Errorf("%d requests have listed snapshots with their details", n)
	}
}
