package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file implements the parameter `database`, which creates a database for an application, and a role of the same name that owns the database.

// ownerSecret is the name of the secret that holds that role's password.
const ownerSecret = "owner"

var databaseName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,62}$`)

// checkDatabaseName validates the name. A valid name is safe to insert into SQL statements without escaping.
func checkDatabaseName(v any) error {
	name := v.(string)
	reserved := []string{superuser, replicationUser, rewindUser, "template0", "template1", "public", "none"}
	switch {
	case !databaseName.MatchString(name):
		return errors.New("must begin with a lowercase letter, and have at most 63 lowercase letters, digits and underscores")
	case slices.Contains(reserved, name) || strings.HasPrefix(name, "pg_"):
		return fmt.Errorf("can't be %q, which PostgreSQL or Patroni uses. Choose the name of your application", name)
	}
	return nil
}

// validateDatabase returns an error if the parameter is set for a server without Patroni, where it would have no effect.
func validateDatabase(a renderer.App) error {
	if !a.Params.Has("database") || !a.Known("upstreams") || managed(a) {
		return nil
	}
	return renderer.Problem{
		Path: "params.database", Summary: "Invalid parameter",
		Detail: "`database` is for a cluster with Patroni. For a single server, set POSTGRES_DB in environment instead.",
	}
}

// ensureDatabase creates the database and its owner on the primary unless they exist, and sets the owner's password. It is idempotent, and takes an
// advisory lock because it is called for all members of a new cluster at the same time.
func ensureDatabase(ctx context.Context, a renderer.App, primary inside) error {
	name := a.Params.String("database")
	if name == "" {
		return nil
	}
	verifier, err := scramVerifier(a.Secrets[ownerSecret])
	if err != nil {
		return err
	}

	statements := fmt.Sprintf(`select pg_advisory_lock(hashtext('homelab-ops'));
select 'create role "%[1]s"' where not exists (select from pg_roles where rolname = '%[1]s') \gexec
alter role "%[1]s" login password '%[2]s';
select 'create database "%[1]s"' where not exists (select from pg_database where datname = '%[1]s') \gexec
alter database "%[1]s" owner to "%[1]s";
`, name, verifier)
	return primary.sql(ctx, a, "create the database "+name, statements)
}
