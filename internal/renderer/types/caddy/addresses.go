package caddy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A reload of Caddy 2.11 closes the HTTP/1.1 connections that have not sent their request yet, for all sites. So a site reads the address of each
// replica from a file at each request, and only another number of replicas needs a reload.

// siteAddresses returns a file for each replica of a site's upstream, and one if it has none.
func siteAddresses(a renderer.App, site renderer.Params) (files []renderer.File) {
	for n, address := range strings.Fields(a.Repeat(placeholder(site), backend)) {
		path := fmt.Sprintf("/etc/caddy/upstream-%s-%d%s", site.String("upstream"), site.Int("port"), suffix(n))
		files = append(files, renderer.File{Path: path, Content: address})
	}
	return files
}

// suffix ends the names for the nth replica.
func suffix(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint("_", n)
}

// addressFiles returns the files of all sites.
func addressFiles(a renderer.App) (files []renderer.File) {
	sites := a.Params.Object("sites")
	for name := range sites {
		files = append(files, siteAddresses(a, sites.Object(name))...)
	}
	slices.SortFunc(files, func(a, b renderer.File) int { return strings.Compare(a.Path, b.Path) })
	return slices.Compact(files)
}

// writeAddress replaces a changed file by a rename, so that no request finds it empty.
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
