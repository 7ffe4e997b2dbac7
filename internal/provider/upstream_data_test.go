package provider_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestPlanAndRollbackNameUpstreamsWithData(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.app().mustApply(stateful("db", "1.0.0"))
	w.app().mustApply(web())
	wiki, shop := w.app(), w.app()
	quiet := func(what, said string) {
		t.Helper()
		if strings.Contains(said, "data of upstream") {
			t.Errorf("%s names the data of an upstream:\n%s", what, said)
		}
	}
	quiet("the plan of a new App", texts(wiki.plan(stateful("wiki", "1.0.0", "db", "web")).diagnostics))
	wiki.mustApply(stateful("wiki", "1.0.0", "db", "web"))
	shop.mustApply(stateful("shop", "1.0.0", "web"))

	failing := func(name string, upstreams ...string) values {
		return web(stateful(name, "2.0.0-bad", upstreams...), values{"rollout": values{"healthy_deadline": "15s"}})
	}
	c := wiki.plan(failing("wiki", "db", "web"))
	warns(t, c.diagnostics, "Upstream data is not rolled back", "data of upstream App db.", "back it up first")
	says(t, wiki.carryOut(c), "Rolled back", badVersion, "data of upstream App db was not rolled back", "restore it from a backup")

	reconfigured := stateful("wiki", "1.0.0", "db", "web")
	reconfigured["environment"] = values{"LOG": "debug"}
	quiet("a plan that keeps the image", texts(wiki.plan(reconfigured).diagnostics))

	c = shop.plan(failing("shop", "web"))
	quiet("the update of an App with a stateless upstream", texts(c.diagnostics)+texts(shop.carryOut(c)))

	w.incus.FailNth(1, incustest.To(http.MethodPost, "/1.0/instances"), http.StatusBadRequest, "Invalid devices")
	failed := wiki.apply(stateful("wiki", "1.1.0", "db", "web"))
	says(t, failed, "Rolled back", "Invalid devices")
	quiet("the rollback of an instance that never ran", texts(failed))
}
