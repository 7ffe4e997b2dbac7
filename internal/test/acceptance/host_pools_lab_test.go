//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// filler is the file that fills a volume.
const filler = "/var/lib/app/rest"

var notesImages = []string{"notes/1.0.0", "notes/1.1.0", "notes/2.0.0-corrupt"}

// failsWhile applies a version that destroys its database, calls meanwhile when that version runs, and then crashes it. It returns the output.
func (n *notes) failsWhile(t *testing.T, meanwhile func()) string {
	t.Helper()
	n.write(n.version("2.0.0-corrupt"))
	var out terraform.Output
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		out, err = n.w.Apply(t.Context())
	}()
	freed := false // the new version needs space to do damage
	soon(t, "wait until the new version has destroyed the database", func() error {
		select {
		case <-done:
			t.Fatalf("the apply ended before the new version ran (%v):\n%s", err, out.Text)
		default:
		}
		if !freed && slices.ContainsFunc(n.running(n.name), func(i string) bool { return strings.HasPrefix(i, "candidate") }) {
			_, err := n.Incus(t.Context(), "exec", "--project", n.project, n.name, "--", "rm", "-f", filler)
			freed = err == nil
		}
		if answer, _ := n.ask("/", ""); !strings.Contains(answer, "is broken") {
			return fmt.Errorf("the answer is %q", answer)
		}
		return nil
	})
	meanwhile()
	n.incus("stop", "--force", n.name)
	<-done
	return n.expect(1, out, err)
}

func (n *notes) snapshots(pool, volume string) []string {
	return strings.Fields(n.incus("storage", "volume", "snapshot", "list", pool, volume, "--format", "csv", "--columns", "n"))
}

func (n *notes) awaitScheduledSnapshot(t *testing.T) {
	t.Helper()
	n.incus("storage", "volume", "set", n.Pool(), "notes-0-data", "snapshots.schedule=* * * * *")
	soon(t, "wait for the scheduled snapshot", func() error {
		if all := n.snapshots(n.Pool(), "notes-0-data"); !slices.Contains(all, "snap0") {
			return fmt.Errorf("the snapshots are %v", all)
		}
		return nil
	})
	n.incus("storage", "volume", "unset", n.Pool(), "notes-0-data", "snapshots.schedule")
}

// fill fills a volume of 32 MiB.
func (n *notes) fill(t *testing.T) {
	t.Helper()
	n.inside("notes", "! dd if=/dev/urandom of="+filler+" bs=1M count=64 conv=fsync; sync")
	if _, err := n.ask("/rows", "0"); err == nil {
		t.Fatal("the volume is not full")
	}
}

// hasALimit checks that a volume on ZFS is still limited to little more than 32 MiB.
func (n *notes) hasALimit(t *testing.T) {
	t.Helper()
	size, _ := strconv.Atoi(n.shows("notes", "df -m /var/lib/app | awk 'END { print $(NF-4) }'"))
	if t.Logf("the volume has %d MiB", size); size < 32 || size > 48 {
		t.Error("want a little more than 32 MiB")
	}
}

// named returns what the groups of a regular expression match in the output of the CLI. A space also matches a line break.
func named(t *testing.T, output, pattern string) []string {
	t.Helper()
	found := regexp.MustCompile(strings.ReplaceAll(pattern, " ", `\s+`)).FindStringSubmatch(output)
	if found == nil {
		t.Fatalf("the output does not match %q:\n%s", pattern, output)
	}
	return found[1:]
}

// TestOnHostLifeOfAVolume updates, fills, grows and moves a volume.
func TestOnHostLifeOfAVolume(t *testing.T) {
	for _, tc := range []struct{ driver, pool, other string }{{"zfs", lab.HostZFS, lab.HostLVM}, {"lvm", lab.HostLVM, lab.HostZFS}} {
		t.Run(tc.driver, func(t *testing.T) {
			n := newStageOn(t, lab.AttachHost(t).OnPool(tc.pool).Lab, notesImages...).notes("notes", `size = "32MiB"`)
			const half = "dd if=/dev/urandom of=/var/lib/app/half bs=1M count=18 conv=fsync"
			n.apply(n.version("1.0.0"))
			n.add(t)
			n.serves(t, "create", "1.0.0")

			n.inside("notes", half)
			n.apply(n.version("1.1.0"))
			n.add(t)
			n.serves(t, "update", "1.1.0")
			if got := n.snapshots(tc.pool, "notes-0-data"); len(got) != 1 {
				t.Fatalf("the snapshots are %v, want the one from before the update", got)
			}
			n.inside("notes", "rm /var/lib/app/half && sync && "+half) // the snapshot's copy must not count

			n.fill(t)
			out, holder := n.failsWhile(t, func() { n.awaitScheduledSnapshot(t) }), "notes-0-data"
			says(t, out, "Rolled back", "the main process of notes exited")
			n.serves(t, "failed update of the full volume, with a scheduled snapshot", "1.1.0")
			if tc.driver == "zfs" {
				holder = named(t, out, `original is now the volume (\S+),`)[0]
				n.hasALimit(t)
			}
			if got := n.snapshots(tc.pool, holder); !slices.Contains(got, "snap0") {
				t.Errorf("the scheduled snapshot is lost: %s has %v", holder, got)
			}

			started := n.instance("notes").LastUsedAt
			n.volume = `size = "96MiB"`
			n.apply(n.version("1.1.0"))
			n.inside("notes", strings.Replace(half, "half", "more", 1))
			n.add(t)
			n.serves(t, "growth", "1.1.0")
			if !n.instance("notes").LastUsedAt.Equal(started) {
				t.Error("the growth restarted the instance")
			}

			n.volume += fmt.Sprintf(", pool = %q", tc.other)
			n.apply(n.version("1.1.0"))
			n.add(t)
			n.serves(t, "move to the other pool", "1.1.0")
			left := strings.Fields(n.incus("storage", "volume", "list", tc.pool, "type=custom", "--format", "csv", "--columns", "n"))
			if slices.Contains(left, "notes-0-data") {
				t.Errorf("the first pool still has %s", left)
			}
			n.settled()
		})
	}
}

// TestOnHostRollbackBesideSanoid takes a ZFS snapshot that Incus doesn't know, after the provider's own.
func TestOnHostRollbackBesideSanoid(t *testing.T) {
	h := lab.AttachHost(t)
	n := newStageOn(t, h.Lab, notesImages...).notes("notes", `size = "32MiB"`)
	n.apply(n.version("1.0.0"))
	n.add(t)
	n.fill(t)
	datasets := lab.HostZFS + "/custom/" + n.project + "_"
	out := n.failsWhile(t, func() { h.Shell(t, "zfs snapshot "+datasets+"notes-0-data@sanoid") })
	says(t, out, "Rolled back", "the main process of notes exited")
	original := named(t, out, `original is now the volume (\S+),`)[0]
	h.Shell(t, "zfs list "+datasets+original+"@sanoid")
	n.serves(t, "failed update of a full volume", "1.0.0")
	n.hasALimit(t)
	n.inside("notes", "rm "+filler+"; sync")

	n.incus("storage", "volume", "delete", n.Pool(), original) // as the warning suggests; the App's volume is its clone
	n.add(t)
	n.serves(t, "without the original", "1.0.0")
	n.write(n.version("1.0.0"))
	n.settled()
}

func TestOnHostVolumeWithoutSizeOnLVM(t *testing.T) {
	n := newStageOn(t, lab.AttachHost(t).Lab, notesImages...).notes("notes", fmt.Sprintf("pool = %q", lab.HostLVM))
	n.apply(n.version("1.0.0"))
	n.volume += `, size = "1GiB"`
	n.write(n.version("1.0.0"))
	out, err := n.w.Plan(t.Context())
	says(t, n.expect(1, out, err), "a volume without size has 10GiB")
}

func TestOnHostMajorUpgradeOnZFS(t *testing.T) {
	p := singlePostgresOn(newStageOn(t, lab.AttachHost(t).Lab, "etcd/trixie", "postgres/bookworm", "postgres/trixie"))
	p.apply(p.debian("postgres/bookworm"))
	w := startWriterWith(t, p.dsn, slowRows)
	mustSay(t, p.applies(p.debian("postgres/trixie")), "kept in volume db-0-data-g0")
	hasMajor(t, p.dsn, "17")
	w.check(t, "after the upgrade")
	p.settled()
}
