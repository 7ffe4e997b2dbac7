//go:build lab

package labtest_test

import (
	"context"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// imageDeleter deletes the image before the first request for each instance, as the destroy of another App can.
type imageDeleter struct {
	*incus.Client
	deletedFor map[string]bool
}

func (d imageDeleter) CreateInstance(ctx context.Context, post incus.InstancesPost) (incus.Operation, error) {
	if !d.deletedFor[post.Name] {
		d.deletedFor[post.Name] = true
		if err := d.DeleteImage(ctx, post.Source.Fingerprint); err != nil {
			return nil, err
		}
	}
	return d.Client.CreateInstance(ctx, post)
}

func TestOfficialDeletedImageIsDownloadedAgain(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	b := newBench(t, l, 1)
	_, err := l.Incus(t.Context(), "project", "set", b.client.Project(), "features.images=true")
	must(t, err)
	deleter := imageDeleter{Client: b.client, deletedFor: map[string]bool{}}
	b.Incus, b.Remotes = deleter, map[string]plan.ImageRemote{"docker": {Server: "https://docker.io", Protocol: "oci"}}
	b.desired.Endpoint = nil
	b.desired.App.Image = "docker:library/nginx:1.28.0"
	b.desired.App.Version = ""
	b.desired.App.Health = &renderer.Health{HTTP: &renderer.HTTPProbe{Port: 80, Path: "/"}}

	result, err := b.Apply(t.Context(), rollouttest.ToCreate(b.desired))
	must(t, err)
	all := result.App.Instances()
	if len(all) != 1 || !all[0].Running() || !all[0].Promoted() || !deleter.deletedFor[all[0].Name] {
		t.Errorf("the App has %s, and the image was deleted for %v", state(result.App), deleter.deletedFor)
	}
	_, err = b.Destroy(t.Context(), "web", result.App)
	must(t, err)

	// The destroy keeps the image while an instance of another test has the same one.
	_, err = retry.Gone(b.client.DeleteImage(t.Context(), all[0].Tags.Image))
	must(t, err)
}
