//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// newStackUpgrade returns an upgrade whose directory has the Compose projects of the release, at the paths at which the unit tests find them.
func newStackUpgrade(t *testing.T, release string) *upgrade {
	t.Helper()
	s := newStageOn(t, lab.Attach(t))
	if *record {
		s.project = "default" // as in memory. The name of a stack's network depends on it, and with that all hashes.
	}
	u := newUpgrade(s, release)
	u.copyProjects()
	return u
}

func (u *upgrade) copyProjects() {
	u.t.Helper()
	u.must(os.CopyFS(filepath.Join(u.now.w.Dir, "testdata/releases", u.release), os.DirFS(filepath.Join(recordings, u.release))))
}

// configIn returns the configuration in some files of the release.
func (u *upgrade) configIn(files ...string) string {
	u.t.Helper()
	config := ""
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(recordings, u.release, file))
		u.must(err)
		config += string(text)
	}
	return u.withProvider(u.Socket(), config)
}

// writeEach appends a row to a file in each of some instances.
func (u *upgrade) writeEach(files map[string]string, row string) {
	u.t.Helper()
	for instance, file := range files {
		u.inside(instance, "echo "+row+" >>"+file)
	}
}

// TestOfficialUpgradeWithStacksAndRestorePoints lets an earlier provider update a stack and Apps, and roll back a build of a followed tag. The
// present provider must plan no change, and then return to the restore points of that update.
func TestOfficialUpgradeWithStacksAndRestorePoints(t *testing.T) {
	t.Parallel()
	tag := newMovingTag(t)
	newStackUpgrade(t, recording.Latest).returnToRestorePoints(tag)
}

func (u *upgrade) returnToRestorePoints(tag *movingTag) {
	t, config := u.t, u.configIn("containers.tf")
	set := func(variables string) {
		u.now.file("terraform.tfvars", fmt.Sprintf("registry = %q\n%s\n", tag.address, variables))
	}
	withRows := map[string]string{"shop-db-main": "/data/rows", "shop-web": "/config/rows", "wiki": "/cache/rows", "store": "/cache/rows"}
	server := lab.NewNeighbour(t).Server
	serves := func(release, rows string) {
		t.Helper()
		for instance, file := range withRows {
			u.prints(instance, "cat "+file, rows)
		}
		for _, port := range []int{39120, 39121} {
			if got, err := call(fmt.Sprintf("http://%s:%d/release", server, port), ""); got != release {
				t.Errorf("port %d serves release %q (%v), want %s", port, got, err, release)
			}
		}
	}

	tag.push("1.34.3")
	set("")
	u.earlier.apply(config)
	u.writeEach(withRows, "first")
	tag.push("1.35.0")
	set("release = 2")
	u.earlier.apply(config)
	u.writeEach(withRows, "second")
	tag.push("1.36.0")
	set("release = 2\ndeadline = \"5s\"")
	says(t, u.earlier.fails(config), status500, "not tried again")
	set("release = 2")
	u.registries = append(u.registries, tag)
	u.record("containers")
	before := u.identities()

	u.plans("-refresh=false")
	says(t, u.now.applies(config), "was rolled back")
	if after := u.identities(); !reflect.DeepEqual(before, after) {
		t.Errorf("the instances have changed from %v to %v", before, after)
	}
	serves("2", "first\nsecond")

	u.inside("shop-web", "printf 'of the service' >/etc/motd")
	set("returns = true")
	u.now.apply("")
	serves("1", "first")
	u.prints("shop-web", "cat /etc/motd; stat -c ' %u' /etc/motd; grep -c /etc/motd /proc/mounts", "hello\n 1000\n1")
	u.now.destroy()
	u.must(u.has())
	u.deleteVolumes()
}

// TestOfficialUpgradeAfterKilledStack kills an earlier provider in an update that damages the data. The present provider must undo that update.
func TestOfficialUpgradeAfterKilledStack(t *testing.T) {
	t.Parallel()
	newStackUpgrade(t, recording.Latest).undoKilledStack()
}

func (u *upgrade) undoKilledStack() {
	config := func(tag int) string {
		return u.withProvider(u.Socket(), fmt.Sprintf(`resource "homelabops_stack" "pair" {
  name      = "pair"
  files     = ["testdata/releases/%s/pair/compose.yaml"]
  variables = { TAG = %d }
  %s
}`, u.release, tag, quickStack))
	}
	for n, line := range sample.Of(u.t, 1, []string{"take restore point", "pair-db passed its health gate", "restore volume pair-media"}) {
		u.earlier.apply(config(1))
		u.inside("pair-web", "echo row >/db/rows; echo row >/media/rows")
		u.earlier.write(config(3))
		u.earlier.killAt(line)
		u.record(fmt.Sprint("stack-killed-", n+1))
		u.expireLocks()
		u.now.apply(config(1))
		u.prints("pair-web", "cat /db/rows /media/rows; echo $RELEASE; "+fetch("db:8080/name"), "row\nrow\n1\npair-db")
		u.now.settled()
		u.now.destroy()
		u.deleteVolumes()
	}
}
