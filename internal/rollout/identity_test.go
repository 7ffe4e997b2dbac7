package rollout_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// identityType is a stateless App type whose environment variables and file contain the instance's name and node.
type identityType struct {
	rollouttest.FakeType
	refuse error // returned by Issue
}

func (identityType) Inject(id app.Identity) map[string]string {
	return map[string]string{"MY_NAME": id.Instance, "MY_NODE": id.Node}
}

func (p identityType) Issue(a renderer.App, id app.Identity, now time.Time) ([]renderer.File, error) {
	if now.IsZero() {
		return nil, errors.New("no clock")
	}
	return []renderer.File{{Path: "/etc/fake/name.key", Content: fmt.Sprintf("%s of %s on %s", id.Instance, a.Name, id.Node), Mode: 0o400}}, p.refuse
}

func newIdentitySim(t *testing.T, kind identityType, options ...incustest.Option) *sim {
	s := newSim(t, 1, options...)
	types, err := renderer.NewRegistry(kind)
	must(t, err)
	s.Types = types
	return s
}

func TestEachInstanceGetsItsOwnIdentity(t *testing.T) {
	for name, options := range map[string][]incustest.Option{"standalone": nil, "cluster": {incustest.WithMembers("n1", "n2")}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newIdentitySim(t, identityType{}, options...)
				s.Desired.Endpoint = nil // endpoints aren't supported on a bridge in an Incus cluster
				s.Server.OnStart = func(i incus.Instance) error {
					key, info, ok := s.Server.File(i.Name, "/etc/fake/name.key")
					if want := i.Name + " of web on " + node(i); !ok || string(key) != want || info.Mode != 0o400 {
						t.Errorf("%s starts with the key %q and mode %#o, want %q and 0400", i.Name, key, info.Mode, want)
					}
					if i.Config["environment.MY_NAME"] != i.Name || i.Config["environment.MY_NODE"] != node(i) || node(i) == "" {
						t.Errorf("%s starts with the configuration %v, want its name and node in it", i.Name, i.Config)
					}
					return nil
				}
				s.MustCreate()
				s.Must(s.Upgrade("1.1.0"))
				s.Expect("after the upgrade", "web-g1 active 1.1.0 Running → nothing")
			})
		})
	}
}

// node returns the value of HOMELABOPS_NODE in an instance.
func node(i incus.Instance) string { return i.Config["environment.HOMELABOPS_NODE"] }

func TestInjectedIdentityIsNotDrift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newIdentitySim(t, identityType{})
		s.MustCreate()
		before := s.Server.Count(incustest.Any)
		result := s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(s.Desired)))
		for _, r := range s.Server.Requests()[before:] {
			if r.Mutating() {
				t.Errorf("a second apply called %s %s, want no changes", r.Method, r.Path)
			}
		}
		if drift := result.App.Replicas["0"].Active.Drift; len(drift) > 0 {
			t.Errorf("injected variables are reported as drift: %v", drift)
		}
	})
}

func TestCreateLeavesNothingIfFilesCannotBeIssued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newIdentitySim(t, identityType{refuse: errors.New("the CA has expired")})
		_, err := s.Create()
		if err == nil || !strings.Contains(err.Error(), "the CA has expired") || !strings.Contains(err.Error(), "web-g0") {
			t.Errorf("want the error of web-g0's file, got: %v", err)
		}
		if names := s.Server.Names(); len(names) != 0 {
			t.Errorf("instances %v remain", names)
		}
	})
}
