package files

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file runs the restic commands that read backups, and parses their output. They run in a backup agent, the instance that has access to the
// repository. Each command takes half a second or more to open the repository, so their number decides how long a user waits.

// repository is a restic repository, as reached through one of its agents.
type repository struct{ agent backup.Agent }

// node is a file of any kind in restic's JSON output.
type node struct {
	Owner
	Path          string // in the repository
	Size          int64
	Mode          fs.FileMode
	Mtime         time.Time
	LinkTarget    string
	RawLinkTarget []byte `json:"linktarget_raw"` // replaces LinkTarget if that is not valid UTF-8
}

// errNotFolder means that a path, or a path above it, is not a folder.
var errNotFolder = errors.New("not a folder")

// readFolder returns the entries of a folder in one backup, with their exact names. It returns fs.ErrNotExist or errNotFolder if there is no such folder.
func (r repository) readFolder(ctx context.Context, id, folder string) (nodes []node, err error) {
	var tree struct {
		Nodes []struct {
			node
			Name string // with Go's escapes
		}
	}
	err = r.run(ctx, []string{"cat", "tree", id + ":" + folder}, func(output io.Reader) error { return json.NewDecoder(output).Decode(&tree) })
	switch text := fmt.Sprint(err); {
	case strings.HasSuffix(text, ": not found"):
		return nil, fs.ErrNotExist
	case strings.HasSuffix(text, ": not a directory"):
		return nil, errNotFolder
	case err != nil:
		return nil, err
	}

	for _, n := range tree.Nodes {
		name, err := strconv.Unquote(`"` + n.Name + `"`)
		if err != nil {
			return nil, fmt.Errorf("restic has listed the invalid name %q: %w", n.Name, err)
		}
		n.Path = path.Join(folder, name)
		n.LinkTarget = cmp.Or(string(n.RawLinkTarget), n.LinkTarget)
		nodes = append(nodes, n.node)
	}
	return nodes, nil
}

// stat returns the node of a path in one backup. It follows no symbolic link, and returns the same errors as readFolder.
func (r repository) stat(ctx context.Context, id, name string) (node, error) {
	nodes, err := r.readFolder(ctx, id, path.Dir(name))
	for _, n := range nodes {
		if n.Path == name {
			return n, nil
		}
	}
	return node{}, cmp.Or(err, fs.ErrNotExist)
}

// asInJSON returns a path as `restic ls` and `restic find` print it: with U+FFFD in place of each byte that is not valid UTF-8.
func asInJSON(name string) string { return string([]rune(name)) }

// listAll calls visit for everything below a folder of one backup. The paths are relative to that folder, and inexact; see asInJSON.
func (r repository) listAll(ctx context.Context, id, folder string, visit func(node)) error {
	return r.run(ctx, []string{"ls", "--json", id + ":" + folder}, func(output io.Reader) error {
		lines := bufio.NewScanner(output)
		const maxLine = 1 << 20 // the first line is long, because it describes the backup with all its tags and exclusions
		for lines.Buffer(nil, maxLine); lines.Scan(); {
			var n node
			if json.Unmarshal(lines.Bytes(), &n) == nil && n.Path != "" {
				n.Path = strings.TrimPrefix(n.Path, "/")
				visit(n)
			}
		}
		return nil
	})
}

var escapePattern = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)

// findAll searches all backups of a folder for some paths. It calls visit for each match and everything below it, and then endBackup with the full ID
// of the backup that has them. It stops if visit returns an error. The paths are inexact; see asInJSON.
func (r repository) findAll(ctx context.Context, folder string, names []string, visit func(node) error, endBackup func(id string)) error {
	arguments := []string{"find", "--json", "--path", folder}
	for _, name := range names {
		arguments = append(arguments, escapePattern.Replace(name))
	}

	// The output is [{"matches": [NODE, …], "hits": 1, "snapshot": ID}, …], and may be too large to hold in memory.
	return r.run(ctx, arguments, func(output io.Reader) error {
		decoder := json.NewDecoder(output)
		for previous := json.Token(nil); ; {
			token, err := decoder.Token()
			switch {
			case errors.Is(err, errEnded):
				return nil
			case err != nil:
				return err
			case previous == "snapshot":
				endBackup(fmt.Sprint(token))
			}

			for previous == "matches" && decoder.More() {
				var n node
				if err := decoder.Decode(&n); err != nil {
					return err
				}
				if err := visit(n); err != nil {
					return err
				}
			}
			previous = token
		}
	})
}

// dump streams a file as its raw content, and a folder as a tar archive.
func (r repository) dump(ctx context.Context, snapshot, name string, read func(io.Reader) error) error {
	return r.run(ctx, []string{"dump", snapshot, name}, read)
}

// errEnded marks the end of restic's output. It replaces io.EOF, which would make package tar accept a truncated archive as complete.
var errEnded = errors.New("the output of restic has ended")

// run runs a restic command, and streams its output to read. It returns an error if read or the command fails.
func (r repository) run(ctx context.Context, arguments []string, read func(io.Reader) error) error {
	command := []string{backup.Program, "restic"}
	for _, argument := range append(arguments, "--no-lock", "--quiet") {
		command = append(command, backup.EncodeArgument(argument))
	}

	ctx, stop := context.WithCancel(ctx)
	output, input := io.Pipe()
	var running sync.WaitGroup
	running.Go(func() {
		ended, err := r.agent.Points.Instances.Exec(ctx, r.agent.Name, incus.ExecPost{Command: command, Cwd: "/", Output: input})
		if err == nil && ended.ExitCode != 0 {
			err = fmt.Errorf("restic has ended with status %d: %s", ended.ExitCode, strings.TrimSpace(string(ended.Stderr)))
		}
		input.CloseWithError(cmp.Or(err, errEnded))
	})
	defer running.Wait()
	defer func() { _ = output.Close() }()
	defer stop()

	if err := read(output); err != nil {
		return err
	}

	// Drain the output to learn whether restic has succeeded.
	if _, err := io.Copy(io.Discard, output); !errors.Is(err, errEnded) {
		return err
	}
	return nil
}
