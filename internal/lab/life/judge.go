package life

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// backupPoint begins the name of a backup in restore_point, and of the temporary snapshots of its download.
const backupPoint = "backup."

// keptVolume begins the name of a volume with what a service has written during a move that failed.
const keptVolume = "old-"

// sight is the data on the server at one moment.
type sight struct {
	owed    map[string]route  // the clients' record, from just before
	live    writes            // in the volumes of the workloads, and in the folder of the server
	points  map[string]writes // in the snapshots and the kept volumes, by their names
	version string            // of shop-web
}

func (l *life) look() sight {
	s := sight{owed: l.clients.record(), points: map[string]writes{}, version: l.server.Version("shop-web")}
	s.live = writesIn(l.server.Folder("rows"))
	for _, c := range l.server.Copies() {
		switch {
		case c.Snapshot != "":
			if s.points[c.Snapshot] == nil {
				s.points[c.Snapshot] = writes{}
			}
			s.points[c.Snapshot].addFrom(c.Content)
		case strings.HasPrefix(c.Volume, keptVolume):
			s.points[c.Volume] = writesIn(c.Content)
		case c.isLive():
			s.live.addFrom(c.Content)
		}
	}
	return s
}

// isLive reports whether a volume is in use, and is no spare, no clone and no part of a sandbox.
func (c Copy) isLive() bool {
	owner, _, _ := strings.Cut(c.Volume, "-")
	return withVolumes[owner] != "" && (c.Config["user.homelab-ops.stack"] == owner || c.Config["user.homelab-ops.app"] == owner)
}

func (s sight) pointsOf(owner string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.points)), func(name string) bool { return !strings.HasPrefix(name, owner+"-") })
}

// has reports whether a write is in the live data or in a restore point.
func (s sight) has(text string) bool {
	return s.live[text] || slices.ContainsFunc(slices.Collect(maps.Values(s.points)), func(w writes) bool { return w[text] })
}

// judge checks the rules that hold for each apply.
func (l *life) judge(c config, run Run, before, after sight) {
	named := namedForDeletion(run, before)
	l.clients.forgive(func(text string, _ route) bool {
		return !after.has(text) && slices.ContainsFunc(named, func(point string) bool { return before.points[point][text] })
	})
	l.noWriteIsLost(c, run, before, after)
	l.folderIsNotConverted()
	l.noWarningIsFolded(run)
	if run.Killed || l.interrupted["shop"] {
		clear(l.leftAfter)
	}
	for name := range withVolumes {
		if !run.Killed && !l.interrupted[name] {
			l.onlyNamedPointsAreDeleted(name, named, before, after)
		}
		l.noteNewPoints(name, run, before, after)
	}
	if l.t.Failed() {
		l.t.Fatalf("the messages were:\n%s", run)
	}
}

// namedForDeletion returns the restore points of which the plan has said that the apply deletes them.
func namedForDeletion(run Run, before sight) (named []string) {
	for _, m := range run.Planned {
		for point := range before.points {
			if _, text, _ := strings.Cut(m.Title+m.Text, "Restore points will be deleted"); strings.Contains(text, " "+point+" (") {
				named = append(named, point)
			}
		}
	}
	return named
}

// noWriteIsLost: each acknowledged write is in the live data or in a restore point. It leaves the live data only if the user returns to a
// restore point, or if it was written to a version that is rolled back.
func (l *life) noWriteIsLost(c config, run Run, before, after sight) {
	owed := l.clients.record()
	var lost, left []string
	for _, text := range slices.Sorted(maps.Keys(after.owed)) {
		r, isOwed := owed[text]
		mayGoBack := run.Killed || l.interrupted[r.owner] || c.Returns[r.owner] != ""
		switch {
		case !isOwed:
		case !after.has(text):
			lost = append(lost, text)
		case before.live[text] && !after.live[text] && !mayGoBack:
			left = append(left, text)
		}
	}
	const shown = 20
	if len(lost) > 0 {
		l.t.Errorf("%d acknowledged writes are lost, such as %s. Before this apply, the clients had %d, and now they have %d.",
			len(lost), lost[:min(len(lost), shown)], len(before.owed), len(after.owed))
	}
	if len(left) > 0 {
		l.t.Errorf("%d writes have left the live data, such as %s", len(left), left[:min(len(left), shown)])
	}
}

// folderIsNotConverted: nothing can restore the folder of the server, so only the user installs a major version on it.
func (l *life) folderIsNotConverted() {
	for line := range strings.FieldsSeq(l.server.Folder(FormatFile)) {
		if major, _ := strconv.Atoi(line); major > l.accepted {
			l.t.Errorf("version %d has converted the folder of the server, but the user has accepted only version %d", major, l.accepted)
			return
		}
	}
}

var anyDuration = regexp.MustCompile(`[0-9.]+ ?m?s\b`)

// noWarningIsFolded: the CLI shows only the first warning of each title.
func (l *life) noWarningIsFolded(run Run) {
	shown := map[string]string{}
	for _, m := range run.messages() {
		text := anyDuration.ReplaceAllString(m.Text, "")
		if first, has := shown[m.Title]; has && first != text && !m.Error {
			l.t.Errorf("two warnings have the title %q", m.Title)
		}
		shown[m.Title] = text
	}
}

// onlyNamedPointsAreDeleted also checks that the data of a version stays for as long as that version runs again.
func (l *life) onlyNamedPointsAreDeleted(owner string, named []string, before, after sight) {
	for _, point := range before.pointsOf(owner) {
		switch {
		case after.points[point] != nil:
		case l.undone[point]:
			delete(l.undone, point)
		case !slices.Contains(named, point):
			l.t.Errorf("%s is deleted, but the plan has not named it", point)
		case point == l.leftAfter[after.version]:
			l.t.Errorf("%s is deleted, but it is the last copy from before shop left version %s, which runs again", point, after.version)
		}
	}
}

// noteNewPoints records what the restore points of an apply are for.
func (l *life) noteNewPoints(owner string, run Run, before, after sight) {
	failed := slices.ContainsFunc(run.Applied, func(m Message) bool { return m.Error && strings.Contains(m.Text, strconv.Quote(owner)) })
	for _, point := range after.pointsOf(owner) {
		switch ofUpdate := strings.HasPrefix(point, owner+"-g"); {
		case before.points[point] != nil || !ofUpdate:
		case failed || run.Killed:
			l.undone[point] = true
		case owner == "shop" && after.version != before.version && !l.interrupted[owner]:
			l.leftAfter[before.version] = point
		}
	}
}

// backUp runs a backup, and checks the rules for backups: a new one has all live data, and none of the last two days is forgotten.
func (l *life) backUp() {
	before := l.look()
	if err := l.server.BackUp("backup-second"); err != nil && !l.interrupted["wiki"] {
		l.t.Fatalf("wiki has no backup at its second destination: %v", err)
	}
	err := l.server.BackUp("backup-offsite")
	l.t.Logf("  backup: %v", err)
	all := l.server.Backups()
	for _, name := range backedUp {
		at := slices.IndexFunc(all, func(b Backup) bool { return b.Owner == name && !b.isIn(l.backups) })
		if at < 0 && !l.interrupted[name] {
			l.t.Fatalf("%s has no new backup: %v", name, err)
		}
		if at >= 0 {
			l.backupIsWhole(all[at], before)
			l.backups = slices.Insert(l.backups, 0, all[at])
		}
	}
	now := l.server.Wait(0)
	for _, b := range l.backups {
		if age := now.Sub(b.Time); age < 48*time.Hour && !b.isIn(all) {
			l.t.Fatalf("backup %s of %s is forgotten after %s", b.ID, b.Owner, age.Round(time.Second))
		}
	}
}

func (b Backup) isIn(all []Backup) bool {
	return slices.ContainsFunc(all, func(other Backup) bool { return other.ID == b.ID })
}

func (l *life) backupIsWhole(b Backup, before sight) {
	saved := writesIn(l.server.Saved(b.ID))
	for text, r := range before.owed {
		if r.owner == b.Owner && before.live[text] && !saved[text] {
			l.t.Fatalf("backup %s of %s lacks %s", b.ID, b.Owner, text)
		}
	}
}

func (l *life) newestBackup(owner string) Backup {
	return l.backups[slices.IndexFunc(l.backups, func(b Backup) bool { return b.Owner == owner })]
}

// mustBeLive checks that all writes of a backup are back.
func (l *life) mustBeLive(b Backup) {
	live := l.look().live
	for text := range writesIn(l.server.Saved(b.ID)) {
		if !live[text] {
			l.t.Fatalf("%s is in backup %s, but has not come back", text, b.ID)
		}
	}
}
