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

// Record is what the provider remembers about one followed tag between runs. It is stored in Terraform's private state.
type Record struct {
	Running  Build      `json:"present"`            // the build that the workload runs; zero if unknown
	Latest   Build      `json:"latest"`             // the tag's build at the last refresh; zero if it could not be read
	Rejected *Rejection `json:"rejected,omitempty"` // the last build that was rolled back
	// HasDataDevice is set if an instance has a device with persistent data, including a device from a profile.
	HasDataDevice bool `json:"data_device,omitempty"`
	// CheckFailed is set if the tag may have moved, but the last refresh could not read it.
	CheckFailed bool `json:"unchecked,omitempty"`
	// Pending lists the builds that the tag has pointed to after Running, oldest first.
	Pending []PendingBuild `json:"pending,omitempty"`
	// CheckedAt is when the tag was read. Plans use it as the current time, so that repeated plans give the same result.
	CheckedAt time.Time `json:"checked,omitzero"`
}

// Rejection is a build that was rolled back.
type Rejection struct {
	Build
	Retry string `json:"retry,omitempty"` // the value of follow_tag_retry at the time of the rollback
}

// Refresh queries the registry and updates Latest and Running. runningDigest and the Incus fingerprint identify the image that the workload runs; the
// digest may be empty. After an error, the Record is still valid, and Latest is zero.
func (r *Record) Refresh(ctx context.Context, s Source, runningDigest, fingerprint string) error {
	latestDigest, err := s.engine.Registry.Digest(ctx, s.Name)
	found := Build{}
	if err == nil {
		found, err = r.lookUpBuild(ctx, s, latestDigest)
	}
	r.Latest = found
	r.CheckFailed = err != nil && !errors.Is(err, registry.ErrNotFound)
	if err != nil {
		r.Latest = Build{}
	}

	// Instances that earlier provider releases created have no recorded digest. Use the fingerprint to find out whether they run the latest build.
	if err == nil && runningDigest == "" {
		if config, err := s.fetchConfig(ctx, latestDigest); err == nil && image.HasFingerprint(config, fingerprint) {
			runningDigest = latestDigest
		}
	}
	r.SetRunning(ctx, s, runningDigest)
	return err
}

// SetRunning records that the workload runs the build with the given digest.
func (r *Record) SetRunning(ctx context.Context, s Source, digest string) {
	running := Build{}
	if digest != "" {
		running, _ = r.lookUpBuild(ctx, s, digest) // registries delete builds that have lost their tag; the version is then unknown
	}
	r.Advance(running) // sets r.Running, and drops the pending builds that are not newer
}

// lookUpBuild returns the build with the given digest. It queries the registry only if the Record lacks complete information about that build.
func (r *Record) lookUpBuild(ctx context.Context, s Source, digest string) (Build, error) {
	known := r.KnownBuild(digest)
	// If the latest build has a version, this one probably has too, but an earlier provider release may not have understood its label.
	lacksVersion := known.Version == "" && r.Latest.Version != ""
	wasFullyRead := known.Database != nil // reading a build always sets Database, even if the image has none
	if wasFullyRead && !lacksVersion {
		return known, nil
	}

	found, err := s.fetchBuild(ctx, digest)
	if err != nil && known.ContentHash != "" { // incomplete information from an earlier read is better than none
		return known, nil
	}
	return found, err
}

// KnownBuild returns the recorded build with the given digest. If there is none, only the Digest of the result is set.
func (r *Record) KnownBuild(digest string) Build {
	for _, b := range []Build{r.Latest, r.Running} {
		if b.Digest == digest {
			return b
		}
	}
	if at := r.pendingIndex(Build{Digest: digest}); at >= 0 {
		return r.Pending[at].Build
	}
	return Build{Digest: digest}
}

// Reject records that the update to a digest was rolled back, so that it is not tried again. retry is the current value of follow_tag_retry.
func (r *Record) Reject(digest, retry string) {
	r.Rejected = &Rejection{r.KnownBuild(digest), retry}
	r.Pending = r.Pending[max(0, r.pendingIndex(r.Rejected.Build)):] // drop the older pending builds, which may have failed too
}

// RecallRejected recovers the rejected build from an instance's Incus configuration if the Record has never been refreshed, as is the case after a restore
// or an import.
func (r *Record) RecallRejected(i *inventory.Instance, retry string) {
	if i != nil && i.Config[app.KeyRejected] != "" && r.CheckedAt.IsZero() && r.Rejected == nil {
		r.Reject(i.Config[app.KeyRejected], retry)
	}
}

// ApplyRetry clears the rejection if follow_tag_retry has been set to a new value.
func (r *Record) ApplyRetry(retry string) {
	if r.Rejected != nil && retry != "" && retry != r.Rejected.Retry {
		r.Rejected = nil
	}
}

// Rejects reports whether a digest was rolled back.
func (r *Record) Rejects(digest string) bool { return r.Rejected != nil && r.Rejected.Digest == digest }

// Newest returns the newest active instance that already has the desired configuration, or nil. The other replicas should get the image of that
// instance, because an update may have been interrupted, or may have skipped an offline node.
//
// An instance with a rejected build counts only if the workload has data, because that build may already have converted the data.
func (r *Record) Newest(seen inventory.App, rendered map[string]plan.Rendered, hasData bool) *inventory.Instance {
	var all []*inventory.Instance
	for _, key := range seen.Keys() {
		want, wanted := rendered[key]
		i := seen.Replicas[key].Active
		// i.Tags is the provider's metadata on the instance, not an image tag. Spec and Cold are hashes of the settings whose change replaces an instance.
		isUpToDate := wanted && i != nil && i.Tags.Spec == want.Cold
		if isUpToDate && (hasData || !r.Rejects(i.Tags.Digest)) {
			all = append(all, i)
		}
	}
	if len(all) == 0 {
		return nil
	}
	// Term is the sequence number of the App's lock under which an instance was created, so it grows from apply to apply.
	return slices.MaxFunc(all, func(a, b *inventory.Instance) int {
		return cmp.Or(cmp.Compare(a.Tags.Term, b.Tags.Term), cmp.Compare(a.Tags.Generation, b.Tags.Generation))
	})
}
