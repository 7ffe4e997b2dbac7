package monitor

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
)

// printStatus implements the command `status` in the monitor's container. It prints a table of the instances, followed by the usage of pools,
// networks and disks, the open alerts, and any delivery errors.
func (m *Monitor) printStatus(ctx context.Context, output io.Writer) error {
	p, err := m.readProject(ctx)
	if err != nil {
		return err
	}
	m.loadState(p.self)

	// The checks need somewhere to put their alerts, but only the alerts in the stored state are printed.
	unused := pollResult{alerts: map[string]Alert{}, unknownScopes: map[string]bool{}}
	p.nodes = m.checkNodes(ctx, p, unused)
	m.runExternalChecksOnce(ctx, p)
	m.probePages(ctx, p)

	table := tabwriter.NewWriter(output, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "INSTANCE\tVERSION\tHEALTH\tRESTARTS\tLAST BACKUP")
	for _, owner := range slices.Sorted(maps.Keys(p.apps)) {
		for _, a := range p.apps[owner] {
			for _, key := range a.Keys() {
				if i := a.Replicas[key].Active; i != nil && !isHelper(i.Config) {
					fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", i.Name, cmp.Or(mask.Plain(i.Tags.Version), "-"), m.statusOf(ctx, p, i),
						m.restartsOf(ctx, i), p.ownerRow(owner).BackupText())
				}
			}
		}
	}
	for _, raw := range p.Where(func(raw incus.Instance) bool { return raw.Unreachable() }) {
		fmt.Fprintf(table, "%s\t-\tnode %s is offline\t-\t-\n", raw.Name, raw.Location)
	}
	if err := table.Flush(); err != nil {
		return err
	}

	var lines []string
	pools := m.readPoolUsage(ctx, p, unused)
	for _, pool := range pools {
		lines = append(lines, fmt.Sprintf("%s: %d%% used", pool.Name(), pool.Percent()))
	}
	for _, use := range m.checkNetworks(ctx, p, unused) {
		lines = append(lines, fmt.Sprintf("network %s: %s", use.Name, use))
	}
	lines = append(lines, m.diskLines(ctx, p, pools)...)
	_, err = fmt.Fprintf(output, "\n%s\n", strings.Join(slices.Concat(lines, m.state.Problems(), m.state.DeliveryErrors()), "\n"))
	return err
}

// isHelper reports whether an instance is one of the provider's own helper containers, rather than a user's workload. Those are the agents,
// such as this monitor, and the links, which connect a network across the nodes of a cluster.
func isHelper(config map[string]string) bool {
	return app.IsAgent(config) || config[app.KeyLinkOf] != ""
}

// restartsOf returns, as a table cell, how often an instance has restarted since an apply last started it. Only the instance's log records restarts,
// so the result is "-" if there is no log.
func (m *Monitor) restartsOf(ctx context.Context, i *inventory.Instance) string {
	runs, err := logs.Restarts(ctx, m.Incus, i)
	hasLogVolume := logs.In(i.Devices) != (logs.Volume{})
	if err != nil || !hasLogVolume {
		return "-"
	}
	return strconv.Itoa(len(runs))
}
