package registry_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

func TestLaterRunsPullOnlyWhatIsNew(t *testing.T) {
	r, _, digest := newRegistry()
	cache := filepath.Join(t.TempDir(), "manifests")
	run := func() *registry.Client {
		c := registry.New(r, "test", retry.SystemClock{})
		c.Cache = cache
		return c
	}
	pulls := func(reference, user string) (n int) {
		before := len(r.Requests())
		expectUser(t, run(), web(reference), "x86_64", user)
		for _, request := range r.Requests()[before:] {
			if strings.HasPrefix(request, "GET ") && strings.Contains(request, "/manifests/") {
				n++
			}
		}
		return n
	}
	if first, again := pulls("1", "web"), pulls("1", "web")+pulls(digest, "web"); first == 0 || again != 0 {
		t.Errorf("%d pulls at first, and then %d", first, again)
	}
	if err := os.WriteFile(filepath.Join(cache, strings.TrimPrefix(digest, "sha256:")), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if pulls("1", "web") == 0 {
		t.Error("a damaged file was used")
	}
	r.Add(server, "shop/web:1", app.ImageConfig{User: "moved"})
	pulls("1", "moved")
	r.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
		if request.URL.Path != "/v2/" {
			w.WriteHeader(http.StatusForbidden)
		}
		return true
	})
	expectError(t, run(), web(digest), registry.ErrLogin, "403")
}
