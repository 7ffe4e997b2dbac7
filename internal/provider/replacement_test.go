package provider_test

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// advised returns the first group of a pattern in some messages.
func advised(t *testing.T, diagnostics []*tfprotov6.Diagnostic, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(texts(diagnostics))
	if found == nil {
		t.Fatalf("there is no advice like %s in:\n%s", pattern, texts(diagnostics))
	}
	return found[1]
}

// closeRegistry makes the registry refuse the provider and the server.
func (w *world) closeRegistry() {
	w.incus.Registry().Fail(http.StatusTooManyRequests)
	isPull := func(r incustest.Request) bool { return r.Method == http.MethodPost && r.Path == "/1.0/images" }
	w.incus.FailNth(0, isPull, http.StatusInternalServerError, "toomanyrequests: You have reached your pull rate limit")
	w.configure(w.settings)
}

func (w *world) keepsImages(want int) {
	w.t.Helper()
	aliases, err := w.incus.Client(w.t).GetImageAliases(w.t.Context())
	w.must(err)
	kept := slices.DeleteFunc(aliases, func(a incus.ImageAlias) bool { return !strings.HasPrefix(a.Name, "homelabops-") })
	if len(kept) != want {
		w.t.Errorf("%d images are kept, want %d: %v", len(kept), want, kept)
	}
}

func TestReplacementRefusesWhatOnlyAnUpdateCan(t *testing.T) {
	t.Parallel()
	u := runningUpgrading(t)
	u.mustApply(u.tag("1.1.0"))
	returned := with(u.config, "restore_point", "shop-g0")
	r := u.app()
	r.mustApply(keeper(allowed))

	for _, c := range []struct {
		resource *testResource
		config   values
		what     string
	}{
		{u.testResource, returned, "return to restore point shop-g0"},
		{u.testResource, u.to("18"), "upgrade the database of service db"},
		{u.testResource, with(u.to("18"), "variables", values{"PG": "18", "TAG": "1.1.0"}), "roll back the new image of service"},
		{r, keeper(allowed, values{"image": "web/1.1.0"}), "roll back its new image"},
		{r, keeper(allowed, values{"restore_point": "web-g0-1.0.0"}), "return to restore point web-g0-1.0.0"},
	} {
		says(t, c.resource.replace(c.config), "Change refused", "Only an update can "+c.what, "without -replace")
		says(t, c.resource.planSuccessor(c.config, nil).diagnostics, "Change refused", c.what, "terraform untaint")
		if c.resource != r && !strings.Contains(c.what, "new image") {
			says(t, c.resource.planSuccessor(with(c.config, "contents", later{}), nil).diagnostics, "Change refused", c.what)
		}
		c.resource.mustApply(c.config)
	}

	u.write("compose.yaml", strings.NewReplacer("[db:", "[other:", "{db: ,", "{other: ,").Replace(shopFile))
	u.incus.Append("shop-db", "/data/rows", "1")
	says(t, u.planSuccessor(u.to("18"), nil).diagnostics, "Change refused", "/data would be empty")
}

func TestKeptDataStartsWithoutItsRegistry(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", strings.Replace(shopFile, "entrypoint:", "command:", 1))
	s.mustApply(s.config)
	s.closeRegistry()

	s.mustNot("replace", s.replace(s.config))
	s.holds("1.0.0 1.0.0")
	s.keepsImages(0)

	warns(t, s.destroy(), "Images kept", "incus image delete")
	s.keepsImages(2)
	s.mustApply(s.config)
	s.holds("1.0.0 1.0.0 1.0.0")
	s.keepsImages(0)
}

func TestReplacementGetsItsImagesBeforeTheDestroy(t *testing.T) {
	t.Parallel()
	r := newStackWorld(t).app()
	config := func(tag string) values {
		return keeper(values{"image": "registry.example.net/web:" + tag, "volumes": nil, "args": []any{"web", "-v"}})
	}
	r.mustApply(config("1.0.0"))
	r.mustNot("replace", r.replace(config("1.1.0"), r.closeRegistry))
	r.mustNot("replace again", r.replace(config("1.1.0")))

	says(t, r.replace(with(config("1.0.0"), "args", nil)), "Image not available", "rate limit", "It was not destroyed")
	r.has("web-g0")
	r.mustNot("destroy", r.destroy())
	r.keepsImages(0)
}

func TestNewAddressIsRefusedInEitherOrder(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	r := s.app()
	r.mustApply(keeper())

	for resource, config := range map[*testResource]values{s.testResource: s.config, r: keeper()} {
		for name, want := range map[any]string{config["name"]: "ERROR: Resource has a new address", "site": "WARNING: The new resource starts without data"} {
			next := with(config, "name", name)
			s.configure(values{})
			mentions(t, append(resource.planRemoval().diagnostics, resource.planSuccessor(next, nil).diagnostics...), want, "moved {")
			s.configure(values{})
			mentions(t, append(resource.planSuccessor(next, nil).diagnostics, resource.planRemoval().diagnostics...), want, "moved {")
		}
	}
}

func renamedTo(config values, name, from string) values {
	return with(with(config, "name", name), "renamed_from", from)
}

func (w *world) hasData(name, want string) {
	w.t.Helper()
	if got, _ := w.incus.VolumeContent("default", name); strings.TrimSpace(got) != want {
		w.t.Errorf("volume %s has %q, want %q", name, got, want)
	}
}

func updatedShop(t *testing.T) *shop {
	t.Helper()
	s := runningShop(t)
	s.mustApply(s.tag("1.1.0"))
	return s
}

func TestRenamedStackHasItsDataAndItsRestorePoints(t *testing.T) {
	t.Parallel()
	s := updatedShop(t)
	from := advised(t, s.replace(with(s.tag("1.1.0"), "name", "store")), `along, set renamed_from = "(\w+)"`)
	store := renamedTo(s.tag("1.1.0"), "store", from)
	says(t, s.planSuccessor(store, nil).diagnostics, "Change refused", "still runs", "moved {")
	says(t, s.replace(renamedTo(s.config, "store", from)), "Change refused", "Only an update can roll back")

	tainted := s.planSuccessor(with(with(s.config, "name", "store"), "contents", later{}), nil)
	says(t, s.destroyFor(tainted), "Change refused", "it would start with empty volumes")

	warns(t, s.replace(store), "Data is renamed")
	s.has("store-cron", "store-db", "store-web")
	s.hasData("store-db", "1.0.0 1.1.0")
	s.mustBeSettled(store)
	s.mustApply(with(renamedTo(s.config, "store", from), "restore_point", "store-g0"))
	s.hasData("store-db", "1.0.0")

	warns(t, s.replace(renamedTo(s.config, "empty", "")), "starts without data")
	s.has("empty-cron", "empty-db", "empty-web")
	says(t, s.replace(renamedTo(s.config, "store", "empty")), "Change refused", "the earlier data of this name")
	s.hasData("store-db", "1.0.0")
}

func TestRenamedAppHasItsData(t *testing.T) {
	t.Parallel()
	r := newStackWorld(t).app()
	config := keeper(values{"ports": []any{"8000:80"}})
	r.mustApply(config)
	r.must(r.incus.SetVolumeContent("default", "web-0-data", "rows"))

	for _, name := range []string{"web-site", "web"} {
		from := advised(t, r.replace(with(config, "name", name)), `along, set renamed_from = "([\w-]+)"`)
		r.mustNot("rename", r.replace(renamedTo(config, name, from)))
		r.has(name)
		r.hasData(name+"-0-data", "rows")
	}
}

func TestRenamingContinuesAfterAKill(t *testing.T) {
	t.Parallel()
	destroyed := func(t *testing.T) *shop {
		s := updatedShop(t)
		s.mustNot("destroy", s.destroy())
		s.identity = nil
		return s
	}
	afterEachWrite(t, 5, destroyed, func(s *shop, write int) bool {
		store := renamedTo(s.tag("1.1.0"), "store", "shop")
		s.killedAt(write, store)
		s.identity = nil
		if _, isLeft := s.incus.VolumeContent("default", "shop-media"); isLeft {
			says(s.t, s.plan(s.tag("1.1.0")).diagnostics, "Change refused", `name = "store" and renamed_from = "shop"`)
		}
		isOver := len(s.incus.Names()) > 0

		s.mustApply(store)
		s.hasData("store-db", "1.0.0 1.1.0")
		s.hasData("store-media", "1.0.0 1.1.0")
		s.expect("restore_points", "[store-g0]")
		return isOver
	})
}
