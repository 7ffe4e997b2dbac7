package stacks_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// withDefaults removes the settle time that the other tests set.
func withDefaults(config Values, more ...any) Values {
	rollout := Values{"min_healthy_time": "2s", "healthy_deadline": "15s"}
	for n := 0; n < len(more); n += 2 {
		rollout[more[n].(string)] = more[n+1]
	}
	return With(config, "rollout", rollout)
}

func TestOrdinaryUpdatePrintsNoWarning(t *testing.T) {
	t.Setenv(app.DescribeVariable, "") // as with Terraform alone
	s := NewShop(t)
	s.Compose(`services:
  web: {SERVICE, restart: always, ports: ["8000:80"], volumes: [files:/files, /srv/photos:/photos], networks: [default, edge]}
networks: {edge: {external: true}}
volumes: {files: }
`)
	other := s.Beside("other", `services: {db: {image: "registry.example.net/postgres:17", restart: always, networks: [edge]}}
networks: {edge: {external: true}}
`)
	s.PushPostgres("17", "17.6")
	other.MustApply(other.Config)
	s.MustApply(withDefaults(s.Config))

	c := s.Plan(withDefaults(s.Tag("1.1.0")))
	if said := Texts(c.Diagnostics) + Texts(s.CarryOut(c)); said != "" {
		t.Errorf("the update says:\n%s", said)
	}
}

func TestUpdateIsFinalOnceClientsAreLetIn(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		config := n.ConfigOf(c.Instance)
		if config[app.KeyVersion] == "1.1.0" && config[launcher.HoldKey] == "" {
			n.Incus.Append(c.Instance, "/data/orders", "x")
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}

	update := withDefaults(n.Set("TAG", "1.1.0"))
	Says(t, n.Apply(update), "New version fails, and stays", "a rollback would remove what they have written", `restore_point = "shop-g0"`)
	if orders, _ := n.Incus.Append("shop-web", "/data/orders", ""); !strings.HasPrefix(orders, "x") {
		t.Errorf("the orders are %q", orders)
	}
	n.Expect("variables.TAG", "1.1.0")

	n.MustApply(With(withDefaults(n.Config), "restore_point", "shop-g0"))
	n.Sees("shop-web", "/data/orders", "")
}

func TestHoldThatAKilledApplyHasLeftIsRemoved(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.Tagged("shop-db", map[string]string{launcher.HoldKey: launcher.Hold{Blocks: true}.Text()})
	n.MustNot("refresh", n.Refresh())
	n.MustApply(n.Config)
	if tag := n.ConfigOf("shop-db")[launcher.HoldKey]; tag != "" {
		t.Errorf("shop-db still has the hold %s", tag)
	}
	n.MustBeSettled(n.Config)
}

func TestWorkerThatIsHeldBackDoesNotFailAGoodUpdate(t *testing.T) {
	for name, isStopped := range map[string]bool{"running": false, "stopped": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := NewShop(t)
			s.Compose(`services:
  web: {SERVICE, restart: always, volumes: [files:/files]}
  worker: {image: "registry.example.net/web:1.0.0", restart: always, depends_on: [web], healthcheck: {test: [CMD, reach-web]}}
volumes: {files: }
`)
			s.MustApply(withDefaults(s.Config))
			if isStopped {
				s.Incus.Crash("shop-worker")
				s.MustNot("refresh", s.Refresh())
			}
			s.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
				if c.Instance == "shop-worker" && launcher.ParseHold(s.ConfigOf("shop-web")[launcher.HoldKey]).Blocks {
					return incus.ExecResult{ExitCode: 1}, nil
				}
				return incus.ExecResult{}, nil
			}
			s.MustApply(withDefaults(s.Tag("1.1.0")))
			s.MustBeSettled(withDefaults(s.Tag("1.1.0")))
		})
	}
}

func TestServiceWithEarlyClientsReachesOnlyUpdatesThatAllowThem(t *testing.T) {
	t.Parallel()
	holds := func(change func(Values) Values) map[string]launcher.Hold {
		n, seen := RunningNotes(t), sync.Map{}
		n.Incus.OnStart = func(i incus.Instance) error {
			seen.Store(i.Config[app.KeyService], launcher.ParseHold(i.Config[launcher.HoldKey]))
			return nil
		}
		n.MustApply(change(withDefaults(n.Set("TAG", "1.1.0"))))
		all := map[string]launcher.Hold{}
		for service, hold := range seen.Range {
			all[service.(string)] = hold.(launcher.Hold)
		}
		return all
	}
	strict := holds(func(config Values) Values { return config })
	relaxed := holds(func(config Values) Values { return Overriding(config, "web", Values{"early_clients": true}) })

	reaches := func(from, to launcher.Hold) bool {
		return to.Blocks && from.TTL() != 0 && from.TTL() <= to.HighestTTL()
	}
	if !reaches(relaxed["web"], relaxed["db"]) || !reaches(relaxed["db"], strict["db"]) || reaches(relaxed["web"], strict["db"]) {
		t.Errorf("the holds are %v with early clients, and %v without", relaxed, strict)
	}
}

func TestTunnelInTheNamespaceOfAServiceNeedsConsent(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Incus.AddContainerImage(WorkRegistry, "cloudflared:1", app.ImageConfig{Command: []string{"tunnel"}})
	s.Compose(`services:
  web: {SERVICE, restart: always, volumes: [files:/files]}
  door: {image: "registry.example.net/cloudflared:1", restart: always, network_mode: "service:web"}
volumes: {files: }
`)
	s.MustApply(withDefaults(s.Config))
	update := withDefaults(s.Tag("1.1.0"))
	Says(t, s.Plan(update).Diagnostics, "Change refused", "the tunnel door could write", `overrides = { "web" = { early_clients = true } }`)
	s.MustApply(Overriding(update, "web", Values{"early_clients": true}))
}

func TestDatabaseOfAnotherStackNeedsConsent(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.PushPostgres("17", "17.6")
	other := s.Beside("data", `services: {db: {image: "registry.example.net/postgres:17", restart: always, networks: [edge]}}
networks: {edge: {external: true}}
`)
	other.MustApply(other.Config)
	s.Compose(`services: {web: {SERVICE, restart: always, environment: {DB_HOST: db}, networks: [edge]}}
networks: {edge: {external: true}}
`)
	s.MustApply(s.Config)
	Says(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "Change refused", "it uses data/db", `unrestored = ["data/db"]`)
	s.MustApply(withDefaults(s.Tag("1.1.0"), "unrestored", []any{"data/db"}))
}

func TestPathInAHomeFolderNeedsADecision(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(`services: {web: {SERVICE, restart: always, volumes: ["~/appdata:/config"]}}`)
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "mounts ~/appdata", `import_from = "/home/USER/appdata"`, `start_empty = ["/config"]`)
	s.MustApply(Overriding(s.Config, "web", Values{"start_empty": []any{"/config"}}))
	s.MustApply(s.Tag("1.1.0")) // the volume exists now
}
