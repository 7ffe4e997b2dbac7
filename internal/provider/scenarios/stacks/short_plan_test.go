package stacks_test

import (
	"archive/zip"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// shortSays checks the parts of a short plan. It must lack those that begin with "!".
func shortSays(t *testing.T, short string, parts ...string) {
	t.Helper()
	t.Logf("the short plan:\n%s", short)
	for _, part := range parts {
		if text, isAbsent := strings.CutPrefix(part, "!"); strings.Contains(short, text) == isAbsent {
			t.Errorf("want %q", part)
		}
	}
}

func TestShortPlanNamesTheVolumesThatADestroyDeletes(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	r.MustApply(Keeper(Allowed, Values{"volumes": Values{"tmp": Values{"path": "/scratch", "retain": false}}}))
	none := Keeper(Allowed, Values{"volumes": nil})
	shortSays(t, r.ShortUpdate(none), "web-0-tmp is no longer mounted. It had retain = false")
	r.MustApply(none)

	shortSays(t, r.Short(tftypes.NewValue(r.Ty(), nil), nil, "delete"), `DESTROY app "web"`, "deletes the DATA of volume web-0-tmp")
	r.Incus.RemoveVolume(incustest.DefaultPool, "web-0-tmp")
	r.NextCommand()
	r.MustNot("refresh", r.Refresh())
	shortSays(t, r.Short(r.State, nil, "delete", "create"), "REPLACE", "down until", "deletes no volume")
}

func TestDestroyRefusesAVolumeThatItsPlanHasNotNamed(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	r.MustApply(Keeper(Allowed))
	saved := r.PlanDestroy()
	r.TagVolume("web-0-data", app.KeyRetain, "false")

	Says(t, r.CarryOut(saved), "Plan is stale", "web-0-data", "Nothing was changed")
	r.Has("web")
	r.Expect("on_destroy", "deletes its instances, with all files outside volumes; deletes the DATA of volume web-0-data")
	r.MustNot("destroy", r.Destroy())
}

func TestMoreProtectionIsNoWarning(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	r.MustApply(Keeper(Allowed))
	scratch := Values{"volumes": Values{"data": Values{"path": "/data"}, "tmp": Values{"path": "/scratch", "retain": false}}}
	Omits(t, r.Plan(Keeper(Allowed, scratch, Values{"backup": Values{"to": "default/offsite", "exclude": []any{"tmp"}}})).Diagnostics, app.UnprotectedTitle)
	Warns(t, r.Plan(Keeper(Allowed, Values{"config": Values{"security.privileged": "yes"}})).Diagnostics, app.ExposedTitle)
}

func TestShortPlanNamesAVolumeThatWasDeletedByHand(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose("services: {web: {SERVICE, volumes: [data:/data]}}\nvolumes: {data: }")
	s.MustApply(s.Config)
	s.Incus.Remove("shop-web")
	s.Incus.RemoveVolume(incustest.DefaultPool, "shop-data")
	s.NextCommand()
	shortSays(t, s.ShortUpdate(s.Config), "no longer has volume shop-data", "STARTS EMPTY", "!with a restore point")

	r := NewWorld(t).App()
	r.MustApply(Keeper(Allowed))
	r.Incus.Remove("web")
	r.Incus.RemoveVolume(incustest.DefaultPool, "web-0-data")
	r.NextCommand()
	Warns(t, r.Refresh(), app.GoneTitle, "web-0-data")
}

func TestShortPlanCutsNoRiskAmongTwentyChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := BackedUpShop(t, backuptest.NewRepository())
		variables := Values{}
		for n := range 20 {
			variables[fmt.Sprint("A", n)] = "a"
		}
		s.Write("compose.yaml", strings.Replace(ShopFile, `"8000:80"`, `"8001:80"`, 1))
		risky := With(With(With(s.Config, "backup", nil), "variables", variables), "rollout", Values{"keep_snapshots": 0})
		risky["overrides"] = Values{"web": Values{"config": Values{"security.privileged": "true"}}}
		shortSays(t, s.ShortUpdate(risky), "more", "backup.to changes from", "No further backups", "rollout.keep_snapshots changes from unset to 0",
			`overrides.web.config.security.privileged changes from unset to "true"`, "publishes tcp://0.0.0.0:8001", "closes tcp://0.0.0.0:8000")

		unchecked := s.Config
		s.MustApply(With(unchecked, "overrides", Values{"web": Values{"health": Values{"exec": Values{"command": []any{"true"}}}}}))
		shortSays(t, s.ShortUpdate(unchecked), "overrides.web.health changes from set to unset")

		o.Keep(Values{"daily": 7, "monthly": 12})
		shortSays(t, o.ShortUpdate(With(o.Config, "keep", Values{"daily": 7})), "from { daily = 7, monthly = 12 } to { daily = 7 }", "DELETES")
		shortSays(t, o.ShortUpdate(With(o.Config, "keep", Values{"daily": 9, "monthly": 12})), "!DELETES")
	})
}

func TestShortPlanOfEditsToTheFiles(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	const file = "services: {db: {SERVICE, volumes: [./certs:/certs:ro]%s}%s}"
	s.Write("certs/tls.crt", "crt")
	s.Write("certs/tls.key", "key")
	s.Compose(fmt.Sprintf(file, "", `, web: {SERVICE, ports: ["8000:80"]}`))
	s.MustApply(s.Config)

	s.Compose(fmt.Sprintf(file, ", privileged: true", `, web: {SERVICE, ports: ["8000:80"]}`))
	shortSays(t, s.ShortUpdate(s.Config), "Ignored in the Compose file", "privileged")

	s.Compose(fmt.Sprintf(file, "", ""))
	shortSays(t, s.ShortUpdate(s.Config), "remove web", "closes tcp://0.0.0.0:8000", "!no downtime")

	t.Log("a saved plan is none of the folder's files")
	s.Compose(fmt.Sprintf(file, "", `, web: {SERVICE, ports: ["8000:80"]}`))
	var plan bytes.Buffer
	archive := zip.NewWriter(&plan)
	_, err := archive.Create("tfplan")
	s.Must(err)
	s.Must(archive.Close())
	s.Write("certs/plan.out", plan.String())
	s.MustBeSettled(s.Config)

	s.Must(os.Remove(filepath.Join(s.Folder, "certs/tls.key")))
	shortSays(t, s.ShortUpdate(s.Config), app.DeletedFileTitle, "/tls.key")

	s.Must(os.Remove(filepath.Join(s.Folder, "compose.yaml")))
	Mentions(t, s.Plan(s.Config).Diagnostics, "terraform destroy -refresh=false")
}

func TestShortPlanHasTheVersionThatTheInstancesGet(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	push := func(version string) {
		n.Incus.AddContainerImage(FollowedServer, "web:1.37", app.ImageConfig{Labels: map[string]string{"org.opencontainers.image.version": version}})
		n.Configure(Values{})
	}
	push("2.0.0")
	config := With(With(n.Set("TAG", "1.37"), "follow_tags", true), "overrides", Values{"web": Values{"version": "1.37"}})
	n.MustApply(config)
	push("2.1.0")
	shortSays(t, n.ShortUpdate(config), "replace web 1.37", "!2.1.0")
	n.MustApply(config)
	n.Expect("services.web.version", "1.37")
}

func TestRejectedBuildStaysRejectedOnANewServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		start := func(versions ...string) (*Shop, *Offsite, func(string)) {
			s := NewNotes(t).Shop
			push := func(version string) {
				s.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Labels: map[string]string{"org.opencontainers.image.version": version}})
				s.Configure(Values{})
			}
			for _, version := range versions {
				push(version)
			}
			s.Config = With(s.Tag("latest"), "follow_tags", true)
			return s, s.RunningOffsite(repository), push
		}

		s, o, push := start("1.0.0")
		config := BackedUp(s.Config)
		s.MustApply(config)
		push("1.1.0")
		for _, next := range []Values{config, With(config, "restore_point", "shop-g0")} {
			s.MustNot("refresh", s.Refresh())
			s.MustApply(next)
		}
		s.Must(o.Night())

		s, _, _ = start("1.0.0", "1.1.0")
		config = BackedUp(s.Config, "restore", "latest")
		s.MustApply(config)
		shortSays(t, s.ShortUpdate(config), "held:", "this build was rolled back", "!replace")
		shortSays(t, s.ShortUpdate(With(config, "follow_tags_retry", "again")), "replace web", "!held:")
	})
}
