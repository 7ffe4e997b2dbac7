package recovery

import (
	"context"
	_ "embed" // for the script
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file verifies each PostgreSQL in the sandbox of a drill. A health check can't find a corrupt page, because the server notices one only when a
// query reads it.

//go:embed postgres_pages.sh
var readPagesScript string

// findServersScript prints "UID GID PID" for the main process of each PostgreSQL. It finds the server in any image, whatever that is called.
const findServersScript = `is_server() { grep -qsx -e postgres -e postmaster "/proc/$1/comm"; }
field() { sed -n "s/^$1:[[:space:]]*\([0-9]*\).*/\1/p" "/proc/$pid/status"; }
cd /proc && for pid in [0-9]*; do
	if is_server "$pid" && ! is_server "$(field PPid)"; then echo "$(field Uid) $(field Gid) $pid"; fi
done`

// pageReport is the result of reading all pages of the PostgreSQL servers in a sandbox.
type pageReport struct {
	verified   string   // a sentence, after a space, for each server that could be read
	unverified []string // why a server or a database could not be read
	damaged    []string
}

// add parses the output of readPagesScript for the server of the given App.
func (r *pageReport) add(name, output string) {
	for line := range strings.Lines(output) {
		switch kind, text, _ := strings.Cut(strings.TrimSpace(line), ": "); {
		case kind == "checksums" && text == "on":
			r.verified += fmt.Sprintf(" The checksums of PostgreSQL in %s are correct.", name)
		case kind == "checksums":
			r.verified += fmt.Sprintf(" All pages of PostgreSQL in %s can be read, but it has no checksums, so damage within a page "+
				"may go unnoticed.", name)
		case kind == "damaged":
			r.damaged = append(r.damaged, name+", "+text)
		default:
			r.unverified = append(r.unverified, name+": "+text)
		}
	}
}

// err returns an error if a page is damaged or missing.
func (r *pageReport) err() error {
	if len(r.damaged) == 0 {
		return nil
	}
	return fmt.Errorf("PostgreSQL can't read all of its data:\n\n  %s\n\nIf the live database has the same damage, keep the older backups, and "+
		"recover these tables from one of them", strings.Join(r.damaged, "\n  "))
}

// verifyPages reads all pages of each PostgreSQL in one instance of a sandbox. name is the live App of which it is a copy.
func (j *Job) verifyPages(ctx context.Context, name string, raw incus.Instance, report *pageReport) error {
	instances := j.Engine.Instances()
	// This fails in an image without a shell, which has no PostgreSQL either.
	found, _ := instances.Exec(ctx, raw.Name, incus.ExecPost{Command: []string{"sh", "-c", findServersScript}, Cwd: "/"})
	for line := range strings.Lines(string(found.Stdout)) {
		var pid int
		post := incus.ExecPost{Cwd: "/"}
		if _, err := fmt.Sscan(line, &post.User, &post.Group, &pid); err != nil { // a process has just ended
			continue
		}
		post.Command = []string{"sh", "-c", readPagesScript, "verify", fmt.Sprintf("/proc/%d/cwd/postmaster.pid", pid)}

		instances.Log(ctx, "verify the pages of PostgreSQL in "+raw.Name, app.StepLogFields())
		result, err := instances.Exec(ctx, raw.Name, post)
		if err == nil && (result.ExitCode != 0 || len(result.Stdout) == 0) {
			err = fmt.Errorf("status %d: %s", result.ExitCode, result.Stderr)
		}
		if err != nil {
			return fmt.Errorf("could not verify the pages of PostgreSQL in %s: %w", name, err)
		}
		report.add(name, string(result.Stdout))
	}
	return report.err()
}
