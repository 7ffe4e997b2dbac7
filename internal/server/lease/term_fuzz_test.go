package lease

import (
	"context"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func FuzzTerms(f *testing.F) {
	for _, digits := range []string{"7", "07", "+7", "-7", "0", "", "x", "7 ", "9223372036854775807", "9223372036854775808", "7_0"} {
		f.Add(digits, "run", "2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z", "false")
	}
	f.Add("7", "", "", "soon", "true")
	f.Add("7", "run", "2026-01-01T00:00:00+14:00", "9999-12-31T23:59:59Z", "TRUE")
	f.Fuzz(func(t *testing.T, digits, holder, acquired, expires, released string) {
		now := time.Date(2026, time.January, 1, 0, 0, 30, 0, time.UTC)
		c := chain{prefix: profilePrefix("apps", "web")}
		written := incus.Profile{Name: c.prefix + digits, Config: map[string]string{keyHolder: holder, keyAcquired: acquired, keyExpires: expires, keyReleased: released}}
		c.profiles = fakeProfiles{now, []incus.Profile{c.profile(term{Number: 5, Holder: "other"}), written}}
		all, _, err := c.read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range all {
			// Profile names must round-trip: formatting the parsed term number must give the original name.
			if name := c.name(r.Number); name != written.Name && name != c.name(5) || r.Number < 1 {
				t.Errorf("profile %q was read as term %d, whose profile name is %q", written.Name, r.Number, name)
			}
			if _, unread := time.Parse(time.RFC3339, expires); r.Number != 5 && unread != nil && released != "true" && !r.valid(now) {
				t.Errorf("the term counts as expired, although its expiry %q is unreadable", expires)
			}
		}
		if last := all.last(); len(all) == 0 || last.Number < 5 || len(all) > 2 {
			t.Errorf("%q: unexpected terms %+v", digits, all)
		}
	})
}

type fakeProfiles struct {
	now time.Time
	all []incus.Profile
}

func (l fakeProfiles) GetProfilesAt(context.Context) ([]incus.Profile, time.Time, error) {
	return l.all, l.now, nil
}
func (fakeProfiles) GetProfile(context.Context, string) (*incus.Profile, string, error) {
	return nil, "", incus.ErrForbidden
}
func (fakeProfiles) CreateProfile(context.Context, incus.Profile) error { return incus.ErrForbidden }
func (fakeProfiles) UpdateProfile(context.Context, string, incus.Profile, string) error {
	return incus.ErrForbidden
}
func (fakeProfiles) DeleteProfile(context.Context, string) error { return incus.ErrForbidden }
