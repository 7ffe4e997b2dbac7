package provider_test

import (
	"strings"
	"testing"
)

const (
	incomplete   = "Plan is incomplete"
	mayBeRefused = "Apply may be refused"
)

// foresees returns the plan of a configuration with unknown values. It fails unless each final plan keeps the values that this one knows.
func (r *testResource) foresees(config values, finals ...values) change {
	r.t.Helper()
	first := r.plan(config)
	r.mustNot("plan", first.diagnostics)
	for _, one := range finals {
		final := r.plan(one)
		r.mustNot("final plan", final.diagnostics)
		checkPlanned(r.t, first.planned, final.planned)
	}
	return first
}

func (s *shop) vars(variables values) values { return with(s.config, "variables", variables) }

func TestAnUnknownVariableLeavesTheRestOfAStacksPlan(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	unknown := s.vars(values{"PASSWORD": later{}})
	first := s.vars(values{"PASSWORD": "a"})
	second := s.vars(values{"PASSWORD": "b"})
	c := s.foresees(unknown, first)
	c.expect(t, "id", "default/shop")
	c.expect(t, "services.web.id", "default/shop-web")
	mentions(t, c.diagnostics, "No health check", "cron")
	omits(t, c.diagnostics, incomplete)
	s.mustApply(first)

	c = s.foresees(unknown, first, second)
	warnsOf(t, c.diagnostics, incomplete, `variables["PASSWORD"]`)
	mentions(t, c.diagnostics, "will be down for")
	for _, path := range []string{"id", "network", "endpoints", "services.db.address", "services.web.image", "services.web.instance"} {
		c.expect(t, path, at(s.state, path))
	}
	c.expect(t, "services.web.address", "?")
	c.expect(t, "digest", "?")
	s.mustApply(second)

	warnsOf(t, s.plan(with(unknown, "restore_point", "shop-g0")).diagnostics, "Data will be restored", "shop-g0")
	says(t, s.plan(with(unknown, "restore_point", "shop-g7")).diagnostics, "Change refused", "shop-g7")
	says(t, s.plan(s.vars(values{"PASSWORD": later{}, "PG": "18"})).diagnostics, "Change refused", "18")
	s.write("compose.yaml", withKeys(shopFile, "db", "network_mode: other"))
	says(t, s.plan(unknown).diagnostics, "Invalid Compose project", "network_mode")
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
			s := newShop(t)
			s.write("compose.yaml", withKeys(shopFile, "db", one.keys))
			s.write(".env", one.env)
			unknown := s.vars(values{"X": later{}})
			first := s.vars(values{"X": one.first})
			second := s.vars(values{"X": one.second})
			s.foresees(unknown, first, second)
			s.mustApply(first)

			c := s.foresees(unknown, first, second)
			c.expect(t, one.known, at(s.state, one.known))
			c.expect(t, one.unknown, "?")
		})
	}
}

func TestAnUnknownTagIsCheckedAsAnUpdateOfItsServices(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	c := s.foresees(s.vars(values{"TAG": later{}}), s.tag("1.0.0"), s.tag("1.1.0"))
	mentions(t, c.diagnostics, `A part of stack "shop" will be down for`, incomplete)
	c.expect(t, "services.web.image", "?")
	c.expect(t, "services.db.address", at(s.state, "services.db.address"))

	warnsOf(t, s.plan(s.vars(values{"TAG": later{}, "PG": "18"})).diagnostics, mayBeRefused, "18")
}

func TestUnknownProfilesMayChangeTheServicesOfAStack(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("compose.yaml", withKeys(shopFile, "cron", "profiles: [jobs]"))
	s.mustApply(s.config)
	s.foresees(s.vars(values{"COMPOSE_PROFILES": later{}}), s.vars(values{"COMPOSE_PROFILES": "jobs"})).expect(t, "services", "?")
}

func TestOtherUnknownArgumentsOfAStackLeaveItsChecks(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.config = with(with(s.config, "secrets_wo", values{"PASSWORD": "a"}), "secrets_wo_version", 1)
	s.mustApply(s.config)
	config := func(value any) values { return values{"db": values{"config": values{"user.note": value}}} }
	for name, both := range map[string][2]any{
		"secrets_wo_version": {later{}, 2},
		"overrides":          {config(later{}), config("a")},
		"rollout":            {values{"keep_snapshots": later{}}, values{"keep_snapshots": 3}},
		"restore_point":      {later{}, nil},
		"running":            {later{}, true},
		"files":              {later{}, s.config["files"]},
	} {
		c := s.foresees(with(s.tag("1.1.0"), name, both[0]), with(s.tag("1.1.0"), name, both[1]))
		c.expect(t, "id", "default/shop")
		warnsOf(t, c.diagnostics, incomplete, name)
		mentions(t, c.diagnostics, "will be down for")
	}
	mentions(t, s.plan(with(s.config, "secrets_wo_version", later{})).diagnostics, "will be down for")
	omits(t, s.plan(with(s.config, "rollout", later{})).diagnostics, "will be down for")
}

// An unknown value also delays the reading of a file that another resource writes.
func TestAFileThatTheSameApplyMayWriteIsNoError(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	s.write("compose.yaml", strings.Replace(shopFile, "[db:/data]", "[db:/data, ./db.conf:/db.conf:ro]", 1))
	c := s.plan(with(s.vars(values{"PASSWORD": later{}}), "restore_point", "shop-g0"))
	warnsOf(t, c.diagnostics, mayBeRefused, "db.conf does not exist")
	warnsOf(t, c.diagnostics, incomplete, "may stop", "restore_point")
	c.expect(t, "id", "default/shop")
}

func TestAnUnknownValueLeavesTheChecksOfAnAppOrAnInstance(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	consent := values{"rollout": values{"allow_downtime": true}, "environment": values{"DB": "a"}}
	for r, config := range map[*testResource]values{w.app(): keeper(consent), w.machine(): nas(consent, values{"volumes": keeper()["volumes"]})} {
		unknown := with(config, "environment", values{"DB": later{}})
		mentions(t, r.plan(with(unknown, "profiles", []any{"default", "lost"})).diagnostics, "Missing on the server", "lost")
		r.mustApply(config)

		c := r.foresees(unknown, config, with(config, "environment", values{"DB": "b"}))
		warnsOf(t, c.diagnostics, incomplete, `environment["DB"]`)
		mentions(t, c.diagnostics, "will be down for")
		says(t, r.plan(with(unknown, "restore_point", "none-g7")).diagnostics, "Change refused", "none-g7")
		mentions(t, r.plan(with(config, "image", later{})).diagnostics, "will be down for", incomplete)

		r.mustApply(with(config, "image", "web/1.1.0"))
		warnsOf(t, r.plan(with(unknown, "restore_point", config["name"].(string)+"-g0-1.0.0")).diagnostics, "Data will be restored")
	}
}

func TestARefusalThatDependsOnAnUnknownValueIsAWarning(t *testing.T) {
	t.Parallel()
	r := newWorld(t).app()
	config := keeper(values{"environment": values{"DB": "a"}})
	r.mustApply(config)
	unknown := with(config, "environment", values{"DB": later{}})
	warnsOf(t, r.foresees(unknown, config).diagnostics, mayBeRefused, "allow_downtime")
	says(t, r.plan(with(unknown, "image", "web/1.1.0")).diagnostics, "Change refused", "allow_downtime")
}
