//go:build linux

package transfer

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// pretendMounts makes each entry with the name "mount" a mount point.
func pretendMounts(t *testing.T) {
	t.Helper()
	before := isMountPoint
	isMountPoint = func(at string) bool { return filepath.Base(at) == "mount" }
	t.Cleanup(func() { isMountPoint = before })
}

func TestWhichSharedFolderGetsTheFilesOfTheImage(t *testing.T) {
	pretendMounts(t)
	for script, want := range map[string]bool{
		"true":                            true,
		"mkdir -p a/b":                    true,
		"mkdir mount; touch mount/theirs": true,
		"touch mount":                     true,
		"touch half " + seedLockFile:      true,
		"touch data":                      false,
		"mkdir a; touch a/data":           false,
		"touch mount other":               false,
		"ln -s nowhere link":              false,
		"rmdir $PWD":                      false,
		"rmdir $PWD; ln -s $(dirname $PWD)/empty $PWD": true,
	} {
		parent := t.TempDir()
		shell(t, parent, "mkdir shared empty; cd shared; "+script)
		if got := NeedsSeed(filepath.Join(parent, "shared")); got != want {
			t.Errorf("after `%s`, it needs a seed: %t", script, got)
		}
	}

	volume := filepath.Join(t.TempDir(), "mount")
	shell(t, "/", "mkdir "+volume+"; touch "+volume+"/data")
	if NeedsSeed(volume) {
		t.Error("the folder is a mount point itself, and its data was overlooked")
	}
}

func TestSeedOverwritesNothing(t *testing.T) {
	pretendMounts(t)
	for _, c := range []struct{ what, image, before, want string }{
		{"a file", "echo image >a", "", "./a:image"},
		{"a file in a folder", "mkdir d; echo image >d/a", "", "./d/a:image"},
		{"a link", "echo image >a; ln -s a b", "", "./a:image ./b:image"},
		{"a file that is there", "echo image >a; echo image >b", "echo own >a", "./a:own ./b:image"},
		{"a file where another is mounted", "echo image >mount; echo image >z", "echo own >mount", "./mount:own ./z:image"},
		{"a folder where another is mounted", "mkdir mount; echo image >mount/a", "mkdir mount; echo own >mount/b", "./mount/b:own"},
		{"a pipe", "mkfifo pipe; echo image >z", "", "./z:image"},
		{"what a killed seed has left", "echo image >a", "touch " + seedLockFile + "; echo half >" + seedTempFile, "./a:image"},
		{"an image without that path", "rmdir $PWD", "echo own >a", "./a:own"},
	} {
		image, target := t.TempDir(), filepath.Join(t.TempDir(), "mount")
		must(t, os.Mkdir(target, 0o755))
		shell(t, image, c.image)
		shell(t, target, c.before)
		_ = os.Chown(image, 7, 7) // root's own folder would be passed over

		must(t, Seed(image, target))
		files := shell(t, target, `for f in $(find . ! -type d | sort); do echo "$f:$(cat $f)"; done`)
		if got := strings.Join(strings.Fields(string(files)), " "); got != c.want {
			t.Errorf("%s: the folder has %q, want %q", c.what, got, c.want)
		}
	}
}

// ownedBy is a file with another owner.
type ownedBy struct {
	fs.FileInfo
	uid uint32
}

func (f ownedBy) Sys() any { return &syscall.Stat_t{Uid: f.uid} }

func TestWhichFolderOfTheImageGivesItsMode(t *testing.T) {
	for _, c := range []struct {
		name string
		uid  uint32
		want fs.FileMode
	}{{"", 0, 0o777}, {"", 7, 0o500}, {"/inner", 0, 0o500}} {
		image, target := t.TempDir(), t.TempDir()
		shell(t, target, "mkdir inner; chmod 777 . inner")
		must(t, os.Chmod(image, 0o500))
		info, err := os.Stat(image)
		must(t, err)

		must(t, seedEntry(image, target, c.name, ownedBy{info, c.uid}))
		info, err = os.Stat(target + c.name)
		must(t, err)
		if got := info.Mode().Perm(); got&0o700 != c.want&0o700 {
			t.Errorf("the folder %q of user %d gives the mode %o, want %o", c.name, c.uid, got, c.want)
		}
		must(t, os.Chmod(target, 0o700))
	}
}
