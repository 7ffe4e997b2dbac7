package incus_test

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

const remote = "https://images.example.net"

var (
	pulls  = incustest.To(http.MethodPost, "/1.0/images")
	debian = incus.ImageSource{Server: remote, Protocol: "simplestreams", Alias: "debian/13"}

	registry = incus.ImageSource{Server: "https://registry.example.net", Protocol: "oci", Alias: "web:1", Username: "ci", Password: "hush!"}
)

func TestLocalImageNeedsNoChange(t *testing.T) {
	server := incustest.New()
	want := server.AddImage("web/1.27.3", "1.27.3")
	client := server.Client(t)
	for _, source := range []incus.ImageSource{{Alias: "web/1.27.3"}, {Fingerprint: want}, {Fingerprint: want[:12]}, {Alias: want[:12]}} {
		got, err := client.EnsureImage(t.Context(), source, "container")
		if err != nil || got != want {
			t.Errorf("%s: got %s, %v", source, got, err)
		}
	}
	if got := server.Count(incustest.Mutating); got != 0 {
		t.Errorf("%d changes were sent, want none", got)
	}
}

func TestConcurrentCallersShareOnePull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		want := server.AddRemoteImage(remote, "simplestreams", "debian/13", "13")
		server.Slow(pulls, time.Minute)
		client := server.Client(t)
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var callers sync.WaitGroup
		callers.Go(func() {
			if _, err := client.EnsureImage(impatient, debian, "container"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want the context's error", err)
			}
		})
		synctest.Wait() // until the caller with the short timeout has started the pull
		for range 5 {
			callers.Go(func() {
				got, err := client.EnsureImage(t.Context(), debian, "container")
				if err != nil || got != want {
					t.Errorf("got %s, %v, want %s", got, err, want)
				}
			})
		}
		callers.Wait()
		if got := server.Count(pulls); got != 1 {
			t.Errorf("%d pulls, want 1", got)
		}
	})
}

func TestAbandonedPullEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		want := server.AddRemoteImage(remote, "simplestreams", "debian/13", "13")
		server.Slow(pulls, time.Minute)
		client := server.Client(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := client.EnsureImage(ctx, debian, "container"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the context's error", err)
		}
		if got, err := client.EnsureImage(t.Context(), debian, "container"); err != nil || got != want {
			t.Errorf("a later caller got %s, %v", got, err)
		}
	})
}

func TestPullIsRepeatedIfTheImageExists(t *testing.T) {
	for _, text := range []string{
		"UNIQUE constraint failed: images.project_id, images.fingerprint", "Image with same fingerprint already exists", // another process was faster
		`Image "acaf0a00c9546f69d0a66f1deccd4cafa3ceab21035eeace3c6def6ae0520c55" already exists in a different format`, // the image is in another project
	} {
		server := incustest.New()
		want := server.AddRemoteImage(remote, "simplestreams", "debian/13", "13")
		server.FailOperation(1, pulls, text)
		got, err := server.Client(t).EnsureImage(t.Context(), debian, "container")
		if err != nil || got != want || server.Count(pulls) != 2 {
			t.Errorf("%q: got %s, %v after %d pulls", text, got, err, server.Count(pulls))
		}
	}
}

// failedSkopeo returns the error that Incus 7.0 reports if skopeo fails.
func failedSkopeo(arguments, message string) string {
	return `Failed getting remote image info: Failed to run: skopeo --insecure-policy inspect docker://` + arguments +
		`: exit status 1 (time="2026-12-17T16:16:54Z" level=fatal msg=` + strconv.Quote(message) + ")"
}

func TestPullErrors(t *testing.T) {
	const image = `Error parsing image name "docker://registry.example.net/web:1": `
	for name, one := range map[string]struct {
		answer  string // error message from Incus 7.0.2
		kind    error
		message string
	}{
		"no such tag": {
			failedSkopeo("registry.example.net/web:1 --no-tags", image+"reading manifest 1 in registry.example.net/web: manifest unknown"),
			incus.ErrNotFound, "reading manifest 1 in registry.example.net/web: manifest unknown",
		},
		"wrong password": {
			failedSkopeo("registry.example.net/web:1 --no-tags --authfile=/var/lib/incus/images/incus_client_auth_177255539", image+"reading manifest 1 in registry.example.net/web: unauthorized"),
			incus.ErrImageAccess, "reading manifest 1 in registry.example.net/web: unauthorized",
		},
		"private or missing image of Docker Hub": {
			failedSkopeo("registry.example.net/web:1 --no-tags", image+"reading manifest 1 in registry.example.net/web: requested access to the resource is denied"),
			incus.ErrImageAccess, "reading manifest 1 in registry.example.net/web: requested access to the resource is denied",
		},
		"unreachable registry": {
			failedSkopeo("registry.example.net/web:1 --no-tags", image+`pinging container registry registry.example.net: Get "https://registry.example.net/v2/": dial tcp 192.0.2.7:443: connect: connection refused`),
			incus.ErrImageServer, `pinging container registry registry.example.net: Get "https://registry.example.net/v2/": dial tcp 192.0.2.7:443: connect: connection refused`,
		},
		"registry without a certificate": {
			failedSkopeo("nas.lan/web:1 --no-tags",
				image+`pinging container registry nas.lan: Get "https://nas.lan/v2/": http: server gave HTTP response to HTTPS client`),
			incus.ErrImagePlainHTTP, `pinging container registry nas.lan: Get "https://nas.lan/v2/": http: server gave HTTP response to HTTPS client`,
		},
		"other architecture": {
			failedSkopeo("registry.example.net/web:1 --no-tags", `Error parsing manifest for image: choosing image instance: no image found in image index for architecture "amd64", variant "", OS "linux"`),
			incus.ErrArchitecture, `Error parsing manifest for image: choosing image instance: no image found in image index for architecture "amd64", variant "", OS "linux"`,
		},
		"missing system image": {
			"Failed getting image: The requested image couldn't be found",
			incus.ErrNotFound, "Failed getting image: The requested image couldn't be found",
		},
		"URL in the answer": {
			`Failed to connect to oci server "https://ci:hush%21@registry.example.net": no access for ci:hush!`,
			incus.ErrOperation, `Failed to connect to oci server "https://registry.example.net": no access for ci:redacted`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := incustest.New(incustest.WithExtensions("instance_oci"))
			server.RefuseRemote(registry.Server, "oci", registry.Alias, one.answer)
			_, err := server.Client(t).EnsureImage(t.Context(), registry, "container")
			var failed *incus.Error
			if !errors.Is(err, one.kind) || !errors.As(err, &failed) || failed.Message != one.message {
				t.Errorf("got %v, want %v: %s", err, one.kind, one.message)
			}
			if got := server.Count(pulls); got != 1 {
				t.Errorf("%d pulls, want 1", got)
			}
		})
	}
	server := incustest.New()
	if _, err := server.Client(t).EnsureImage(t.Context(), debian, "container"); !errors.Is(err, incus.ErrNotFound) {
		t.Errorf("got %v for an image that the remote doesn't have", err)
	}
}

func TestPasswordIsOnlySentToTheServer(t *testing.T) {
	server := incustest.New(incustest.WithExtensions("instance_oci"))
	want := server.AddRemoteImage(registry.Server, "oci", registry.Alias, "1")
	client := server.Client(t)
	got, err := client.EnsureImage(t.Context(), registry, "container")
	if err != nil || got != want {
		t.Fatalf("got %s, %v", got, err)
	}
	image, err := client.GetImage(t.Context(), got)
	if err != nil || image.UpdateSource == nil || image.UpdateSource.Server != registry.Server {
		t.Errorf("got %+v, %v, want the server %s", image.UpdateSource, err, registry.Server)
	}
	if text := registry.String(); strings.Contains(text, "hush") {
		t.Errorf("the source is shown as %s", text)
	}
}

func TestHiddenImageIsForbidden(t *testing.T) {
	server := incustest.New(incustest.WithTrustToken("some token"))
	server.FailNth(1, incustest.To(http.MethodGet, "/1.0/images/aliases/**"), http.StatusNotFound, "Image alias not found")
	_, err := server.Client(t).EnsureImage(t.Context(), incus.ImageSource{Alias: "web"}, "")
	if !errors.Is(err, incus.ErrForbidden) || errors.Is(err, incus.ErrNotFound) {
		t.Errorf("got %v, want forbidden", err)
	}
}

// Two Apps need the same image. If the first one loses its lock, the other must still get the image.
func TestSharedPullSurvivesLostLockOfOtherApp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := incustest.New()
		want := server.AddRemoteImage(remote, "simplestreams", "debian/13", "13")
		client := server.Client(t)
		lost := errors.New("lock lost")
		first := client.Guard(func(context.Context) error { time.Sleep(time.Second); return lost })
		second := client.Guard(func(context.Context) error { return nil })
		ended := make(chan error)
		go func() {
			_, err := first.EnsureImage(t.Context(), debian, "container")
			ended <- err
		}()
		synctest.Wait()
		got, err := second.EnsureImage(t.Context(), debian, "container")
		if err != nil || got != want {
			t.Errorf("the other App's run got %q, %v", got, err)
		}
		if err := <-ended; !errors.Is(err, lost) {
			t.Errorf("the first App's run got %v", err)
		}
	})
}
