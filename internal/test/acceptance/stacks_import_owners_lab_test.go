//go:build lab

package acceptance_test

import (
	"fmt"
	"testing"
)

func TestOfficialImportNamesOwnersBeyondTheRange(t *testing.T) {
	s, source := newStage(t), serverFolder(t)
	run := s.cli()
	run.file("shop/compose.yaml", `{services: {web: {image: "example/service:1", volumes: [a1:/a, b1:/b]}}, volumes: {a1: , b1: }}`)
	mustShell(t, fmt.Sprintf(`set -e; cd %s; for name in user group other private; do echo $name >$name; done
chown 2000000000:8 user private; chown 7:2000000000 group; chown 65534:65534 other; chmod 4755 user; chmod 600 private other
tar --xattrs --format=posix -cf %s/all.tar .`, source, run.w.Dir))
	config := s.provider() + stack("shop", fmt.Sprintf(`volumes = { a1 = { import_from = %q }, b1 = { import_from = "all.tar" } }`, source))

	out := run.fails(config)
	t.Log(out)
	says(t, out, `could not read "private": its user or group is beyond the IDs that a container has`)

	mustShell(t, "rm "+source+"/private")
	out = run.applies(config)
	t.Log(out)
	says(t, out, fmt.Sprintf(`2 files and folders of %s, such as ["group" "user"]`, source))
	says(t, out, "3 files and folders of ")
	const owners = "7:65534 644\n65534:65534 600\n65534:8 755\n"
	s.prints("shop-web", `for to in /a /b; do cd $to; stat -c "%u:%g %a" group other user; done; cat /b/private`, owners+owners+"private")
}
