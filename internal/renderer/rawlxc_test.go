package renderer

import (
	"os/exec"
	"strings"
	"testing"
)

func TestReadOnlyRootIsNoDriftInEitherForm(t *testing.T) {
	configured := "lxc.uts.name = web\n" + ReadOnlyRoot
	created := RawLXC("SIGTERM", false, nil, "", configured)
	if !strings.HasSuffix(created, readOnlyHook) {
		t.Errorf("a new instance gets %q", created)
	}
	for _, value := range []string{created, strings.Replace(created, readOnlyHook, ReadOnlyRoot, 1)} {
		if got := WithConfiguredLXC(value, configured); got != value {
			t.Errorf("%q becomes %q", value, got)
		}
		if drifted := strings.Replace(value, "= web", "= other", 1); WithConfiguredLXC(drifted, configured) != value {
			t.Errorf("%q is not repaired", drifted)
		}
	}

	if writable := strings.Replace(created, readOnlyHook, "", 1); WithConfiguredLXC(writable, configured) != created {
		t.Errorf("%q stays writable", writable)
	}
}

func TestReadOnlyRootFindsMountWithAnyPathOfTheContainer(t *testing.T) {
	command := strings.Replace(strings.TrimPrefix(readOnlyHook, "lxc.hook.mount = "), "mount -n", "command -v mount #", 1)
	hook := exec.CommandContext(t.Context(), "/bin/sh", "-c", "exec "+command) // as LXC does
	hook.Env = []string{"PATH=/opt/app/bin"}
	out, err := hook.Output()
	if !strings.HasSuffix(string(out), "/mount\n") {
		t.Errorf("the hook finds %q (%v)", out, err)
	}
}
