package caddy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A reload of Caddy 2.11 closes the HTTP/1.1 connections that have not sent their request yet, for all sites. So a site with one replica reads
// its address from a file at each request, and its update needs no reload. Caddy can't read a list of addresses that way.

func addressPath(site renderer.Params) string {
	return fmt.Sprintf("/etc/caddy/upstream-%s-%d", site.String("upstream"), site.Int("port"))
}

// addressFiles returns the files with the first address of each site.
func addressFiles(a renderer.App) (files []renderer.File) {
	sites := a.Params.Object("sites")
	for name := range sites {
		site := sites.Object(name)
		first, _, _ := strings.Cut(a.Repeat(placeholder(site), backend), " ")
		files = append(files, renderer.File{Path: addressPath(site), Content: first})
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
