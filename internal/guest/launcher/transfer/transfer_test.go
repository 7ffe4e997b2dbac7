//go:build linux

package transfer

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func quiet(launcher.Progress) {}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func shell(t *testing.T, folder, script string) []byte {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Stderr = folder, os.Stderr
	out, err := cmd.Output()
	must(t, err)
	return out
}

func sample(t *testing.T) string {
	t.Helper()
	source := t.TempDir()
	shell(t, source, `mkdir -m 2750 "a b" empty; echo text >"a b/file"; ln "a b/file" hard; ln -s /no/where soft; mkfifo pipe; : >"$(printf 'odd\n\377')"
[ "$(id -u)" != 0 ] || chown -hR 7:8 "a b" soft; chmod 4711 hard; touch -h -d 2001-02-03T04:05:06.5 * .`)
	must(t, unix.Setxattr(filepath.Join(source, "hard"), "user.tag", []byte("a\x00b"), 0))
	return source
}

func listing(t *testing.T, folder string) (lines []string) {
	t.Helper()
	must(t, filepath.Walk(folder, func(at string, info fs.FileInfo, err error) error {
		var content []byte
		if must(t, err); info.Mode().IsRegular() {
			content, err = os.ReadFile(at)
		}
		stat, tag := info.Sys().(*syscall.Stat_t), make([]byte, 3)
		link, _ := os.Readlink(at)
		_, _ = unix.Lgetxattr(at, "user.tag", tag)
		lines = append(lines, fmt.Sprintln(at[len(folder):], info.Mode(), stat.Uid, stat.Gid, stat.Nlink, stat.Mtim, link, string(tag), string(content)))
		return err
	}))
	return lines
}

func TestCopyAndUnpackKeepAllThatAFolderHas(t *testing.T) {
	source := sample(t)
	for name, fill := range map[string]func(target string) error{
		"copy": func(target string) error { return Copy(source, target, quiet) },
		"tar": func(target string) error {
			return Unpack(bytes.NewReader(shell(t, source, "tar --xattrs -c .")), target, quiet)
		},
		"gzip": func(target string) error {
			return Unpack(bytes.NewReader(shell(t, source, "tar --xattrs -cz .")), target, quiet)
		},
	} {
		target := t.TempDir()
		shell(t, target, "mkdir lost+found")
		must(t, fill(target))
		if diff := cmp.Diff(listing(t, source), listing(t, target)); diff != "" {
			t.Errorf("%s (-source +target):\n%s", name, diff)
		}
	}
}

func TestCopyCountsTheHardLinksThatLeaveTheFolder(t *testing.T) {
	source := sample(t)
	for folder, want := range map[string]int64{".": 0, "a b": 1} {
		var last launcher.Progress
		must(t, Copy(filepath.Join(source, folder), t.TempDir(), func(p launcher.Progress) { last = p }))
		if last.Unlinked != want || last.UnlinkedBytes != 5*want {
			t.Errorf("%s: %+v", folder, last)
		}
	}
}

func TestSparseFileStaysSmall(t *testing.T) {
	source, target := t.TempDir(), t.TempDir()
	shell(t, source, "truncate -s 9M file; echo text >>file; truncate -s 20M file")
	must(t, Copy(source, target, quiet))
	shell(t, target, `cmp file `+source+`/file; [ "$(stat -c %b file)" -lt 2048 ]`)
}

func TestFolderInUseIsRefused(t *testing.T) {
	source := sample(t)
	file, err := os.OpenFile(filepath.Join(source, "hard"), os.O_RDWR, 0)
	must(t, err)
	defer file.Close()
	if err := Copy(source, t.TempDir(), quiet); !strings.Contains(fmt.Sprint(err), `"a b/file" open for writing`) {
		t.Errorf("got %v", err)
	}
}

func TestTarFileThatIsCutOffAnywhereIsRefused(t *testing.T) {
	for options, step := range map[string]int{"-c": 256, "-cz": 7} {
		whole := shell(t, sample(t), "tar --xattrs -b1 "+options+" .")
		for n := 0; n < len(whole); n += step {
			if err := Unpack(bytes.NewReader(whole[:n]), t.TempDir(), quiet); !strings.Contains(fmt.Sprint(err), "cut off") {
				t.Fatalf("tar %s, %d of %d bytes: got %v", options, n, len(whole), err)
			}
		}
		if err := Unpack(bytes.NewReader(bytes.Repeat(whole, 2)), t.TempDir(), quiet); !strings.Contains(fmt.Sprint(err), "after the end") {
			t.Errorf("tar %s, twice: got %v", options, err)
		}
	}
}

func TestPathThatLeavesATarFileIsRefused(t *testing.T) {
	outside := t.TempDir()
	shell(t, outside, "echo kept >file")
	link, want := tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: outside}, listing(t, outside)
	for _, entry := range []tar.Header{
		{Name: "../" + filepath.Base(outside) + "/file"}, {Name: outside + "/file"}, {Name: "link/file"}, {Name: "link/", Typeflag: tar.TypeDir},
		{Name: "hard", Typeflag: tar.TypeLink, Linkname: "link/file"}, {Name: "hard", Typeflag: tar.TypeLink, Linkname: outside + "/file"},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for _, h := range []tar.Header{link, entry} {
			h.Uid, h.Gid = os.Getuid(), os.Getgid()
			must(t, w.WriteHeader(&h))
		}
		must(t, w.Close())
		if err := Unpack(&archive, t.TempDir(), quiet); !strings.Contains(fmt.Sprint(err), "leave") || !cmp.Equal(listing(t, outside), want) {
			t.Errorf("%s: got %v, and outside %q", entry.Name, err, listing(t, outside))
		}
	}
}

func TestSeedContinuesAfterABreakAndOverwritesNothing(t *testing.T) {
	source, target := sample(t), t.TempDir()
	shell(t, target, "mkdir -p storage/cache")
	must(t, Seed(filepath.Join(source, "missing"), target))
	if !NeedsSeed(target) {
		t.Error("an empty folder needs no files")
	}

	shell(t, target, "echo own >hard; touch "+seedLockFile+"; echo half >"+seedTempFile)
	if !NeedsSeed(target) {
		t.Error("an interrupted copy counts as complete")
	}
	must(t, Seed(source, target))

	got := string(shell(t, target, `cat hard "a b/file"; readlink soft; stat -c %a "a b"; find . -name '.homelab*'`))
	if got != "own\ntext\n/no/where\n2750\n" || NeedsSeed(target) {
		t.Errorf("the folder has %q", got)
	}
}
