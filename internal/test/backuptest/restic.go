package backuptest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file simulates the restic command line on top of a Repository. The commands backup and restore are in data.go.

// exitError is the error of a restic process that exits with this code.
type exitError int

// Error implements error.
func (e exitError) Error() string { return fmt.Sprint("exit status ", int(e)) }

// ExitCode returns the exit code, like the method of exec.ExitError.
func (e exitError) ExitCode() int { return int(e) }

// call holds the parsed arguments of a restic subcommand.
type call struct {
	positional []string
	flags      map[string][]string
	stderr     func(string) // receives each line of restic's standard error
}

// parseCall parses the arguments that follow the subcommand. It returns an error for a flag that the simulation doesn't know.
func parseCall(arguments []string) (call, error) {
	c := call{flags: map[string][]string{}}
	for n := 0; n < len(arguments); n++ {
		switch word := arguments[n]; word {
		case "--quiet", "--no-lock", "--no-scan", "--json", "--sparse", "--read-data", "--ignore-inode", "--force": // accepted and ignored
		case "--exclude-caches":
			c.flags[word] = []string{}
		case "--host", "--tag", "--target", "--include", "--exclude", "--add", "--read-data-subset", "--max-repack-size", "--limit-upload", "--option",
			"--overwrite", "--exclude-xattr":
			n++
			c.flags[word] = append(c.flags[word], arguments[n])
		default:
			if strings.HasPrefix(word, "-") {
				return c, fmt.Errorf("the flag %s is not simulated", word)
			}
			c.positional = append(c.positional, word)
		}
	}
	return c, nil
}

// Restic implements backups.Machine.
func (m *machine) Restic(ctx context.Context, given backups.Call) ([]byte, error) {
	c, err := parseCall(given.Arguments[1:])
	if err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	c.stderr = given.OnStderr
	output, err := m.lockAndRun(given.Arguments, c)
	if err == nil && given.Output != nil {
		_, err = given.Output.Write(output)
		return nil, err
	}
	return output, err
}

func (m *machine) lockAndRun(arguments []string, c call) ([]byte, error) {
	r := m.repo()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.commands = append(r.commands, strings.Join(arguments, " "))
	return m.restic(r, arguments[0], c)
}

// restic runs one subcommand and returns its standard output. The caller holds r.mu, which also covers the methods below.
func (m *machine) restic(r *Repository, command string, c call) ([]byte, error) {
	password := m.secrets.Variables["RESTIC_PASSWORD"]
	switch {
	case command == "version":
		return []byte("restic 0.18.1 in memory"), nil
	case command == "init" && len(r.passwords) == 0:
		r.passwords = []string{password}
		return nil, nil
	case len(r.passwords) == 0:
		return nil, exitError(backups.ExitNoRepository)
	case !slices.Contains(r.passwords, password):
		return nil, exitError(backups.ExitWrongPassword)
	}

	switch command {
	case "cat", "unlock", "prune":
		return nil, nil
	case "snapshots":
		return r.list(c.positional)
	case "ls":
		return r.listFiles(c.positional[0])
	case "forget":
		return nil, r.forget(c.positional)
	case "backup":
		return m.backUp(r, c)
	case "restore":
		return nil, m.restore(r, c)
	case "check":
		return nil, r.check(c)
	case "tag":
		return nil, r.addTags(c.positional[0], c.flags["--add"])
	case "dump":
		return r.dump(c.positional[0], c.positional[1])
	}
	return nil, fmt.Errorf("the command %s is not simulated", command)
}

// list simulates `restic snapshots --json`, for the given IDs or for all snapshots.
func (r *Repository) list(ids []string) ([]byte, error) {
	for _, id := range ids {
		if _, err := r.find(id); err != nil {
			return nil, err
		}
	}
	all := []map[string]any{}
	for _, s := range r.snapshots {
		if len(ids) > 0 && !slices.ContainsFunc(ids, func(id string) bool { return strings.HasPrefix(id, s.ID) }) {
			continue
		}
		files, size := s.Files(), len(s.manifest)
		for _, content := range files {
			size += len(content)
		}
		all = append(all, map[string]any{
			"short_id": s.ID, "time": s.Time, "hostname": s.Owner, "paths": []string{s.folder}, "tags": s.Tags,
			"summary": map[string]int{"files_new": s.filesRead, "total_files_processed": len(files) + 1, "total_bytes_processed": size},
		})
	}
	return json.Marshal(all)
}

// listFiles simulates `restic ls --json ID:FOLDER` for one volume or server folder. Each folder is listed before its content.
func (r *Repository) listFiles(argument string) ([]byte, error) {
	id, folder, _ := strings.Cut(argument, ":")
	at, err := r.find(id)
	if err != nil {
		return nil, err
	}

	nodes := map[string]string{}
	for file, content := range r.snapshots[at].Volumes[path.Base(folder)].Files() {
		nodes[file] = fmt.Sprintf(`{"path":%q,"type":"file","size":%d}`, file, len(content))
		for above := path.Dir(file); above != "/"; above = path.Dir(above) {
			nodes[above+"/"] = fmt.Sprintf(`{"path":%q,"type":"dir"}`, above)
		}
	}
	output := []byte(`{"message_type":"snapshot"}` + "\n")
	for _, key := range slices.Sorted(maps.Keys(nodes)) {
		output = fmt.Appendln(output, nodes[key])
	}
	return output, nil
}

func (r *Repository) forget(ids []string) error {
	for _, id := range ids {
		at, err := r.find(id)
		if err != nil {
			return err
		}
		r.snapshots = slices.Delete(r.snapshots, at, at+1)
	}
	return nil
}

// dump simulates `restic dump`, but only for the manifest.
func (r *Repository) dump(id, file string) ([]byte, error) {
	at, err := r.find(id)
	if err != nil {
		return nil, err
	}
	if file != path.Join(r.snapshots[at].folder, backup.ManifestFile) {
		return nil, fmt.Errorf("path %q not found in snapshot", file)
	}
	return r.snapshots[at].manifest, nil
}

func (r *Repository) check(c call) error {
	if r.damaged == "" {
		return nil
	}
	c.stderr("Fatal: repository contains errors")
	return exitError(1)
}

// addTags simulates `restic tag --add`, which gives the snapshot a new ID.
func (r *Repository) addTags(id string, tags []string) error {
	at, err := r.find(id)
	if err != nil {
		return err
	}
	r.snapshots[at].ID = r.newID()
	r.snapshots[at].Tags = slices.Concat(r.snapshots[at].Tags, tags)
	return nil
}
