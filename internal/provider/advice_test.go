package provider_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestAHeldDatabaseGetsTheAdviceThatWorks(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	publish := func(major string) {
		env := map[string]string{"PGDATA": "/data", "PG_MAJOR": major, "PG_VERSION": major + ".1-1.pgdg13+1"}
		s.Incus.AddContainerImage(FollowedServer, "postgres:latest", app.ImageConfig{Command: []string{"postgres"}, Env: env})
	}
	publish("17")
	s.Write("compose.yaml", ShopWithSidecar(`command: pg_dump -h db, volumes: ["/srv/dumps:/dumps"]`))
	config := With(With(s.Config, "variables", Values{"PG": "latest"}), "follow_tags", true)
	s.MustApply(config)

	publish("18")
	s.MustNot("refresh", s.Refresh())
	Warns(t, s.Plan(config).Diagnostics, "Update held back", `overrides = { "db" = { upgrade_to = "18" } }`)

	config = With(config, "overrides", Values{"db": Values{"upgrade_to": "18"}})
	s.AppliesWith(config, "Database is upgraded", "from PostgreSQL 17 to 18")
	s.MustBeSettled(config)
	HasTitles(t, s.Plan(config).Diagnostics)
}

func TestADependencyInAnInactiveProfileIsNamedWithItsProfile(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	const image = `image: "registry.example.net/web:1.0.0", restart: always`
	profiles := func(names string) Values { return With(s.Config, "variables", Values{"COMPOSE_PROFILES": names}) }
	for _, key := range []string{"depends_on: [db]", "links: [db]", "volumes_from: [db]", `network_mode: "service:db"`} {
		s.Write("compose.yaml", "services:\n  web: {"+image+", "+key+"}\n  db: {"+image+", profiles: [full]}\n")
		Says(t, s.Plan(profiles("other")).Diagnostics, "Invalid Compose project", `"db", whose profile full is not active`, `COMPOSE_PROFILES = "other,full"`)
		s.MustNot("plan", s.Plan(profiles("other,full")).Diagnostics)
	}

	s.Write("compose.yaml", "services:\n  web: {"+image+", depends_on: [db]}\n")
	Says(t, s.Plan(s.Config).Diagnostics, "Invalid Compose project", "undefined service")
}

func TestAComposeProfileInProfilesGetsTheNameOfTheVariable(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", WithKeys(ShopFile, "cron", "profiles: [gpu]"))
	for _, profiles := range [][]any{{"gpu"}, {"default", "gpu"}} {
		diags := s.Plan(With(s.Config, "profiles", profiles)).Diagnostics
		Warns(t, diags, "Compose profile is not active", `COMPOSE_PROFILES = "gpu"`)
		Omits(t, diags, "Incus request failed")
	}
}

func TestARefusedReturnNamesTheComposeFileAndOffersNoDestroy(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.MustApply(s.Config)
	s.MustApply(s.Tag("1.1.0"))

	refused := s.Plan(With(s.Tag("1.1.0"), "restore_point", "shop-g0")).Diagnostics
	Says(t, refused, "Change refused", "In the Compose file, give the service", "homelabops history shop shop-g0")
	Omits(t, refused, "destroy")
	Omits(t, s.Plan(With(s.Config, "restore_point", "shop-g0")).Diagnostics, "Other Apps are affected")
}

func TestAnEditWithoutEffectIsNamedAlthoughNothingChanges(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	for key, file := range map[string]string{
		"enable_ipv6":      ShopFile + "networks: {default: {enable_ipv6: true}}\n",
		"oom_kill_disable": WithKeys(ShopFile, "cron", "oom_kill_disable: true"),
	} {
		s.Write("compose.yaml", file)
		s.MustBeSettled(s.Config)
		Warns(t, s.Plan(s.Config).Diagnostics, "Compose keys without effect", key)
	}

	s.Write("compose.yaml", ShopFile)
	HasTitles(t, s.Plan(s.Config).Diagnostics)
	s.Write("compose.override.yaml", "services: {}")
	Warns(t, s.Plan(s.Config).Diagnostics, "File is not read")
}

func TestAnImportTurnsNoComputedValueIntoAnArgument(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for name, c := range map[string]struct {
		resource func() *TestResource
		config   Values
	}{"web": {w.App, Keeper(Allowed, Values{"image": "web/1.1.0"})}, "nas": {w.Machine, Disposable(Nas(Allowed, Values{"image": "web/1.1.0"}))}} {
		c.resource().MustApply(c.config)
		r := c.resource()
		w.MustNot("import", r.ImportBy(name, nil))
		for _, a := range w.Schema.ResourceSchemas[r.Kind].Block.Attributes {
			if _, written := c.config[a.Name]; a.Optional && !written && !Fields(r.State)[a.Name].IsNull() {
				t.Errorf("-generate-config-out would write %s = %s for %s", a.Name, At(r.State, a.Name), name)
			}
		}
		if !r.Plan(c.config).Empty(r) {
			t.Errorf("the plan that imports %s has a change", name)
		}

		older := With(c.config, "image", "web/1.0.0")
		r.Plan(older).Expect(t, "rollout_plan.change", "downgrade")
		r.MustBeSettled(c.config)
		r.Expect("version", "1.1.0")
		Says(t, r.Plan(With(older, "version", "1.1.0")).Diagnostics, "Change refused", "version is still", "Remove version")
	}
}
