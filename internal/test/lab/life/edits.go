package life

import (
	"fmt"
	"maps"
	"slices"
)

// edit makes a random change to a workload's configuration, without applying it. It returns a description for the test log, or "" if the edit is not
// applicable to the workload.
type edit func(l *life, w *workload) string

// structuralEdits are the edits that are also used to vary the initial configuration.
var structuralEdits = []edit{
	addService, renameService, removeService, changeReplicas, addVolume, mountLibrary, mountShare, toggleAdoption,
	renameVolume, removeVolume, changeBackup, toggleRehearse,
}

// edits lists all edits. Some are repeated so that they are chosen more often.
var edits = append([]edit{
	changeTag, changeTag, changeTag, changeVariable, changeSecret, editFile, toggleMissingFile, moveData,
	moveTag, moveTag, acceptMajor, setRestorePoint, stopOrStart, stopOrStart, stopOrStartService, changeReplicas, changeBackup,
	toggleAdoption, toggleAdoption, toggleAdoption,
	changeMajor, changeMajor, changeMajor, changeMajor, changeMajor,
}, structuralEdits...)

// applyRandomEdit tries random edits from the list until one is applicable to w.
func (l *life) applyRandomEdit(w *workload, from []edit) {
	for {
		if done := pick(l, from...)(l, w); done != "" {
			l.t.Logf("%s: %s", w.name, done)
			return
		}
	}
}

// randomService returns a random service for which fits returns true, or nil if there is none. It never returns a sidecar.
func (l *life) randomService(w *workload, fits func(service) bool) *service {
	for _, n := range l.rng.Perm(len(w.services)) {
		if s := &w.services[n]; s.extraKeys != sidecarKeys && fits(*s) {
			return s
		}
	}
	return nil
}

func hasNoExtraKeys(s service) bool { return s.extraKeys == "" }

// newName returns a name that is unique within the test run.
func (l *life) newName(prefix string) string {
	l.nameCount++
	return fmt.Sprint(prefix, l.nameCount)
}

// changeTag switches a service to another fixed tag, which may be a faulty version.
func changeTag(l *life, w *workload) string {
	s := l.randomService(w, func(s service) bool { return s.tag != "latest" && s.repository != postgres })
	tag := pick(l, slices.Sorted(maps.Keys(flawByTag))...)
	if s == nil || s.tag == tag || (flawByTag[tag] == Late && s.way != ByPort) {
		return ""
	}
	s.tag = tag
	return fmt.Sprintf("%s gets version %s (%s)", s.name, tag, flawByTag[tag])
}

func changeVariable(_ *life, w *workload) string {
	w.mode++
	return "a variable changes"
}

// changeSecret changes the value of a stack's secret. In half of the cases, the user forgets to increment secrets_wo_version.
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

// editFile edits a file next to the Compose file. The application writes to these files too.
func editFile(l *life, w *workload) string {
	if w.files == nil {
		return ""
	}
	file := pick(l, slices.Sorted(maps.Keys(w.files))...)
	w.files[file] = l.newName("edit ")
	return file + " is edited"
}

// toggleMissingFile simulates switching to another clone of the configuration in which a file is missing, or switching back.
func toggleMissingFile(_ *life, w *workload) string {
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

// moveData pins a workload's data to another node.
func moveData(l *life, w *workload) string {
	node := pick(l, Nodes...)
	if !l.Clustered || w.node == "" || w.node == node {
		return ""
	}
	w.node = node
	return "the data moves to " + node
}

// moveTag pushes a new minor or major version under the tag that the workload follows. It leaves the configuration unchanged.
func moveTag(l *life, w *workload) string {
	if !w.followsTags {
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

// acceptMajor allows the workload to update to the major version that its tag now refers to.
func acceptMajor(l *life, w *workload) string {
	repository := w.services[0].repository
	major := l.latest[repository].major
	if !w.followsTags || major == max(w.acceptedMajor, 1) {
		return ""
	}
	w.acceptedMajor = major
	l.acceptedMajor[repository] = major
	return fmt.Sprint("the user accepts version ", major)
}

// setRestorePoint sets restore_point to a random restore point. The plan rejects it unless its images match the configuration.
func setRestorePoint(l *life, w *workload) string {
	points := l.observe().pointsOf(w.name)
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

func stopOrStartService(l *life, w *workload) string {
	s := l.randomService(w, hasNoExtraKeys)
	if s == nil || w.kind != stackType {
		return ""
	}
	if w.stoppedService == s.name {
		w.stoppedService = ""
		return "service " + s.name + " runs again"
	}
	w.stoppedService = s.name
	return "only service " + s.name + " has running = false"
}

func toggleRehearse(_ *life, w *workload) string {
	w.rehearses = !w.rehearses
	return fmt.Sprint("rehearse = ", w.rehearses)
}

// changeBackup chooses up to two backup destinations, and whether to run restore drills.
func changeBackup(l *life, w *workload) string {
	if !slices.ContainsFunc(w.services, keepsData) {
		return ""
	}
	w.backupTo = nil
	for _, n := range l.rng.Perm(len(l.home.destinations))[:min(pick(l, 0, 1, 1, 1, 2), len(l.home.destinations))] {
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
	s := l.randomService(w, hasNoExtraKeys)
	if s == nil || w.kind != stackType {
		return ""
	}
	former := s.name
	s.name = l.newName("s")
	return fmt.Sprintf("service %s becomes %s", former, s.name)
}

func removeService(l *life, w *workload) string {
	s := l.randomService(w, hasNoExtraKeys)
	if s == nil || len(w.services) == 1 {
		return ""
	}
	name := s.name
	w.services = slices.DeleteFunc(w.services, func(s service) bool { return s.name == name })
	return "it loses service " + name
}

func changeReplicas(l *life, w *workload) string {
	s := l.randomService(w, hasNoExtraKeys)
	replicas := pick(l, 1, 2, 3)
	if s == nil || s.replicas == replicas || w.kind == instanceType {
		return ""
	}

	// Avoid replicas that would share data. The provider rejects them, but for a stopped workload only when it is next started.
	wouldShare := w.kind == stackType && slices.ContainsFunc(s.mounts, func(m mount) bool { return m.source != "" })
	if wouldShare || (w.stopped && len(s.mounts) > 0) {
		return ""
	}
	s.replicas = replicas
	return fmt.Sprintf("%s gets %d replicas", s.name, replicas)
}

// randomServiceForMount returns a random service that has no mount at path yet, or nil. In a stack, it skips services with several replicas, because
// they would share the mount.
func (l *life) randomServiceForMount(w *workload, path string) *service {
	return l.randomService(w, func(s service) bool {
		taken := slices.ContainsFunc(s.mounts, func(m mount) bool { return m.path == path })
		return !taken && (s.replicas == 1 || w.kind != stackType)
	})
}

// addVolume mounts a new volume. In a stack, the volume may be anonymous or be filled from an archive.
func addVolume(l *life, w *workload) string {
	m := mount{source: l.newName("v"), path: pick(l, l.newName("/p"), "/data", keeperPath)}
	s := l.randomServiceForMount(w, m.path)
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
	s := l.randomServiceForMount(w, Library)
	if s == nil || w.kind != stackType || ownsLibrary(w.name) {
		return ""
	}
	s.mounts = append(s.mounts, mount{source: serverFolder, path: Library})
	return s.name + " mounts the folder of the server"
}

// randomNamedVolume returns a service and the index of a random named volume in its mounts. The service is nil if there is no named volume.
func (l *life) randomNamedVolume(w *workload) (s *service, at int) {
	s = l.randomService(w, func(s service) bool { return slices.ContainsFunc(s.mounts, mount.isNamed) })
	if s == nil {
		return nil, 0
	}
	for {
		if at := l.rng.IntN(len(s.mounts)); s.mounts[at].isNamed() {
			return s, at
		}
	}
}

// renameVolume changes the key of a named volume. In a stack, it may keep the data by setting the volume's previous name explicitly.
func renameVolume(l *life, w *workload) string {
	s, at := l.randomNamedVolume(w)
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
	s, at := l.randomNamedVolume(w)
	if s == nil || (w.kind != stackType && len(s.mounts) == 1) {
		return ""
	}
	name := s.mounts[at].source
	s.mounts = slices.Delete(s.mounts, at, at+1)
	return "it loses volume " + name
}
