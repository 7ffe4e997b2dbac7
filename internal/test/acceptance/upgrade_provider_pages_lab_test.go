//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/faultproxy"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestOfficialUpgradeWithPagesAndSharedStorage(t *testing.T) {
	t.Parallel()
	sample.One(t, map[string]func(*testing.T){ // the tests in memory replay both
		"renamed": func(t *testing.T) { newStackUpgrade(t, recording.Latest).installWaitingBuild(newMovingTag(t)) },
		"shared":  func(t *testing.T) { newClusterUpgrade(t, recording.Latest).rollOnSharedStorage() },
	})
}

// installWaitingBuild lets an earlier provider rename a stack, with a kill on the way, and see a build that is too young. The present provider
// must plan no change, and count the age of that build from then.
func (u *upgrade) installWaitingBuild(tag *movingTag) {
	t, config := u.t, u.configIn("renamed.tf")
	set := func(more string) {
		u.now.file("terraform.tfvars", fmt.Sprintf("registry = %q\n%s\n", tag.address, more))
	}
	proxy := faultproxy.Start(t, u.Socket())

	tag.created = time.Unix(0, 0) // the age of such a build counts from its first sight
	tag.push("1.35.0")
	tag.push("1.34.3")
	u.registries = append(u.registries, tag)
	set("")
	u.earlier.apply(config)
	u.writeEach(map[string]string{"diary-web": "/data/rows", "diary-pages": "/cache/rows"}, "first")

	set(`name = "journal"`)
	u.earlier.write(strings.ReplaceAll(config, u.Socket(), proxy.Socket()))
	if !u.killBefore(proxy, regexp.MustCompile(app.KeyRenaming), 3) {
		t.Fatal("the apply ended before it was killed")
	}
	u.record("renaming")
	u.expireLocks()
	u.earlier.apply(config)

	tag.push("1.35.0")
	says(t, u.earlier.applies(config), "Update waits")
	seen := time.Now()
	u.record("renamed")

	says(t, u.now.applies(config), "No changes", "Update waits")
	time.Sleep(time.Until(seen.Add(5 * time.Second)))
	set("name = \"journal\"\nmin_age = \"5s\"")
	u.now.apply("")
	if version := u.instance("journal-web").Config[app.KeyVersion]; version != "1.35.0" {
		t.Errorf("the stack runs %s, want the build that has waited", version)
	}
	u.prints("journal-web", "cat /data/rows", "first")
	u.prints("journal-pages", "cat /cache/rows", "first")

	u.now.destroy()
	u.deleteVolumes()
}

// rollOnSharedStorage lets an earlier provider share two volumes, and make one of them local. The present provider must restart no service,
// keep the uploads in an update, and refuse the stale folder.
func (u *upgrade) rollOnSharedStorage() {
	config := u.configIn("shared.tf")
	u.emptyFolder("/var/tmp/nas")

	u.earlier.apply(config)
	u.writeEach(map[string]string{"gallery-web-0": "/cache/rows", "gallery-index": "/cache/rows"}, "first")
	u.now.file("terraform.tfvars", "index_is_local = true\n")
	u.earlier.apply(config)
	u.writeEach(map[string]string{"gallery-index": "/cache/rows"}, "second")
	u.record("shared")

	u.checkOnlyAgentsAndLinksAreReplaced("homelabops_stack.gallery")
	u.now.file("terraform.tfvars", "index_is_local = true\nrelease = 2\n")
	u.now.apply("")
	u.prints(u.serving("gallery-web").Name, "cat /cache/rows; echo $RELEASE", "first\n2")

	u.now.file("terraform.tfvars", "release = 2\n")
	says(u.t, u.now.fails(config), "Change refused", "would get the earlier data")
}
