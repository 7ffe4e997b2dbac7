//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// The share has survived in part, and contains the repository. The photos are behind a link to a disk that is new.
func TestOfficialBackupGivesBackWhatItHasSaved(t *testing.T) {
	t.Parallel()
	s, root := privateStage(t), serverFolder(t)
	there := func(script string) string { return mustShell(t, "set -e; cd "+root+"\n"+script) }
	there(`mkdir -p srv disk/photos share/restic share/old share/new; ln -s ../disk/photos srv/photos
		head -c 1M /dev/urandom >disk/photos/a.jpg; mknod disk/photos/null c 1 3
		cd share; for name in kept changed old/a new/a new/b 'new/[c]*' "$(printf 'new/\344')"; do echo text >"$name"; done; chown -R 7:8 new`)
	attributes := []string{"user.before", "security.NTACL", "user.DOSATTRIB", "user.after"}
	for _, name := range attributes {
		if err := unix.Setxattr(root+"/disk/photos/a.jpg", name, []byte("value"), 0); err != nil {
			t.Fatal(err)
		}
	}
	const listing = `find disk/photos share -name restic -prune -o ! -name null ! -name changed ! -name marker -printf '%p %u:%g %m\n' | sort
		cat disk/photos/a.jpg share/old/* share/new/* | cksum`
	before := there(listing)

	run := s.cli()
	run.file("album/compose.yaml", fmt.Sprintf(`{volumes: {db: }, services: {web: {image: "example/service:1", restart: always,
  volumes: [db:/cache, "%[1]s/srv/photos:/photos", "%[1]s/share:/share"]}}}`, root))
	config := func(more ...string) string {
		folders := fmt.Sprintf(`folders = ["%[1]s/srv/photos", "%[1]s/share"]`, root)
		return s.provider() + offsite(root+"/share/restic") + stack("album", backedUp(append(more, folders)...))
	}
	run.apply(s.provider() + offsite(root+"/share/restic") + stack("album", "running = false"))
	run.apply(strings.Replace(config(), "backup = {", "running = false\nbackup = {", 1))
	s.backUp()
	if saved := s.shows(theAgent, "backup restic ls latest"); strings.Contains(saved, "/restic") || !strings.Contains(saved, "/a.jpg") {
		t.Fatalf("the backup has:\n%s", saved)
	}

	run.apply(s.provider() + offsite(root+"/share/restic"))
	s.incus("storage", "volume", "delete", s.Pool(), "album-db")
	there(`rm -r disk/photos; cd share; rm -r old new/b 'new/[c]*' "$(printf 'new/\344')"; echo other text >changed; : >marker`)
	out := run.applies(config(latest))
	t.Log(out)
	for _, text := range []string{"a.jpg: the attribute security.NTACL", "null: the device or pipe itself", `such as ["/changed"]`} {
		says(t, out, text)
	}
	if after := there(listing); after != before || there("cat share/changed share/marker") != "other text" {
		t.Fatalf("the folders have:\n%s\nThey had:\n%s", after, before)
	}
	for _, name := range attributes {
		if _, err := unix.Getxattr(root+"/disk/photos/a.jpg", name, nil); err != nil && name != "security.NTACL" {
			t.Errorf("%s: %v", name, err)
		}
	}
	s.isTidy()

	there("mv disk/photos/a.jpg disk; : >disk/photos/marker")
	s.backUp()
	planned, err := run.w.Plan(t.Context())
	says(t, run.expect(0, planned, err), "Backup has lost most of its data")
	s.backUp("-accept-loss")
	if all := s.backups("album"); all[0].LastBeforeLoss != "" || all[1].LastBeforeLoss != all[2].ID {
		t.Errorf("the backups are %+v", all)
	}
}
