package updates_test

import (
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestReplacementRefusesWhatOnlyAnUpdateCan(t *testing.T) {
	t.Parallel()
	u := RunningUpgrading(t)
	u.MustApply(u.Tag("1.1.0"))
	returned := With(u.Config, "restore_point", "shop-g0")
	r := u.App()
	r.MustApply(Keeper(Allowed))

	for _, c := range []struct {
		resource *TestResource
		config   Values
		what     string
	}{
		{u.TestResource, returned, "return to restore point shop-g0"},
		{u.TestResource, u.To("18"), "upgrade the database of service db"},
		{u.TestResource, With(u.To("18"), "variables", Values{"PG": "18", "TAG": "1.1.0"}), "roll back the new image of service"},
		{r, Keeper(Allowed, Values{"image": "web/1.1.0"}), "roll back its new image"},
		{r, Keeper(Allowed, Values{"restore_point": "web-g0-1.0.0"}), "return to restore point web-g0-1.0.0"},
	} {
		Says(t, c.resource.Replace(c.config), "Change refused", "Only an update can "+c.what, "without -replace")
		Says(t, c.resource.PlanSuccessor(c.config, nil).Diagnostics, "Change refused", c.what, "terraform untaint")
		if c.resource != r { // the plan of the update has shown the other warnings
			HasTitles(t, c.resource.Replace(c.config), "Change refused", "Name in use")
		}
		if c.resource != r && !strings.Contains(c.what, "new image") {
			Says(t, c.resource.PlanSuccessor(With(c.config, "contents", Later{}), nil).Diagnostics, "Change refused", c.what)
		}
		c.resource.MustApply(c.config)
	}

	u.Write("compose.yaml", strings.NewReplacer("[db:", "[other:", "{db: ,", "{other: ,").Replace(ShopFile))
	u.Incus.Append("shop-db", "/data/rows", "1")
	Says(t, u.PlanSuccessor(u.To("18"), nil).Diagnostics, "Change refused", "/data would be empty")
}

func TestKeptDataStartsWithoutItsRegistry(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "entrypoint:", "command:", 1))
	s.MustApply(s.Config)
	s.CloseRegistry()

	s.MustNot("replace", s.Replace(s.Config))
	s.Holds("1.0.0 1.0.0")
	s.KeepsImages(0)

	Warns(t, s.Destroy(), "Images kept", "incus image delete")
	s.KeepsImages(2)
	s.MustApply(s.Config)
	s.Holds("1.0.0 1.0.0 1.0.0")
	s.KeepsImages(0)
}

func TestReplacementGetsItsImagesBeforeTheDestroy(t *testing.T) {
	t.Parallel()
	r := NewStackWorld(t).App()
	config := func(tag string) Values {
		return Keeper(Values{"image": "registry.example.net/web:" + tag, "volumes": nil, "args": []any{"web", "-v"}})
	}
	r.MustApply(config("1.0.0"))
	r.MustNot("replace", r.Replace(config("1.1.0"), r.CloseRegistry))
	r.MustNot("replace again", r.Replace(config("1.1.0")))

	Says(t, r.Replace(With(config("1.0.0"), "args", nil)), "Image not available", "rate limit", "It was not destroyed")
	r.Has("web-g0")
	r.MustNot("destroy", r.Destroy())
	r.KeepsImages(0)
}

func TestNewAddressIsRefusedInEitherOrder(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	r := s.App()
	r.MustApply(Keeper())

	for resource, config := range map[*TestResource]Values{s.TestResource: s.Config, r: Keeper()} {
		for name, want := range map[any]string{config["name"]: "ERROR: Resource has a new address", "site": "WARNING: The new resource starts without data"} {
			next := With(config, "name", name)
			s.Configure(Values{})
			Mentions(t, append(resource.PlanRemoval().Diagnostics, resource.PlanSuccessor(next, nil).Diagnostics...), want, "moved {")
			s.Configure(Values{})
			Mentions(t, append(resource.PlanSuccessor(next, nil).Diagnostics, resource.PlanRemoval().Diagnostics...), want, "moved {")
		}
	}
}

func renamedTo(config Values, name, from string) Values {
	return With(With(config, "name", name), "renamed_from", from)
}

func updatedShop(t *testing.T) *Shop {
	t.Helper()
	s := RunningShop(t)
	s.MustApply(s.Tag("1.1.0"))
	return s
}

func TestRenamedStackHasItsDataAndItsRestorePoints(t *testing.T) {
	t.Parallel()
	s := updatedShop(t)
	from := Advised(t, s.Replace(With(s.Tag("1.1.0"), "name", "store")), `along, set renamed_from = "(\w+)"`)
	store := renamedTo(s.Tag("1.1.0"), "store", from)
	Says(t, s.PlanSuccessor(store, nil).Diagnostics, "Change refused", "still runs", "moved {")
	Says(t, s.Replace(renamedTo(s.Config, "store", from)), "Change refused", "Only an update can roll back")

	tainted := s.PlanSuccessor(With(With(s.Config, "name", "store"), "contents", Later{}), nil)
	Says(t, s.DestroyFor(tainted), "Change refused", "it would start with empty volumes")

	Warns(t, s.Replace(store), "Data is renamed")
	s.Has("store-cron", "store-db", "store-web")
	s.HasData("store-db", "1.0.0 1.1.0")
	s.MustBeSettled(store)
	s.MustApply(With(renamedTo(s.Config, "store", from), "restore_point", "store-g0"))
	s.HasData("store-db", "1.0.0")

	Warns(t, s.Replace(renamedTo(s.Config, "empty", "")), "starts without data")
	s.Has("empty-cron", "empty-db", "empty-web")
	Says(t, s.Replace(renamedTo(s.Config, "store", "empty")), "Change refused", "the earlier data of this name")
	s.HasData("store-db", "1.0.0")
}

func TestDataIsNotRenamedUnderRunningInstances(t *testing.T) {
	t.Parallel()
	r := NewStackWorld(t).App()
	config := Keeper(Values{"ports": []any{"8000:80"}})
	r.MustApply(config)
	r.Must(r.Incus.SetVolumeContent("default", "web-0-data", "rows"))
	r.MustNot("destroy", r.Destroy())

	successor := r.App()
	saved := successor.Plan(renamedTo(Keeper(), "site", "web"))
	r.MustApply(config) // between the plan and its apply
	Says(t, successor.CarryOut(saved), "Change refused", `"web" still has instances`, "create_before_destroy")
	r.Has("web")
	r.HasData("web-0-data", "rows")
}

func TestRenamedAppHasItsData(t *testing.T) {
	t.Parallel()
	r := NewStackWorld(t).App()
	config := Keeper(Values{"ports": []any{"8000:80"}})
	r.MustApply(config)
	r.Must(r.Incus.SetVolumeContent("default", "web-0-data", "rows"))

	for _, name := range []string{"web-site", "web"} {
		from := Advised(t, r.Replace(With(config, "name", name)), `along, set renamed_from = "([\w-]+)"`)
		r.MustNot("rename", r.Replace(renamedTo(config, name, from)))
		r.Has(name)
		r.HasData(name+"-0-data", "rows")
	}
}

func TestRenamingContinuesAfterAKill(t *testing.T) {
	t.Parallel()
	destroyed := func(t *testing.T) *Shop {
		s := updatedShop(t)
		s.MustNot("destroy", s.Destroy())
		s.Identity = nil
		return s
	}
	AfterEachWrite(t, 5, destroyed, func(s *Shop, write int) bool {
		store := renamedTo(s.Tag("1.1.0"), "store", "shop")
		s.KilledAt(write, store)
		s.Identity = nil
		if _, isLeft := s.Incus.VolumeContent("default", "shop-media"); isLeft {
			Says(s.T, s.Plan(s.Tag("1.1.0")).Diagnostics, "Change refused", `name = "store" and renamed_from = "shop"`)
		}
		isOver := len(s.Incus.Names()) > 0

		s.MustApply(store)
		s.HasData("store-db", "1.0.0 1.1.0")
		s.HasData("store-media", "1.0.0 1.1.0")
		s.Expect("restore_points", "[store-g0]")
		return isOver
	})
}
