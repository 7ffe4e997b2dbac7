package postgres

import (
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// firstSafePatroni is the first release in which a former primary can't take the lead again with outdated data. Up to 3.0.2, it overwrites the
// leader key of its successor (patroni/patroni#2689). Up to 3.0.4, it takes a free leader key without a check of its timeline (#2787).
const firstSafePatroni = "3.1.0"

const getSafePatroni = "Build the image with Patroni " + firstSafePatroni + " or later. The package patroni from apt.postgresql.org fits " +
	"each major version of PostgreSQL, so that needs no upgrade of the database"

// unsafePatroni returns the version of an instance's Patroni if it is older than firstSafePatroni. It returns "" if it can't tell.
func unsafePatroni(ctx context.Context, i inside) string {
	text, err := i.run(ctx, "read the version of Patroni", []string{"patroni", "--version"}, "")
	if err != nil {
		return ""
	}

	have, err := version.Parse(strings.TrimSpace(strings.TrimPrefix(text, "patroni")))
	safe, _ := version.Parse(firstSafePatroni)
	if err != nil || have.Compare(safe) >= 0 {
		return ""
	}
	return have.String()
}

func dangerOf(release string) string {
	return fmt.Sprintf("Patroni %s can lose acknowledged writes, because a primary that was cut off may take the lead again", release)
}

// Audit implements renderer.Auditor.
func (Renderer) Audit(ctx context.Context, machine renderer.Machine, instance string) app.Warnings {
	release := unsafePatroni(ctx, inside{machine, instance})
	if release == "" {
		return nil
	}
	return app.Warnings{app.Warningf("Patroni can lose writes", "%s. %s.", dangerOf(release), getSafePatroni)}
}

// checkNewCluster refuses an unsafe Patroni for a cluster without data. A cluster that has data must be able to come back with its image.
func (r Renderer) checkNewCluster(ctx context.Context, c renderer.Cluster) error {
	if r.Class(c.App) == app.ExclusiveHolder {
		return nil
	}
	peers := c.Running()
	release := unsafePatroni(ctx, inside{c.Machine, peers[0].Instance})
	if release == "" {
		return nil
	}

	for _, peer := range peers {
		if found, err := r.data(ctx, c.App, inside{c.Machine, peer.Instance}); err != nil || found.system != "" {
			return err
		}
	}
	return fmt.Errorf("%s. %s", dangerOf(release), getSafePatroni)
}
