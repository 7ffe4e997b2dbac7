package life

import (
	"fmt"
	"maps"
	"slices"
)

// An edit changes a workload of the home, with drawn arguments. It returns what it has done; empty if it doesn't fit the workload.
type edit func(l *life, w *workload) string

// structure has the edits that also vary the first home.
var structure = []edit{
	addService, renameService, removeService, changeReplicas, addVolume, mountLibrary, mountShare, adopt, renameVolume, removeVolume, changeBackup, rehearse,
}

// edits has some twice, because they are more common.
var edits = append([]edit{
	changeTag, changeTag, changeTag, changeVariable, changeSecret, editFile, changeClone, moveData,
	moveTag, moveTag, acceptMajor, returnToPoint, stopOrStart, stopOrStart, restOrStart, changeReplicas, changeBackup, adopt, adopt, adopt,
	changeMajor, changeMajor, changeMajor, changeMajor, changeMajor,
}, structure...)

// drawEdit makes one edit of a list.
func (l *life) drawEdit(w *workload, from []edit) {
	for {
		if done := pick(l, from...)(l, w); done != "" {
			l.t.Logf("%s: %s", w.name, done)
			return
		}
	}
}

// drawService returns nil if no service fits.
func (l *life) drawService(w *workload, fits func(service) bool) *service {
	for _, n := range l.dice.Perm(len(w.services)) {
		if s := &w.services[n]; s.keys != sidecar && fits(*s) {
			return s
		}
	}
	return nil
}

func isPlain(s service) bool { return s.keys == "" }

// newName returns one that the life has not had.
func (l *life) newName(prefix string) string {
	l.names++
	return fmt.Sprint(prefix, l.names)
}

func changeTag(l *life, w *workload) string {
	s := l.drawService(w, func(s service) bool { return s.tag != "latest" && s.repository != postgres })
	tag := pick(l, slices.Sorted(maps.Keys(tags))...)
	if s == nil || s.tag == tag || (tags[tag] == Late && s.way != ByPort) {
		return ""
	}
	s.tag = tag
	return fmt.Sprintf("%s gets version %s (%s)", s.name, tag, tags[tag])
}

func changeVariable(_ *life, w *workload) string {
	w.mode++
	return "a variable changes"
}

func changeSecret(l *life, w *workload) string {
	if w.kind != stackType {
		return ""
	}
	w.secret++
	if l.oneIn(2) {
		return "the secret changes without its version"
	}
	w.secretVersion++
	return "the secret changes"
}

// editFile edits a file that the software changes too.
func editFile(l *life, w *workload) string {
	if w.files == nil {
		return ""
	}
	file := pick(l, slices.Sorted(maps.Keys(w.files))...)
	w.files[file] = l.newName("edit ")
	return file + " is edited"
}

// changeClone goes to a clone of the configuration that lacks a file, or back.
func changeClone(_ *life, w *workload) string {
	const file = "config/app.db"
	if w.files == nil {
		return ""
	}
	if _, has := w.files[file]; has {
		delete(w.files, file)
		return file + " is missing"
	}
	w.files[file] = ""
	return file + " is back"
}

func moveData(l *life, w *workload) string {
	node := pick(l, Nodes...)
	if !l.Clustered || w.node == "" || w.node == node {
		return ""
	}
	w.node = node
	return "the data moves to " + node
}

// moveTag is an edit of the software's makers.
func moveTag(l *life, w *workload) string {
	if !w.follows {
		return ""
	}
	repository := w.services[0].repository
	next := l.latest[repository].nextMinor()
	next.flaw = pick(l, Sound, Sound, Broken, LiveOnly)
	if l.oneIn(2) {
		next = release{major: next.major + 1, flaw: Sound}
	}
	l.push(repository, next)
	return fmt.Sprintf("its tag moves to %s (%s)", next, next.flaw)
}

func acceptMajor(l *life, w *workload) string {
	repository := w.services[0].repository
	major := l.latest[repository].major
	if !w.follows || major == max(w.accepted, 1) {
		return ""
	}
	w.accepted = major
	l.accepted[repository] = major
	return fmt.Sprint("the user accepts version ", major)
}

// returnToPoint tries a restore point. The plan refuses it unless the images fit.
func returnToPoint(l *life, w *workload) string {
	points := l.look().pointsOf(w.name)
	if len(points) == 0 {
		return ""
	}
	w.restorePoint = pick(l, points...)
	return "it returns to " + w.restorePoint
}

func stopOrStart(_ *life, w *workload) string {
	w.stopped = !w.stopped
	return fmt.Sprint("running = ", !w.stopped)
}

func restOrStart(l *life, w *workload) string {
	s := l.drawService(w, isPlain)
	if s == nil || w.kind != stackType {
		return ""
	}
	if w.resting == s.name {
		w.resting = ""
		return "service " + s.name + " runs again"
	}
	w.resting = s.name
	return "only service " + s.name + " has running = false"
}

func rehearse(_ *life, w *workload) string {
	w.rehearses = !w.rehearses
	return fmt.Sprint("rehearse = ", w.rehearses)
}

func changeBackup(l *life, w *workload) string {
	if !slices.ContainsFunc(w.services, keepsData) {
		return ""
	}
	w.backupTo = nil
	for _, n := range l.dice.Perm(len(l.home.destinations))[:min(pick(l, 0, 1, 1, 1, 2), len(l.home.destinations))] {
		w.backupTo = append(w.backupTo, l.home.destinations[n])
	}
	w.drills = l.oneIn(3)
	return fmt.Sprintf("it is backed up to %q; drills: %t", w.backupTo, w.drills)
}

func keepsData(s service) bool { return len(s.mounts) > 0 || s.repository == "life/keeper" }

func addService(l *life, w *workload) string {
	if w.kind != stackType {
		return ""
	}
	s := service{name: l.newName("s"), repository: pick(l, "life/plain", "life/keeper"), tag: "1.0.0", replicas: pick(l, 1, 1, 2)}
	w.services = append(w.services, s)
	return fmt.Sprintf("it gets service %s, with %d of %s", s.name, s.replicas, s.repository)
}

func renameService(l *life, w *workload) string {
	s := l.drawService(w, isPlain)
	if s == nil || w.kind != stackType {
		return ""
	}
	former := s.name
	s.name = l.newName("s")
	return fmt.Sprintf("service %s becomes %s", former, s.name)
}

func removeService(l *life, w *workload) string {
	s := l.drawService(w, isPlain)
	if s == nil || len(w.services) == 1 {
		return ""
	}
	name := s.name
	w.services = slices.DeleteFunc(w.services, func(s service) bool { return s.name == name })
	return "it loses service " + name
}

func changeReplicas(l *life, w *workload) string {
	s := l.drawService(w, isPlain)
	replicas := pick(l, 1, 2, 3)
	if s == nil || s.replicas == replicas || w.kind == instanceType {
		return ""
	}

	// Replicas that share data are refused, but while they are stopped only by their next start.
	wouldShare := w.kind == stackType && slices.ContainsFunc(s.mounts, func(m mount) bool { return m.source != "" })
	if wouldShare || (w.stopped && len(s.mounts) > 0) {
		return ""
	}
	s.replicas = replicas
	return fmt.Sprintf("%s gets %d replicas", s.name, replicas)
}

// drawPlace returns a service that can get a mount at a path; nil for none. The replicas of a stack would share it.
func (l *life) drawPlace(w *workload, path string) *service {
	return l.drawService(w, func(s service) bool {
		taken := slices.ContainsFunc(s.mounts, func(m mount) bool { return m.path == path })
		return !taken && (s.replicas == 1 || w.kind != stackType)
	})
}

func addVolume(l *life, w *workload) string {
	m := mount{source: l.newName("v"), path: pick(l, l.newName("/p"), "/data", keeperPath)}
	s := l.drawPlace(w, m.path)
	if s == nil {
		return ""
	}
	switch {
	case w.kind != stackType:
	case l.oneIn(3):
		m.source = ""
	case l.oneIn(2):
		m.imported = "<" + l.newName("imported,") + ">"
	}
	s.mounts = append(s.mounts, m)
	return fmt.Sprintf("%s gets volume %q at %s %s", s.name, m.source, m.path, m.imported)
}

func mountLibrary(l *life, w *workload) string {
	s := l.drawPlace(w, Library)
	if s == nil || w.kind != stackType || ownsLibrary(w.name) {
		return ""
	}
	s.mounts = append(s.mounts, mount{source: serverFolder, path: Library})
	return s.name + " mounts the folder of the server"
}

// drawVolume returns the place of a named volume; nil if the workload has none.
func (l *life) drawVolume(w *workload) (s *service, at int) {
	s = l.drawService(w, func(s service) bool { return slices.ContainsFunc(s.mounts, mount.isNamed) })
	if s == nil {
		return nil, 0
	}
	for {
		if at := l.dice.IntN(len(s.mounts)); s.mounts[at].isNamed() {
			return s, at
		}
	}
}

func renameVolume(l *life, w *workload) string {
	s, at := l.drawVolume(w)
	if s == nil {
		return ""
	}
	m := &s.mounts[at]
	former := m.source
	m.source = l.newName("v")
	if w.kind == stackType && m.name == "" && l.oneIn(2) {
		m.name = w.name + "_" + former
	}
	return fmt.Sprintf("volume %s becomes %s, with the name %q", former, m.source, m.name)
}

func removeVolume(l *life, w *workload) string {
	s, at := l.drawVolume(w)
	if s == nil || (w.kind != stackType && len(s.mounts) == 1) {
		return ""
	}
	name := s.mounts[at].source
	s.mounts = slices.Delete(s.mounts, at, at+1)
	return "it loses volume " + name
}
