package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// errPassword means that the database rejects the replication password.
var errPassword = errors.New("the secret \"replication\" is not the password of the role " + replicationUser + " in the database, so new instances can't copy the data: " +
	"set the role's current password in secrets_wo, and increase secrets_wo_version to change it once the cluster runs. " +
	"If the App was never healthy, its volumes may contain a database without that role: delete these volumes")

// checkPassword tests the replication password by connecting from the new instance to the leader. It returns an error only
// if the password is wrong; the health gate detects all other failures.
func (r Renderer) checkPassword(ctx context.Context, c renderer.Cluster) error {
	v, _, err := askAny(ctx, c.App, c.Prober, targets(c.Peers, c.Self.Instance))
	if err != nil {
		return nil // no leader to test against; a later step fails if it needs one
	}
	leader, err := v.leader()
	if err != nil {
		return nil
	}
	const ask = `IFS= read -r PGPASSWORD; export PGPASSWORD; LC_ALL=C exec "$1/psql" -XAtwc IDENTIFY_SYSTEM "host=$2 port=$3 user=$4 replication=1 connect_timeout=5"`
	port, _ := ports(c.App)
	command := []string{"sh", "-c", ask, "sh", c.App.Params.String("bin_dir"), leader.Host, strconv.Itoa(port), replicationUser}
	self := inside{c.Machine, c.Self.Instance}
	if _, err := self.run(ctx, "connect to "+leader.Name, command, c.App.Secrets["replication"]+"\n"); err != nil && strings.Contains(err.Error(), "password authentication failed") {
		return fmt.Errorf("%w (%w)", errPassword, err)
	}
	return nil
}
