package provider_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestPlanAndRollbackNameUpstreamsWithData(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.App().MustApply(stateful("db", "1.0.0"))
	w.App().MustApply(Web())
	wiki, shop := w.App(), w.App()
	quiet := func(what, said string) {
		t.Helper()
		if strings.Contains(said, "data of upstream") {
			t.Errorf("%s names the data of an upstream:\n%s", what, said)
		}
	}
	quiet("the plan of a new App", Texts(wiki.Plan(stateful("wiki", "1.0.0", "db", "web")).Diagnostics))
	wiki.MustApply(stateful("wiki", "1.0.0", "db", "web"))
	shop.MustApply(stateful("shop", "1.0.0", "web"))

	failing := func(name string, upstreams ...string) Values {
		return Web(stateful(name, "2.0.0-bad", upstreams...), Values{"rollout": Values{"healthy_deadline": "15s"}})
	}
	undecided := With(failing("wiki"), "upstreams", Values{"db": Values{"app": "db"}, "web": Values{"app": "web"}})
	Says(t, wiki.Plan(undecided).Diagnostics, "Change refused", "would not restore the data of upstream App db,", "restore = true", "restore = false")
	Says(t, wiki.Apply(failing("wiki", "db", "web")), "Rolled back", BadVersion, "data of upstream App db was not rolled back", "restore it from a backup")

	reconfigured := stateful("wiki", "1.0.0", "db", "web")
	reconfigured["environment"] = Values{"LOG": "debug"}
	quiet("a plan that keeps the image", Texts(wiki.Plan(reconfigured).Diagnostics))

	c := shop.Plan(failing("shop", "web"))
	quiet("the update of an App with a stateless upstream", Texts(c.Diagnostics)+Texts(shop.CarryOut(c)))

	w.Incus.FailNth(1, incustest.To(http.MethodPost, "/1.0/instances"), http.StatusBadRequest, "Invalid devices")
	failed := wiki.Apply(stateful("wiki", "1.1.0", "db", "web"))
	Says(t, failed, "Rolled back", "Invalid devices")
	quiet("the rollback of an instance that never ran", Texts(failed))
}

func TestDatabaseOfARestoredUpstreamMustBeInItsVolumes(t *testing.T) {
	t.Parallel()
	folder := Values{"type": "disk", "source": "/srv/more", "path": "/more"}
	volume := Values{"type": "disk", "source": "more", "path": "/more", "pool": incustest.DefaultPool}
	for name, c := range map[string]struct {
		device        Values
		written, want string
	}{
		"in a folder":            {folder, "/more/PG_VERSION", "/srv/more"},
		"in a mounted volume":    {volume, "/more/PG_VERSION", "more"},
		"in a volume of its own": {folder, "/data/PG_VERSION", ""},
		"other files":            {folder, "/more/film.mkv", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := NewWorld(t)
			w.Must(w.Incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "more", Type: "custom"}))
			db, wiki := w.App(), w.App()
			db.MustApply(With(stateful("db", "1.0.0"), "devices", Values{"more": c.device}))
			wiki.MustApply(owner("1.0.0"))
			w.Appends(w.Incus.Names()[0], c.written, "17")

			if c.want == "" {
				wiki.MustApply(owner("1.1.0"))
				return
			}
			accepting := fmt.Sprintf("unrestored = [%q]", c.want)
			Says(t, wiki.Plan(owner("1.1.0")).Diagnostics, "Change refused", c.want+" has a database", accepting)
			w.Configure(Values{}) // a run that doesn't plan the upstream
			Says(t, wiki.Plan(owner("1.1.0")).Diagnostics, "Change refused", c.want+" has a database", accepting)
			wiki.MustApply(owner("1.1.0", Values{"rollout": Values{"unrestored": []any{c.want}}}))
		})
	}
}
