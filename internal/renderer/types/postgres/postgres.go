// Package postgres is the App type postgres: a single PostgreSQL server, or a cluster that Patroni manages. Only Patroni
// changes the leader; the package requests switchovers through Patroni's REST API.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Renderer implements the App type "postgres".
type Renderer struct {
	// pause lets tests stub out sleeping.
	pause func(ctx context.Context, d time.Duration) error
}

var (
	_ renderer.Renderer          = Renderer{}
	_ renderer.Clustered         = Renderer{}
	_ renderer.Classer           = Renderer{}
	_ renderer.Reloader          = Renderer{}
	_ renderer.Validator         = Renderer{}
	_ renderer.Adviser           = Renderer{}
	_ renderer.Ports             = Renderer{}
	_ renderer.OverrideValidator = Renderer{}
	_ renderer.Seeder            = Renderer{}
	_ renderer.Auditor           = Renderer{}
	_ renderer.Inspector         = Renderer{}
	_ renderer.Controlled        = Renderer{}
	_ renderer.Elector           = Renderer{}
	_ renderer.SecretChanger     = Renderer{}
)

// wait waits until d has passed or the context is done.
func (r Renderer) wait(ctx context.Context, d time.Duration) error {
	if r.pause != nil {
		return r.pause(ctx, d)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Class implements renderer.Classer. A single server can't switch over.
func (Renderer) Class(a renderer.App) app.Class {
	if a.Replicas > 1 {
		return app.Asymmetric
	}
	return app.ExclusiveHolder
}

// Desired implements renderer.Renderer. Join adds the instance's name and address.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	if !managed(a) {
		return desiredSingle(a, spec)
	}
	if a.Params.Has("database") { // a change replaces the instances, whose promotion creates the database
		spec.Config["user.postgres.database"] = a.Params.String("database")
	}
	server, err := file(serverPath, serverConfig(a))
	if err != nil {
		return renderer.Spec{}, err
	}
	secrets, err := file(secretsPath, secretConfig(a))
	if err != nil {
		return renderer.Spec{}, err
	}
	secrets.Mode, secrets.Secret = 0o400, true // Join changes the owner to Patroni's user
	if err := spec.AddFiles(server, secrets); err != nil {
		return renderer.Spec{}, err
	}
	reloadable, err := file(reloadablePath, reloadableConfig(a))
	if err != nil {
		return renderer.Spec{}, err
	}
	dcs, err := file(dcsPath, dcsConfig(a))
	if err != nil {
		return renderer.Spec{}, err
	}
	return spec, spec.AddInPlaceFiles(reloadable, dcs)
}

// Validate implements renderer.Validator.
func (r Renderer) Validate(a renderer.App) error {
	withoutPatroni := a.Known("upstreams") && !managed(a)
	if a.Replicas > 1 && withoutPatroni {
		return renderer.Problem{Path: "upstreams", Summary: "Missing upstream", Detail: "Two or more replicas need Patroni, which stores its state in etcd: " +
			"add upstreams = { dcs = { app = \"…\" } } with the name of an etcd App, or set replicas = 1."}
	}
	if _, given := a.Environment["POSTGRES_PASSWORD"]; given && withoutPatroni { // the image rejects this variable if POSTGRES_PASSWORD_FILE is set too
		return renderer.Problem{Path: "environment", Summary: "Invalid environment", Detail: "Remove POSTGRES_PASSWORD. Set the password with secrets_wo = { superuser = … } instead."}
	}
	if err := validateDatabase(a); err != nil {
		return err
	}
	p := a.Params
	if loop, retry, ttl := p.Duration("loop_wait"), p.Duration("retry_timeout"), p.Duration("ttl"); p.Has("ttl") && loop+2*retry > ttl {
		return renderer.Problem{Path: "params.ttl", Summary: "Invalid parameter", Detail: fmt.Sprintf("ttl is %s, but must be at least loop_wait + 2 × retry_timeout (%s).",
			ttl, loop+2*retry)}
	}
	if p.Bool("synchronous_strict") && p.Has("synchronous") && !p.Bool("synchronous") {
		return renderer.Problem{Path: "params.synchronous_strict", Summary: "Invalid parameter", Detail: "`synchronous_strict` can't be used with `synchronous = false`. Remove one of the two."}
	}
	for _, f := range a.Files {
		for _, own := range []string{clusterPath, startPath} {
			if f.Path == own {
				return renderer.Problem{Path: fmt.Sprintf("files[%q]", f.Path), Summary: "Reserved file", Detail: "The App type creates " + own + ": remove it from the files argument."}
			}
		}
	}
	at := p.String("data_path")
	data, ok := a.VolumeAt(at)
	switch {
	case at == "" || !a.Known("volumes"):
		return nil
	case ok:
		return data.OneWriter()
	case a.Known("replicas", "nodes") && r.Class(a) == app.ExclusiveHolder:
		return renderer.Problem{Path: "volumes", Summary: "Missing volume", Detail: fmt.Sprintf("A single server needs a volume at %s, or an update would lose its data: "+
			"add volumes = { data = { path = %q, size = \"20GiB\" } }, or use two or more replicas.", at, at)}
	}
	return nil
}

// Advise implements renderer.Adviser.
func (Renderer) Advise(a renderer.App) app.Warnings {
	if a.Replicas != 2 {
		return nil
	}

	text := "with two replicas, any failure leaves no standby. Until the replica is back, new commits are on one disk, and a second failure " +
		"loses them or stops the database. Three replicas keep a standby."
	if a.Params.Bool("synchronous_strict") {
		text = "with two replicas and synchronous_strict, all writes stop while either replica is down. With three replicas, they continue."
	}
	return app.Warnings{{Title: "No standby after a failure", Text: text, Kind: app.ShownOnce}}
}

// Ports implements renderer.Ports. It omits Patroni's port, because its connections need no draining.
func (Renderer) Ports(a renderer.App) []int { return []int{a.Params.Int("port")} }

// ControlPorts implements renderer.Controlled. A proxy asks Patroni which server is the primary.
func (Renderer) ControlPorts(a renderer.App) []renderer.ControlPort {
	if !managed(a) {
		return nil
	}
	return []renderer.ControlPort{{Port: a.Params.Int("restapi_port"), ForClients: true}}
}

func atLeast(least time.Duration) func(any) error {
	return func(v any) error {
		if d, err := time.ParseDuration(v.(string)); err != nil || d < least || d%time.Second != 0 {
			return fmt.Errorf("must be a whole number of seconds, at least %q", least)
		}
		return nil
	}
}

func notNegative(v any) error {
	if v.(int64) < 0 {
		return errors.New("must be 0 or more")
	}
	return nil
}

func positive(v any) error {
	if v.(int64) < 1 {
		return errors.New("must be 1 or more")
	}
	return nil
}
