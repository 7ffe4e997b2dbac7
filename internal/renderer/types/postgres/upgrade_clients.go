package postgres

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// noClients is the pg_hba.conf rule that keeps clients out until the upgraded instance is promoted.
const noClients = "host all all all reject # until the major upgrade is complete"

// WithoutClients implements renderer.Upgrader. It also removes the user's health check, which may need a connection.
func (Renderer) WithoutClients(a renderer.App) renderer.App {
	a.Params = maps.Clone(a.Params)
	a.Params["pg_hba"] = []any{noClients}
	a.Replicas, a.Health = 1, nil
	return a
}

// rejectsClients reports whether the server's pg_hba.conf still has the rule noClients.
func (l reload) rejectsClients(ctx context.Context) (bool, error) {
	rules, err := l.inside.read(ctx, dataDir(l.app)+"/pg_hba.conf")
	return strings.Contains(rules, noClients), err
}

// acceptClients swaps noClients for the user's rules in pg_hba.conf. Leaving that to Patroni would add up to loop_wait of downtime.
func (l reload) acceptClients(ctx context.Context) error {
	if rejects, err := l.rejectsClients(ctx); err != nil || !rejects {
		return err
	}
	const script = `cd "$1" && printf '%s\n' "$2" >pg_hba.conf && kill -HUP "$(head -n 1 postmaster.pid)"`
	_, err := l.inside.sh(ctx, "let clients connect", script, dataDir(l.app), strings.Join(accessRules(l.app), "\n"))
	return err
}

// FinishUpgrade implements renderer.Upgrader. It runs ANALYZE and reports outdated extensions. It doesn't update them,
// because that could break applications.
func (Renderer) FinishUpgrade(ctx context.Context, machine renderer.Machine, a renderer.App, instance string) ([]string, error) {
	s, err := findServer(ctx, a, inside{machine, instance})
	if err != nil {
		return nil, err
	}
	text, err := s.call(ctx, "ANALYZE", "each_database", `analyze;
		select format('extension %s in database %s has version %s. To update it to %s, run ALTER EXTENSION %1$I UPDATE.',
			name, current_database(), installed_version, default_version)
		from pg_available_extensions where installed_version <> default_version order by name;`)
	if err != nil {
		return nil, fmt.Errorf("could not rebuild the statistics: %w", err)
	}
	if text == "" {
		return nil, nil
	}
	return strings.Split(text, "\n"), nil
}
