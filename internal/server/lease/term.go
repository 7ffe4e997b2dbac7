package lease

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Profiles is the subset of the Incus profile API that is used to store locks.
type Profiles interface {
	// GetProfilesAt lists the profiles and returns the time by the server's clock.
	GetProfilesAt(ctx context.Context) ([]incus.Profile, time.Time, error)
	GetProfile(ctx context.Context, name string) (profile *incus.Profile, etag string, err error)
	CreateProfile(ctx context.Context, profile incus.Profile) error
	UpdateProfile(ctx context.Context, name string, profile incus.Profile, etag string) error
	DeleteProfile(ctx context.Context, name string) error
}

// ProfilesOf adapts client for use as Leases.Profiles. Lock requests bypass the client's concurrency limit, so that other requests can't delay
// a renewal.
func ProfilesOf(client *incus.Client) func(project string) Profiles {
	return func(project string) Profiles { return client.Aside().UseProject(project) }
}

// term is the period for which one run has the lock, as stored in an Incus profile.
type term struct {
	Number   int64
	Holder   string
	Acquired time.Time
	Expires  time.Time
	Released bool
	Awaited  bool // see Leases.Awaited
}

// ours reports whether the provider wrote the term. Profiles that a user created or edited must not be deleted.
func (t term) ours() bool { return t.Holder != "" }

// same reports whether t and other are the same term, ignoring renewals.
func (t term) same(other term) bool { return t.Number == other.Number && t.Holder == other.Holder }

// valid reports whether the term is in effect at the given server time.
func (t term) valid(now time.Time) bool { return t.Number > 0 && !t.Released && now.Before(t.Expires) }

// chain reads and writes the terms of one App's lock.
type chain struct {
	profiles Profiles
	prefix   string // see profilePrefix
}

// profilePrefix returns the name prefix of an App's lock profiles: "lease-<app>-" in the default project, and "lease-<project>.<app>-" in
// others. The two forms can't collide, because App names contain no dots. Long names are shortened with a hash.
func profilePrefix(project, name string) string {
	if project != "" && project != "default" {
		name = project + "." + name
	}
	const longest = 64 - len("lease--9999999") // Incus 7.0 limits the length of profile names
	if len(name) > longest {
		hash := fmt.Sprintf("_%.8x", sha256.Sum256([]byte(name)))
		name = name[:longest-len(hash)] + hash
	}
	return "lease-" + name + "-"
}

const (
	keyHolder   = app.TagPrefix + "holder"
	keyAcquired = app.TagPrefix + "acquired"
	keyExpires  = app.TagPrefix + "expires"
	keyAwaited  = app.TagPrefix + "awaited"
	keyReleased = app.TagPrefix + "released"
)

func (c chain) name(number int64) string { return c.prefix + strconv.FormatInt(number, 10) }

func (c chain) profile(t term) incus.Profile {
	p := incus.Profile{
		Name: c.name(t.Number), Description: "homelabops: lock of an App",
		Config: map[string]string{
			keyHolder: t.Holder, keyAcquired: stamp(t.Acquired), keyExpires: stamp(t.Expires), keyReleased: strconv.FormatBool(t.Released),
			app.KeyFormat: app.FormatTag,
		},
	}
	if t.Awaited {
		p.Config[keyAwaited] = "true"
	}
	return p
}

// terms are sorted by number.
type terms []term

func (t terms) last() term {
	if len(t) == 0 {
		return term{}
	}
	return t[len(t)-1]
}

// read returns the terms and the server's current time. If a manual edit has made a term's timestamps unparsable, the term counts as valid.
func (c chain) read(ctx context.Context) (terms, time.Time, error) {
	profiles, now, err := c.profiles.GetProfilesAt(ctx)
	if err != nil {
		return nil, now, err
	}
	var all terms
	for _, p := range profiles {
		digits, ours := strings.CutPrefix(p.Name, c.prefix)
		number, err := strconv.ParseInt(digits, 10, 64)
		if !ours || err != nil || number < 1 || c.name(number) != p.Name { // skips names like lease-web-07, which no run creates
			continue
		}
		if err := app.CheckFormatTag("the lock "+p.Name, p.Config); err != nil {
			return nil, now, err
		}
		t := term{Number: number, Holder: p.Config[keyHolder], Released: p.Config[keyReleased] == "true", Awaited: p.Config[keyAwaited] == "true"}
		t.Acquired, _ = time.Parse(time.RFC3339, p.Config[keyAcquired])
		if t.Expires, err = time.Parse(time.RFC3339, p.Config[keyExpires]); err != nil {
			t.Expires = now.AddDate(1, 0, 0)
		}
		all = append(all, t)
	}
	slices.SortFunc(all, func(a, b term) int { return cmp.Compare(a.Number, b.Number) })
	return all, now, nil
}

func (c chain) create(ctx context.Context, t term) error {
	return c.profiles.CreateProfile(ctx, c.profile(t))
}

// write updates t's profile, or returns a takenError if another run now owns it. It retries on an ETag mismatch, which a delayed write from
// this same run can cause.
func (c chain) write(ctx context.Context, t term) error {
	for {
		etag, err := c.own(ctx, t)
		if err != nil {
			return err
		}
		if err := c.profiles.UpdateProfile(ctx, c.name(t.Number), c.profile(t), etag); !errors.Is(err, incus.ErrPrecondition) {
			return err
		}
	}
}

// takenError means that another run has the term now.
type takenError struct{ term }

func (e *takenError) Error() string {
	return fmt.Sprintf("%s took it (lock number %d)", cmp.Or(e.Holder, "an unknown run"), e.Number)
}

// own returns the ETag of t's profile, or a takenError if another run now owns the profile.
func (c chain) own(ctx context.Context, t term) (etag string, err error) {
	profile, etag, err := c.profiles.GetProfile(ctx, c.name(t.Number))
	if err != nil {
		return "", err
	}
	if now := (term{Number: t.Number, Holder: profile.Config[keyHolder]}); !now.same(t) {
		return "", &takenError{now}
	}
	return etag, nil
}

// withdraw deletes a term that the run has created but can't keep.
func (c chain) withdraw(ctx context.Context, t term) error {
	var taken *takenError
	_, err := c.own(ctx, t)
	if err == nil {
		err = c.profiles.DeleteProfile(ctx, c.name(t.Number))
	}
	if errors.As(err, &taken) || errors.Is(err, incus.ErrNotFound) {
		return nil
	}
	return err
}

// remove deletes the terms with Number < below. It does nothing if the caller's term is no longer the latest, because another run
// may have the lock.
func (c chain) remove(ctx context.Context, own term, below int64) error {
	all, _, err := c.read(ctx)
	if err != nil || !all.last().same(own) {
		return err
	}
	for _, t := range all {
		if t.Number >= below || !t.ours() {
			continue
		}
		if err := c.profiles.DeleteProfile(ctx, c.name(t.Number)); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not delete %s: %w", c.name(t.Number), err)
		}
	}
	return nil
}
