package provider_test

import (
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const (
	incomplete   = "Plan is incomplete"
	mayBeRefused = "Apply may be refused"
)

func TestAnUnknownVariableLeavesTheRestOfAStacksPlan(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	unknown := s.Vars(Values{"PASSWORD": Later{}})
	first := s.Vars(Values{"PASSWORD": "a"})
	second := s.Vars(Values{"PASSWORD": "b"})
	c := s.Foresees(unknown, first)
	c.Expect(t, "id", "default/shop")
	c.Expect(t, "services.web.id", "default/shop-web")
	Mentions(t, c.Diagnostics, "No health check", "cron")
	Omits(t, c.Diagnostics, incomplete)
	s.MustApply(first)

	c = s.Foresees(unknown, first, second)
	WarnsOf(t, c.Diagnostics, incomplete, `variables["PASSWORD"]`)
	Mentions(t, c.Diagnostics, "will be down for")
	for _, path := range []string{"id", "network", "endpoints", "services.db.address", "services.web.image", "services.web.instance"} {
		c.Expect(t, path, At(s.State, path))
	}
	c.Expect(t, "services.web.address", "?")
	c.Expect(t, "digest", "?")
	s.MustApply(second)

	WarnsOf(t, s.Plan(With(unknown, "restore_point", "shop-g0")).Diagnostics, "Data will be restored", "shop-g0")
	Says(t, s.Plan(With(unknown, "restore_point", "shop-g7")).Diagnostics, "Change refused", "shop-g7")
	Says(t, s.Plan(s.Vars(Values{"PASSWORD": Later{}, "PG": "18"})).Diagnostics, "Change refused", "18")
	s.Write("compose.yaml", WithKeys(ShopFile, "db", "network_mode: other"))
	Says(t, s.Plan(unknown).Diagnostics, "Invalid Compose project", "network_mode")
}

func TestWhatAStackKnowsHoldsForEachValueOfAVariable(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		keys, env      string
		first, second  string
		known, unknown string
	}{
		"label":         {"labels: {domain: '${X}'}", "", "a", "b", "services.db.address", "services.db.labels"},
		"command":       {"command: 'serve ${X:+--debug}'", "", "", "b", "services.web.address", "services.db.address"},
		"bare name":     {"environment: [X]", "", "a", "b", "services.web.address", "services.db.address"},
		"through .env":  {"env_file: [.env]", "URL=http://${X}", "a", "b", "services.web.address", "services.db.address"},
		"port":          {"ports: ['${X}:5432']", "", "5432", "5433", "services.db.image", "endpoints"},
		"port via .env": {"ports: ['${PORT}:5432']", "PORT=${X}", "5432", "5433", "services.db.id", "endpoints"},
		"host":          {"extra_hosts: ['nas:${X}']", "", "192.0.2.1", "192.0.2.2", "id", "services.db.address"},
		"limit":         {"cpu_shares: '${X}'", "", "512", "1024", "services.web.id", "services.db.instance"},
		"extension":     {"x-note: '${X}'", "", "a", "b", "services.db.address", "digest"},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewShop(t)
			s.Write("compose.yaml", WithKeys(ShopFile, "db", one.keys))
			s.Write(".env", one.env)
			unknown := s.Vars(Values{"X": Later{}})
			first := s.Vars(Values{"X": one.first})
			second := s.Vars(Values{"X": one.second})
			s.Foresees(unknown, first, second)
			s.MustApply(first)

			c := s.Foresees(unknown, first, second)
			c.Expect(t, one.known, At(s.State, one.known))
			c.Expect(t, one.unknown, "?")
		})
	}
}

func TestAnUnknownTagIsCheckedAsAnUpdateOfItsServices(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	c := s.Foresees(s.Vars(Values{"TAG": Later{}}), s.Tag("1.0.0"), s.Tag("1.1.0"))
	Mentions(t, c.Diagnostics, `A part of stack "shop" will be down for`, incomplete)
	c.Expect(t, "services.web.image", "?")
	c.Expect(t, "services.db.address", At(s.State, "services.db.address"))

	WarnsOf(t, s.Plan(s.Vars(Values{"TAG": Later{}, "PG": "18"})).Diagnostics, mayBeRefused, "18")
}

func TestUnknownProfilesMayChangeTheServicesOfAStack(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("compose.yaml", WithKeys(ShopFile, "cron", "profiles: [jobs]"))
	s.MustApply(s.Config)
	s.Foresees(s.Vars(Values{"COMPOSE_PROFILES": Later{}}), s.Vars(Values{"COMPOSE_PROFILES": "jobs"})).Expect(t, "services", "?")
}

func TestOtherUnknownArgumentsOfAStackLeaveItsChecks(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Config = With(With(s.Config, "secrets_wo", Values{"PASSWORD": "a"}), "secrets_wo_version", 1)
	s.MustApply(s.Config)
	config := func(value any) Values { return Values{"db": Values{"config": Values{"user.note": value}}} }
	for name, both := range map[string][2]any{
		"secrets_wo_version": {Later{}, 2},
		"overrides":          {config(Later{}), config("a")},
		"rollout":            {Values{"keep_snapshots": Later{}}, Values{"keep_snapshots": 3}},
		"restore_point":      {Later{}, nil},
		"running":            {Later{}, true},
		"files":              {Later{}, s.Config["files"]},
	} {
		c := s.Foresees(With(s.Tag("1.1.0"), name, both[0]), With(s.Tag("1.1.0"), name, both[1]))
		c.Expect(t, "id", "default/shop")
		WarnsOf(t, c.Diagnostics, incomplete, name)
		Mentions(t, c.Diagnostics, "will be down for")
	}
	Mentions(t, s.Plan(With(s.Config, "secrets_wo_version", Later{})).Diagnostics, "will be down for")
	Omits(t, s.Plan(With(s.Config, "rollout", Later{})).Diagnostics, "will be down for")
}

// An unknown value also delays the reading of a file that another resource writes.
func TestAFileThatTheSameApplyMayWriteIsNoError(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Write("compose.yaml", strings.Replace(ShopFile, "[db:/data]", "[db:/data, ./db.conf:/db.conf:ro]", 1))
	c := s.Plan(With(s.Vars(Values{"PASSWORD": Later{}}), "restore_point", "shop-g0"))
	WarnsOf(t, c.Diagnostics, mayBeRefused, "db.conf does not exist")
	WarnsOf(t, c.Diagnostics, incomplete, "may stop", "restore_point")
	c.Expect(t, "id", "default/shop")
}

func TestAnUnknownValueLeavesTheChecksOfAnAppOrAnInstance(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	consent := Values{"rollout": Values{"allow_downtime": true}, "environment": Values{"DB": "a"}}
	for r, config := range map[*TestResource]Values{w.App(): Keeper(consent), w.Machine(): Disposable(Nas(consent, Values{"volumes": Keeper()["volumes"]}))} {
		unknown := With(config, "environment", Values{"DB": Later{}})
		Mentions(t, r.Plan(With(unknown, "profiles", []any{"default", "lost"})).Diagnostics, "Missing on the server", "lost")
		r.MustApply(config)

		c := r.Foresees(unknown, config, With(config, "environment", Values{"DB": "b"}))
		WarnsOf(t, c.Diagnostics, incomplete, `environment["DB"]`)
		Mentions(t, c.Diagnostics, "will be down for")
		Says(t, r.Plan(With(unknown, "restore_point", "none-g7")).Diagnostics, "Change refused", "none-g7")
		Mentions(t, r.Plan(With(config, "image", Later{})).Diagnostics, "will be down for", incomplete)

		r.MustApply(With(config, "image", "web/1.1.0"))
		WarnsOf(t, r.Plan(With(unknown, "restore_point", config["name"].(string)+"-g0-1.0.0")).Diagnostics, "Data will be restored")
	}
}

func TestARefusalThatDependsOnAnUnknownValueIsAWarning(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	config := Keeper(Values{"environment": Values{"DB": "a"}})
	r.MustApply(config)
	unknown := With(config, "environment", Values{"DB": Later{}})
	WarnsOf(t, r.Foresees(unknown, config).Diagnostics, mayBeRefused, "allow_downtime")
	Says(t, r.Plan(With(unknown, "image", "web/1.1.0")).Diagnostics, "Change refused", "allow_downtime")
}
