package updates_test

import (
	"net/http"
	"slices"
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
	s := RunningShop(t)
	s.Incus.ResetRequests()
	s.MustApply(s.Tag("1.1.0"))
	s.MustBeSettled(s.Tag("1.1.0"))
	if n := s.Incus.Count(isListOf("/snapshots")); n > 0 {
		t.Errorf("%d requests have listed snapshots with their details", n)
	}

	requests := s.Incus.Requests()
	requests = requests[slices.IndexFunc(requests, StopsAnInstance):]
	isStart := func(r incustest.Request) bool { return strings.Contains(string(r.Body), `"action":"start"`) }
	down := requests[:slices.IndexFunc(requests, isStart)]
	if n := len(slices.DeleteFunc(down, func(r incustest.Request) bool { return !isListOf("/instances")(r) })); n > 2 {
		t.Errorf("%d requests have listed the instances between the first stop and the first start", n)
	}
}
