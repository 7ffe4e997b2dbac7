// Package renderertest helps to test App types. Its Machine keeps files in a temporary folder and runs commands on the
// local host. Tests can replace commands with Go functions.
package renderertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// ErrCrash simulates a crash of the provider: call number Machine.CrashAt and all later calls return it.
var ErrCrash = errors.New("crashed")

// Machine implements renderer.Machine with a folder as root file system.
type Machine struct {
	Root string
	// Programs replaces commands of the image, by name. The key "sh kill" replaces all shell scripts that contain
	// "kill". Other commands run on the local host, with Root prepended to arguments that are absolute paths.
	Programs map[string]func(args []string) incus.ExecResult
	// CrashAt is the number of the first call that fails with ErrCrash, counted from 1; 0 for none.
	CrashAt int
	// Calls lists all calls so far.
	Calls []string
	// After runs after each successful call.
	After func()
}

// NewMachine returns a machine without files.
func NewMachine(t testing.TB) *Machine {
	t.Helper()
	return &Machine{Root: t.TempDir(), Programs: map[string]func([]string) incus.ExecResult{}}
}

// Path returns the local path of a file.
func (m *Machine) Path(p string) string { return filepath.Join(m.Root, p) }

// Read returns the content of a file, or "" if it doesn't exist.
func (m *Machine) Read(t testing.TB, p string) string {
	t.Helper()
	content, err := os.ReadFile(m.Path(p))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return string(content)
}

// Write creates or replaces a file. It also creates missing folders.
func (m *Machine) Write(t testing.TB, p, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(m.Path(p)), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(m.Path(p), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Files returns the sorted paths of all files.
func (m *Machine) Files(t testing.TB) []string {
	t.Helper()
	var files []string
	err := filepath.WalkDir(m.Root, func(p string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, strings.TrimPrefix(p, m.Root))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// PushFile implements renderer.Machine.
func (m *Machine) PushFile(_ context.Context, _ string, f renderer.File) error {
	if err := m.call("push " + f.Path); err != nil {
		return err
	}
	defer m.after()
	if err := os.MkdirAll(filepath.Dir(m.Path(f.Path)), 0o755); err != nil {
		return err
	}
	if old, err := os.Stat(m.Path(f.Path)); err == nil && old.Mode()&0o200 == 0 {
		_ = os.Remove(m.Path(f.Path)) // Incus overwrites it as root, which a test may not be
	}
	return os.WriteFile(m.Path(f.Path), []byte(f.Content), fs.FileMode(f.Permissions()))
}

// ReadFile implements renderer.Machine.
func (m *Machine) ReadFile(_ context.Context, _, p string) (string, []string, error) {
	if err := m.call("read " + p); err != nil {
		return "", nil, err
	}
	defer m.after()
	entries, err := os.ReadDir(m.Path(p))
	if err == nil {
		var names []string
		for _, entry := range entries {
			names = append(names, entry.Name())
		}
		return "", names, nil
	}
	content, err := os.ReadFile(m.Path(p))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return string(content), nil, err
}

// SetCommand implements renderer.Machine. It does nothing, because Machine simulates a system image.
func (m *Machine) SetCommand(context.Context, string, []string) error { return nil }

// Exec implements renderer.Machine.
func (m *Machine) Exec(ctx context.Context, _ string, post incus.ExecPost) (incus.ExecResult, error) {
	if err := m.call(strings.Join(post.Command, " ")); err != nil {
		return incus.ExecResult{}, err
	}
	defer m.after()
	name, args := post.Command[0], post.Command[1:]
	if program, ok := m.Programs[name]; ok {
		return program(args), nil
	}
	if name == "sh" {
		script := args[1]
		for key, program := range m.Programs {
			if strings.HasPrefix(key, "sh ") && strings.Contains(script, strings.TrimPrefix(key, "sh ")) {
				return program(args[min(3, len(args)):]), nil
			}
		}
	}
	local := make([]string, len(args))
	for i, arg := range args {
		local[i] = arg
		if strings.HasPrefix(arg, "/") {
			local[i] = m.Path(arg)
		}
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, local...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = post.Stdin, &stdout, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		return incus.ExecResult{ExitCode: exit.ExitCode(), Stdout: stdout.Bytes(), Stderr: stderr.Bytes()}, nil
	case errors.Is(err, exec.ErrNotFound):
		return incus.ExecResult{}, fmt.Errorf("%w: %w", incus.ErrCommandNotFound, err)
	case err != nil:
		return incus.ExecResult{}, err
	}
	return incus.ExecResult{Stdout: stdout.Bytes(), Stderr: stderr.Bytes()}, nil
}

func (m *Machine) call(what string) error {
	if m.CrashAt > 0 && len(m.Calls)+1 >= m.CrashAt {
		return ErrCrash
	}
	m.Calls = append(m.Calls, what)
	return nil
}

func (m *Machine) after() {
	if m.After != nil {
		m.After()
	}
}

// RemoveAll implements renderer.Machine.
func (m *Machine) RemoveAll(_ context.Context, _, file string) error {
	if err := m.call("remove " + file); err != nil {
		return err
	}
	defer m.after()
	return os.RemoveAll(m.Path(file))
}
