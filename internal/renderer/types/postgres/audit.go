package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file detects versions of Patroni that can lose acknowledged writes. A new cluster with such a version is rejected, and an existing cluster gets a
// warning.

// firstSafePatroni is the first release in which a former primary can't become the leader again with outdated data. Up to 3.0.2, a former primary can
// overwrite its successor's leader key (patroni/patroni#2689). Up to 3.0.4, it takes a free leader key without checking its own timeline (#2787).
const firstSafePatroni = "3.1.0"

const safePatroniAdvice = "Build the image with Patroni " + firstSafePatroni + " or later. The package patroni from apt.postgresql.org fits " +
	"each major version of PostgreSQL, so that needs no upgrade of the database"

// unsafePatroniVersion returns the version of Patroni in an instance if it is older than firstSafePatroni. It returns "" if the version is safe or can't be
// determined.
func unsafePatroniVersion(ctx context.Context, i inside) string {
	text, err := i.run(ctx, "read the version of Patroni", []string{"patroni", "--version"}, "")
	if err != nil {
		return ""
	}

	installed, err := version.Parse(strings.TrimSpace(strings.TrimPrefix(text, "patroni")))
	safe, _ := version.Parse(firstSafePatroni)
	if err != nil || installed.Compare(safe) >= 0 {
		return ""
	}
	return installed.String()
}

func describeDataLossRisk(release string) string {
	return fmt.Sprintf("Patroni %s can lose acknowledged writes, because a primary that was cut off may take the lead again", release)
}

// Audit implements renderer.Auditor.
func (Renderer) Audit(ctx context.Context, machine renderer.Machine, instance string) app.Warnings {
	release := unsafePatroniVersion(ctx, inside{machine, instance})
	if release == "" {
		return nil
	}
	return app.Warnings{app.Warningf("Patroni can lose writes", "%s. %s.", describeDataLossRisk(release), safePatroniAdvice)}
}

// checkNewCluster rejects an unsafe Patroni version if no instance has data yet. A cluster with data is accepted, because it must be able to start again
// with the image that it has used so far.
func (r Renderer) checkNewCluster(ctx context.Context, c renderer.Cluster) error {
	if r.Class(c.App) == app.ExclusiveHolder { // a single server has no failover
		return nil
	}
	peers := c.Running()
	release := unsafePatroniVersion(ctx, inside{c.Machine, peers[0].Instance})
	if release == "" {
		return nil
	}

	for _, peer := range peers {
		if found, err := r.data(ctx, c.App, inside{c.Machine, peer.Instance}); err != nil || found.system != "" {
			return err
		}
	}
	return fmt.Errorf("%s. %s", describeDataLossRisk(release), safePatroniAdvice)
}
