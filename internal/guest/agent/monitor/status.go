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

// printStatus is the command `status`.
func (m *Monitor) printStatus(ctx context.Context, output io.Writer) error {
	p, err := m.readProject(ctx)
	if err != nil {
		return err
	}
	m.load(p.self)
	unused := sight{troubles: map[string]Alert{}, unclear: map[string]bool{}}
	p.nodes = m.lookAtNodes(ctx, p, unused)
	m.checkOnce(ctx, p)
	m.visitPages(ctx, p)

	table := tabwriter.NewWriter(output, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "INSTANCE\tVERSION\tHEALTH\tRESTARTS\tLAST BACKUP")
	for _, owner := range slices.Sorted(maps.Keys(p.apps)) {
		for _, a := range p.apps[owner] {
			for _, key := range a.Keys() {
				if i := a.Replicas[key].Active; i != nil && !isOurs(i.Config) {
					fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", i.Name, cmp.Or(mask.Plain(i.Tags.Version), "-"), m.statusOf(ctx, p, i),
						m.restartsOf(ctx, i), p.rowOf(owner).BackupText())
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
	pools := m.readGauges(ctx, p, unused)
	for _, g := range pools {
		lines = append(lines, fmt.Sprintf("%s: %d%% used", g.Name(), g.Percent()))
	}
	for _, use := range m.lookAtNetworks(ctx, p, unused) {
		lines = append(lines, fmt.Sprintf("network %s: %s", use.Name, use))
	}
	lines = append(lines, m.diskLines(ctx, p, pools)...)
	_, err = fmt.Fprintf(output, "\n%s\n", strings.Join(slices.Concat(lines, m.ledger.Problems(), m.ledger.DeliveryErrors()), "\n"))
	return err
}

// isOurs reports whether an instance is an agent or a link.
func isOurs(config map[string]string) bool { return app.IsAgent(config) || config[app.KeyLinkOf] != "" }

// restartsOf counts the starts since an apply has last started an instance. Only its log knows them.
func (m *Monitor) restartsOf(ctx context.Context, i *inventory.Instance) string {
	runs, err := logs.Restarts(ctx, m.Incus, i)
	if err != nil || logs.In(i.Devices) == (logs.Volume{}) {
		return "-"
	}
	return strconv.Itoa(len(runs))
}
