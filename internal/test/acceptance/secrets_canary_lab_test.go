//go:build lab

package acceptance_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// canaries holds the secrets, by name, that a test searches for to detect leaks.
type canaries map[string]string

// in returns the canaries that a text contains, in plain text or base64 at any offset.
func (c canaries) in(text []byte) []string {
	var found []string
	for name, canary := range c {
		forms := []string{canary}
		for offset := range 3 {
			encoded := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("x", offset) + canary))
			forms = append(forms, encoded[4:len(encoded)-4]) // without the characters that depend on neighbouring bytes
		}
		if slices.ContainsFunc(forms, func(form string) bool { return bytes.Contains(text, []byte(form)) }) {
			found = append(found, name)
		}
	}
	slices.Sort(found)
	return found
}

// processWatch repeatedly reads the arguments and the environment of all processes, including those in containers.
type processWatch struct {
	canaries canaries
	end      context.CancelFunc
	done     chan struct{}

	mu     sync.Mutex
	scans  int
	seen   map[string]bool // processes that were already scanned
	leaked map[string]bool
}

func watchProcesses(ctx context.Context, c canaries) *processWatch {
	ctx, end := context.WithCancel(ctx)
	p := &processWatch{canaries: c, end: end, done: make(chan struct{}), seen: map[string]bool{}, leaked: map[string]bool{}}
	go func() {
		defer close(p.done)
		for ctx.Err() == nil {
			p.scan()
			select {
			case <-ctx.Done():
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return p
}

func (p *processWatch) scan() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scans++
	folders, _ := filepath.Glob("/proc/[0-9]*")
	for _, folder := range folders {
		arguments, err := os.ReadFile(folder + "/cmdline")
		if err != nil || len(arguments) == 0 {
			continue // the process has exited, or is a kernel thread
		}
		process := folder + " " + string(arguments)
		if p.seen[process] {
			continue
		}
		p.seen[process] = true
		environment, _ := os.ReadFile(folder + "/environ")
		for what, text := range map[string][]byte{"arguments": arguments, "environment": environment} {
			if found := p.canaries.in(text); found != nil {
				p.leaked[fmt.Sprintf("%v in the %s of %s: %.200q", found, what, folder, arguments)] = true
			}
		}
	}
}

// stop ends the watch and fails the test if a process exposed a canary (a test secret). To prove that the watch worked, each given
// string must have appeared in a command line.
func (p *processWatch) stop(t *testing.T, must ...string) {
	t.Helper()
	p.end()
	<-p.done
	for leak := range p.leaked {
		t.Error(leak)
	}
	for _, part := range must {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(p.seen)), func(arguments string) bool { return strings.Contains(arguments, part) }) {
			t.Errorf("no process with the argument %q in %d scans", part, p.scans)
		}
	}
	t.Logf("%d scans found %d processes", p.scans, len(p.seen))
}
