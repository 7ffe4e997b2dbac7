//go:build lab

package labtest_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

func TestLabPushedFileStaysPrivateAndInItsInstance(t *testing.T) {
	t.Parallel()
	b := newBench(t, lab.Attach(t), 1)
	b.create(t)
	privateFileIsNeverReadableByOthers(t, b)
	fileStaysInItsInstance(t, b)
}

// privateFileIsNeverReadableByOthers pushes a secret into a running instance while another user in the instance tries to
// read it.
func privateFileIsNeverReadableByOthers(t *testing.T, b *bench) {
	ctx, stop := context.WithCancel(t.Context())
	caught := make(chan string, 1)
	go func() {
		// The command prints every part of the secret that it can read, until /tmp/enough exists.
		result, err := b.client.ExecInstance(ctx, "web-g0", incus.ExecPost{User: 1000, Command: []string{"sh", "-c",
			"touch /tmp/ready; while [ ! -e /tmp/enough ]; do head -c 100 /srv/secret 2>/dev/null; done"}})
		if err != nil {
			caught <- err.Error()
			return
		}
		caught <- string(result.Stdout)
	}()
	defer stop()
	b.sh(t, "web-g0", "while [ ! -e /tmp/ready ]; do sleep 0.05; done")
	for range 3 {
		err := pusher(b).PushFile(t.Context(), "web-g0", renderer.File{Path: "/srv/secret", Content: strings.Repeat("hush", 4<<20), Mode: 0o400})
		if err != nil {
			t.Fatal(err)
		}
	}
	b.sh(t, "web-g0", "touch /tmp/enough")
	if got := <-caught; got != "" {
		t.Errorf("another user read %.40q", got)
	}
	if got := b.sh(t, "web-g0", "stat -c '%a %u %s' /srv/secret"); got != "400 0 16777216" {
		t.Errorf("the file is %s, want mode, user and size 400 0 16777216", got)
	}
}

// fileStaysInItsInstance pushes files through symbolic links in an instance. The target directory exists both in the
// instance and on the host. The files must not reach the host.
func fileStaysInItsInstance(t *testing.T, b *bench) {
	outside := t.TempDir() // on the host; the instance gets a directory with the same path
	up := strings.Repeat("../", 30)
	b.sh(t, "web-g0", "mkdir -p '"+outside+"'; ln -s '"+outside+"' /absolute; ln -s '"+up+outside[1:]+"' /relative; ln -s /proc/1/root/"+outside+" /kernel")
	for _, link := range []string{"absolute", "relative", "kernel"} {
		if err := pusher(b).PushFile(t.Context(), "web-g0", renderer.File{Path: "/" + link + "/" + link, Content: "here", Mode: 0o400}); err != nil {
			t.Logf("through the link %s: %v", link, err) // the server may reject the path
			continue
		}
		if got := b.sh(t, "web-g0", "cat '"+filepath.Join(outside, link)+"'"); got != "here" {
			t.Errorf("the file behind the link %s contains %q, want \"here\"", link, got)
		}
	}
	// Paths with ".." must not reach the host either.
	for _, path := range []string{"../.." + outside + "/dots", "/" + up + outside[1:] + "/dots"} {
		_ = pusher(b).PushFile(t.Context(), "web-g0", renderer.File{Path: path, Content: "here"})
	}
	if left, err := os.ReadDir(outside); err != nil || len(left) > 0 {
		t.Errorf("the host's directory contains %v (%v), want nothing", left, err)
	}
}

// pusher returns a client that writes files into a bench's instances.
func pusher(b *bench) *instance.Client {
	return &instance.Client{Incus: b.client, Clock: retry.SystemClock{}}
}
