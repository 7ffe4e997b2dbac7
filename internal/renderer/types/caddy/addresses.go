package caddy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file lets the address of an upstream replica change without a reload of Caddy. A reload of Caddy 2.11 closes every HTTP/1.1 connection that has not
// sent its request yet, on all sites. So each replica's address is in a file of its own, which Caddy reads at each request. A reload is needed only if the
// number of replicas changes.

// siteAddresses returns an address file for each replica of a site's upstream. An upstream without replicas still gets one file.
func siteAddresses(a renderer.App, site renderer.Params) (files []renderer.File) {
	for n, address := range strings.Fields(a.Repeat(upstreamPlaceholder(site), backend)) {
		path := fmt.Sprintf("/etc/caddy/upstream-%s-%d%s", site.String("upstream"), site.Int("port"), replicaSuffix(n))
		files = append(files, renderer.File{Path: path, Content: address})
	}
	return files
}

// replicaSuffix returns the suffix for the file name and the variable name of the nth replica. The first replica has none.
func replicaSuffix(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint("_", n)
}

// addressFiles returns the address files of all sites, without duplicates.
func addressFiles(a renderer.App) (files []renderer.File) {
	sites := a.Params.Object("sites")
	for name := range sites {
		files = append(files, siteAddresses(a, sites.Object(name))...)
	}
	slices.SortFunc(files, func(a, b renderer.File) int { return strings.Compare(a.Path, b.Path) })
	return slices.Compact(files)
}

// writeAddress updates an address file in an instance if its content has changed. It renames a temporary file, so that no request finds the file empty.
func writeAddress(ctx context.Context, machine renderer.Machine, instance string, f renderer.File) error {
	if content, _, err := machine.ReadFile(ctx, instance, f.Path); err == nil && content == f.Content {
		return nil
	}

	staged := renderer.File{Path: f.Path + ".new", Content: f.Content}
	result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		if err := machine.PushFile(ctx, instance, staged); err != nil {
			return incus.ExecResult{}, err
		}
		return machine.Exec(ctx, instance, incus.ExecPost{Command: []string{"mv", "-f", staged.Path, f.Path}})
	})
	if err != nil {
		return fmt.Errorf("could not write %s in %s: %w", f.Path, instance, err)
	}
	if result.ExitCode != 0 {
		return fmt.Errorf("could not replace %s in %s: %s", f.Path, instance, strings.TrimSpace(string(result.Stderr)))
	}
	return nil
}
