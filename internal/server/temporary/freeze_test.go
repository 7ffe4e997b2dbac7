package temporary

import (
	"context"
	"maps"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// tagRecorder keeps the tags that are written on any instance.
type tagRecorder struct {
	instance.Incus
	tags map[string]string
}

func (r tagRecorder) PatchInstance(_ context.Context, _ string, patch incus.InstancePatch, _ string) error {
	maps.Copy(r.tags, patch.Config)
	return nil
}

func TestOnlyMatchingFreezesEnd(t *testing.T) {
	for _, c := range []struct {
		what, key, value string
		ends             bool
	}{
		{"that of a backup", freezePrefix + "shop", `{"purpose":"backup","instances":["shop-db"]}`, true},
		{"that of a rehearsal", freezePrefix + "shop", `{"purpose":"rehearsal","instances":["shop-db"]}`, false},
		{"that of an earlier agent", legacyFreezeKey, "shop-web,shop-db", true},
		{"another tag", "user.note", `{"purpose":"backup","instances":["shop-db"]}`, false},
	} {
		server := incustest.New()
		t.Cleanup(server.Close)
		agent := incus.Instance{Name: "agent"}
		agent.Config = map[string]string{c.key: c.value}
		instances := &instance.Client{
			Incus: tagRecorder{server.Client(t), agent.Config},
			Clock: retry.SystemClock{},
			Log:   func(context.Context, string, map[string]any) {},
		}

		err := Thaw(t.Context(), instances, agent, func(f Freeze) bool { return f.Purpose == ForBackup })

		thawed := server.Count(func(r incustest.Request) bool { return strings.HasSuffix(r.Path, "/shop-db/state") }) > 0
		forgotten := agent.Config[c.key] == ""
		if err != nil || thawed != c.ends || forgotten != c.ends {
			t.Errorf("%s: thawed is %t and forgotten is %t, with %v", c.what, thawed, forgotten, err)
		}
	}
}
