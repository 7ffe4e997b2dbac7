// Package pgwal gives a backup agent access to the write-ahead log (WAL) of a running App of the type postgres.
//
// It reads the segments from the server's pg_wal, and holds them there with a replication slot. Unlike archive_command, a slot needs no restart, has a
// limit, works on standbys too, and leaves the user's own archive alone.
package pgwal

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// AppType is the App type whose WAL is uploaded. A database in a stack has to match the stack's files, so it returns only to whole backups.
const AppType = "postgres"

// IsArchived reports whether an instance is a PostgreSQL whose WAL the agents of its backups upload.
func IsArchived(raw incus.Instance) bool {
	return IsServer(raw) && app.BackupOf(raw.Config).To != ""
}

// IsServer reports whether an instance is a container of an App of the type postgres.
func IsServer(raw incus.Instance) bool {
	return raw.Config[app.KeyType] == AppType && raw.Type != "virtual-machine"
}

// queryTimeout limits each command, except for reading the WAL.
const queryTimeout = 30 * time.Second

//go:embed find.sh
var findScript string

// ErrNotReady means that an instance has no PostgreSQL that accepts connections.
var ErrNotReady = errors.New("PostgreSQL doesn't accept connections")

// Server is the running PostgreSQL of one instance.
type Server struct {
	Instance     string
	DataDir      string
	Free         uint64 // bytes in the file system of DataDir, which may not know the volume's size
	HasLinkedWAL bool   // pg_wal is a symbolic link

	machine                      renderer.Machine
	programs, socket, port, user string
	uid, gid                     uint32
}

// Find returns the server in an instance, or ErrNotReady.
func Find(ctx context.Context, machine renderer.Machine, instance string) (Server, error) {
	s := Server{Instance: instance, machine: machine}
	text, err := s.run(ctx, "", "sh", "-c", findScript)
	if err != nil {
		return s, err
	}
	const lineCount = 6
	lines := strings.SplitN(text, "\n", lineCount)
	if len(lines) < lineCount {
		return s, ErrNotReady
	}

	s.DataDir, s.programs = lines[0], lines[1]
	s.socket, s.port = lines[2], lines[3]
	s.user = lines[4]
	var blockSize uint64
	if _, err := fmt.Sscan(lines[5], &s.uid, &s.gid, &s.Free, &blockSize, &s.HasLinkedWAL); err != nil {
		return s, fmt.Errorf("could not read the owner of %s in %s: %w", s.DataDir, instance, err)
	}
	s.Free *= blockSize
	return s, nil
}

// run runs a command as the owner of the data, or as root while that is unknown. It returns the standard output.
func (s Server) run(ctx context.Context, input string, command ...string) (string, error) {
	ctx, stop := context.WithTimeout(ctx, queryTimeout)
	defer stop()
	result, err := s.machine.Exec(ctx, s.Instance, incus.ExecPost{
		Command: command, User: s.uid, Group: s.gid, Cwd: "/", Stdin: strings.NewReader(input),
		Environment: map[string]string{"PGOPTIONS": "-c search_path=pg_catalog -c statement_timeout=20s -c log_statement=none"},
	})
	if err == nil && result.ExitCode != 0 {
		err = fmt.Errorf("status %d: %s", result.ExitCode, strings.Join(strings.Fields(string(result.Stderr)), " "))
	}
	if err != nil {
		return "", fmt.Errorf("could not run %s in %s: %w", path.Base(command[0]), s.Instance, err)
	}
	return string(result.Stdout), nil
}

// sql runs statements as the superuser. Each of variables has the form NAME=VALUE.
func (s Server) sql(ctx context.Context, statements string, variables ...string) (string, error) {
	command := []string{path.Join(s.programs, "psql"), "-XAtqw", "-h", s.socket, "-p", s.port, "-U", s.user, "-d", "postgres"}
	for _, variable := range append(variables, "ON_ERROR_STOP=1") {
		command = append(command, "-v", variable)
	}
	return s.run(ctx, statements, command...)
}

// ErrNoSegment means that a server doesn't have a segment.
var ErrNoSegment = errors.New("the segment is gone")

// ReadSegment copies pages of a segment to output. offset and length are multiples of wal.PageSize. instance is s.Instance or another member of its
// cluster, whose PostgreSQL doesn't have to run.
func (s Server) ReadSegment(ctx context.Context, instance, name string, offset, length int64, output io.Writer) error {
	// There is no pipeline, because a PostgreSQL that runs as process 1 takes the failure of an orphan for a crash.
	const (
		script  = `[ -e "$1" ] || exit 3; exec dd "if=$1" "bs=$2" "skip=$3" "count=$4"`
		missing = 3
		timeout = 5 * time.Minute
	)
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()

	file := path.Join(s.DataDir, "pg_wal", name)
	counted := &countingWriter{Writer: output}
	command := []string{"sh", "-c", script, "sh", file, fmt.Sprint(wal.PageSize), fmt.Sprint(offset / wal.PageSize), fmt.Sprint(length / wal.PageSize)}
	result, err := s.machine.Exec(ctx, instance, incus.ExecPost{Command: command, Cwd: "/", Output: counted})
	switch {
	case err != nil:
	case result.ExitCode == missing:
		return ErrNoSegment
	case counted.count != length:
		err = fmt.Errorf("it has returned %d of %d bytes: %s", counted.count, length, strings.Join(strings.Fields(string(result.Stderr)), " "))
	default:
		return nil
	}
	return fmt.Errorf("could not read %s in %s: %w", file, instance, err)
}

type countingWriter struct {
	io.Writer
	count int64
}

func (w *countingWriter) Write(data []byte) (int, error) {
	w.count += int64(len(data))
	return w.Writer.Write(data)
}
