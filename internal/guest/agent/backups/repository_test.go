package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit status ", int(c)) }

func (c exitCode) ExitCode() int { return int(c) }

// repositoryMachine answers the commands that open a repository.
type repositoryMachine struct {
	Machine
	version string
	reading error
	entries []string
	created bool
}

func (m *repositoryMachine) List(string) []string { return m.entries }

func (m *repositoryMachine) Restic(_ context.Context, c Call) ([]byte, error) {
	switch c.Arguments[0] {
	case "version":
		return []byte("restic " + m.version), nil
	case "init":
		m.created = true
		return nil, nil
	}
	return nil, m.reading
}

func TestWhenARepositoryIsCreated(t *testing.T) {
	const missing = exitCode(ExitNoRepository)
	for _, c := range []struct {
		what, version, repository, entries string
		reading                            error
		hasExisted, created                bool
		refusal                            string
	}{
		{what: "it exists"},
		{what: "it is new", reading: missing, created: true},
		{what: "it can't be read", reading: exitCode(ExitWrongPassword), refusal: "RESTIC_PASSWORD is wrong"},
		{what: "it has vanished", reading: missing, hasExisted: true, refusal: "It has existed before"},
		{what: "its disk has vanished", repository: "/mnt/usb", reading: missing, hasExisted: true, refusal: errNoDisk.Error()},
		{what: "a new disk", repository: "/mnt/usb", entries: "lost+found", reading: missing, created: true},
		{what: "a folder with files", repository: "/mnt/usb", entries: "photos", reading: missing, refusal: `it has "photos"`},
		{what: "restic lacks the exit code", version: "0.16", refusal: "0.17 or later"},
		{what: "an unreadable version", version: "1.x", refusal: "0.17 or later"},
		{what: "a later major version", version: "1.0"},
	} {
		machine := &repositoryMachine{version: cmp.Or(c.version, "0.17"), reading: c.reading, entries: strings.Fields(c.entries)}
		p := &Process{Env: Env{Machine: machine, Clock: retry.SystemClock{}}}
		p.Settings.Repository = c.repository
		p.MustExist = c.hasExisted

		err := p.open(t.Context())

		if machine.created != c.created {
			t.Errorf("%s: created is %t", c.what, machine.created)
		}
		if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%s: got %v, want %q", c.what, err, c.refusal)
		}
		if lacksDisk := c.hasExisted && c.repository != ""; errors.Is(err, errNoDisk) != lacksDisk {
			t.Errorf("%s: got %v, but lacksDisk is %t", c.what, err, lacksDisk)
		}
	}
}
