package container

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

func TestMain(m *testing.M) {
	binary.UsePlaceholders()
	m.Run()
}

func TestBuildWithoutALauncherRefusesWhatWouldLeaveMorePrivileges(t *testing.T) {
	for _, c := range []struct {
		architecture string
		options      launcher.Options
		notice, text string
	}{
		{"x86_64", launcher.Options{DroppedCaps: 1}, "", "make install"},
		{"aarch64", launcher.Options{NoNewPrivileges: true}, "", "make install"},
		{"s390x", launcher.Options{DroppedCaps: 1}, "", "remove cap_drop"},
		{"x86_64", launcher.Options{}, noLauncherTitle, "make install"},
	} {
		got := missingLauncherProblems(c.architecture, c.options)
		if len(got) != 1 || got[0].WarningTitle != c.notice || !strings.Contains(got[0].Err.Error(), c.text) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	if got := BuildProblems("s390x", launcher.Options{}); got != nil {
		t.Errorf("the user can't get a launcher, but is told %v", got)
	}
	if got := BuildProblems("x86_64", launcher.Options{DroppedCaps: 1}); got != nil {
		t.Errorf("with a launcher: %v", got)
	}
}
