package temporary

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhatTheSweeperTakes(t *testing.T) {
	partial := func(owner string) string { return volume.Partial{Owner: owner, FinalName: "shop-db"}.Name() }
	for _, c := range []struct {
		what, name       string
		instance, volume bool
	}{
		{"a part of its sandbox", SandboxName("shop") + "-db", true, true},
		{"its toolbox", ToolboxName("shop"), true, false},
		{"the toolbox of its sandbox", ToolboxName(SandboxName("shop")), true, false},
		{"its incomplete import or restore", partial("shop"), false, true},
		{"the incomplete download of its drill", partial(SandboxName("shop")), false, true},
		{"a service, or a complete import", "shop-db", false, false},
		{"the sandbox of another owner", SandboxName("shop2") + "-db", false, false},
		{"the toolbox of an owner with a longer name", ToolboxName("shop2"), false, false},
		{"the clone of a backup", partial("backup-offsite"), false, false},
	} {
		if got := IsInstanceOf("shop", c.name); got != c.instance {
			t.Errorf("%s: as an instance, it is taken: %t", c.what, got)
		}
		if got := IsVolumeOf("shop", c.name); got != c.volume {
			t.Errorf("%s: as a volume, it is taken: %t", c.what, got)
		}
	}
}

func TestWhichInstanceIsTemporaryForAnyOwner(t *testing.T) {
	for _, c := range []struct {
		what, name string
		want       bool
	}{
		{"a part of a sandbox", SandboxName("shop") + "-db", true},
		{"a toolbox", ToolboxName("blog"), true},
		{"the toolbox of a sandbox", ToolboxName(SandboxName("shop")), true},
		{"a service", "shop-db", false},
		{"a service of a stack that the user has named sandbox", "sandbox-database", false},
		{"a name that only ends like a toolbox", "my-" + ToolboxName("shop"), false},
	} {
		if got := IsInstance(c.name); got != c.want {
			t.Errorf("%s: it is temporary: %t", c.what, got)
		}
	}
}

func TestFreezeOfAnEarlierAgentIsRead(t *testing.T) {
	var agent incus.Instance
	agent.Config = map[string]string{"user.homelab-ops.freezes": "shop-db,shop-web"}
	_, ofService := FreezeOf(agent, "shop-web")
	_, ofOther := FreezeOf(agent, "shop")
	if !ofService || ofOther {
		t.Errorf("the freezes are %v", FreezesOn(agent))
	}
}
