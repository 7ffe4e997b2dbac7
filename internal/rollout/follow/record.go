package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Record tracks the tag of the image in Terraform's state. It is stored in private state.
type Record struct {
	Present  Build      `json:"present"`            // what the workload runs; zero if unknown
	Latest   Build      `json:"latest"`             // what the tag referred to at the last refresh; zero if the registry didn't say
	Rejected *Rejection `json:"rejected,omitempty"` // the last build that was rolled back
	// DataDevice is set if an instance has a device with data, also from a profile.
	DataDevice bool `json:"data_device,omitempty"`
	// Unchecked is set if the tag may have moved, but the last refresh could not read it.
	Unchecked bool `json:"unchecked,omitempty"`
	// Pending has the builds that the tag has had after Present, oldest first.
	Pending []PendingBuild `json:"pending,omitempty"`
	// Checked is when the tag was read. A plan has no other clock.
	Checked time.Time `json:"checked,omitzero"`
}

// Rejection is a build that was rolled back.
type Rejection struct {
	Build
	Retry string `json:"retry,omitempty"` // the argument follow_tag_retry at that time
}

// Refresh asks the registry for the tag. digest and fingerprint identify the image that the workload runs, and digest may be empty.
// After an error, the Record is valid and has no Latest.
func (r *Record) Refresh(ctx context.Context, s Source, digest, fingerprint string) error {
	latest, err := s.engine.Registry.Digest(ctx, s.Name)
	found := Build{}
	if err == nil {
		found, err = r.build(ctx, s, latest)
	}
	r.Latest = found
	r.Unchecked = err != nil && !errors.Is(err, registry.ErrNotFound)
	if err != nil {
		r.Latest = Build{}
	}
	if err == nil && digest == "" { // instances of earlier releases have no digest
		if config, err := s.config(ctx, latest); err == nil && image.HasFingerprint(config, fingerprint) {
			digest = latest
		}
	}
	r.Runs(ctx, s, digest)
	return err
}

// Runs records that the workload runs a digest.
func (r *Record) Runs(ctx context.Context, s Source, digest string) {
	present := Build{}
	if digest != "" {
		present, _ = r.build(ctx, s, digest) // registries delete builds that have lost their tag; the version is then unknown
	}
	r.Advance(present)
}

// build returns the build with a digest. It sends no request if the Record has the build.
func (r *Record) build(ctx context.Context, s Source, digest string) (Build, error) {
	known := r.Known(digest)
	lacksVersion := known.Version == "" && r.Latest.Version != "" // an earlier release has understood fewer labels
	if known.Database != nil && !lacksVersion {
		return known, nil
	}
	found, err := s.read(ctx, digest)
	if err != nil && known.Content != "" {
		return known, nil
	}
	return found, err
}

// Known returns what the Record knows about a digest.
func (r *Record) Known(digest string) Build {
	for _, b := range []Build{r.Latest, r.Present} {
		if b.Digest == digest {
			return b
		}
	}
	if at := r.indexOf(Build{Digest: digest}); at >= 0 {
		return r.Pending[at].Build
	}
	return Build{Digest: digest}
}

// Reject records that a digest was rolled back.
func (r *Record) Reject(digest, retry string) {
	r.Rejected = &Rejection{r.Known(digest), retry}
	r.Pending = r.Pending[max(0, r.indexOf(r.Rejected.Build)):] // an earlier one may have failed too
}

// Recall takes the rejection from an instance, if the Record has never seen the tag. That is so after a restore or an import.
func (r *Record) Recall(i *inventory.Instance, retry string) {
	if i != nil && i.Config[app.KeyRejected] != "" && r.Checked.IsZero() && r.Rejected == nil {
		r.Reject(i.Config[app.KeyRejected], retry)
	}
}

// Retry forgets the rejection if the argument follow_tag_retry has a new value.
func (r *Record) Retry(retry string) {
	if r.Rejected != nil && retry != "" && retry != r.Rejected.Retry {
		r.Rejected = nil
	}
}

// Rejects reports whether a digest was rolled back.
func (r *Record) Rejects(digest string) bool { return r.Rejected != nil && r.Rejected.Digest == digest }

// Newest returns the newest active instance that has the desired configuration, or nil. The other replicas are to get its image: an
// update may have been interrupted, or may have skipped an offline node.
//
// An instance with a rejected build counts only if the workload has data, which that build may have converted.
func (r *Record) Newest(seen inventory.App, rendered map[string]plan.Rendered, data bool) *inventory.Instance {
	var all []*inventory.Instance
	for _, key := range seen.Keys() {
		want, wanted := rendered[key]
		if i := seen.Replicas[key].Active; wanted && i != nil && i.Tags.Spec == want.Cold && (data || !r.Rejects(i.Tags.Digest)) {
			all = append(all, i)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return slices.MaxFunc(all, func(a, b *inventory.Instance) int {
		return cmp.Or(cmp.Compare(a.Tags.Term, b.Tags.Term), cmp.Compare(a.Tags.Generation, b.Tags.Generation))
	})
}
