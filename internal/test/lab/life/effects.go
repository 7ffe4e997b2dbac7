package life

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file compares the short plan, which is the summary that `homelabops plan` prints, with what the apply actually did.

// checkPlanMatchesApply checks the short plan in both directions. The plan must announce every volume that the apply deletes or starts empty, all
// downtime, and every newly published port. Conversely, an announced deletion or restore point must happen unless the apply fails.
func (l *life) checkPlanMatchesApply(c Command, run Run, before, after observation) {
	if run.Short == nil || run.planFailed() {
		return
	}

	for key, short := range run.Short {
		e := effects{life: l, key: key, shortPlan: short, before: before, after: after}
		e.checkEmptyVolumesAnnounced()
		if run.Killed || l.interrupted[key] { // recovering from an interrupted apply is announced by a separate warning
			continue
		}

		e.checkDeletionsAnnounced()
		e.checkDowntimeAnnounced(run.WentDown)
		e.checkPortsAnnounced()
		if slices.Contains(c.succeeded(run), key) || (l.home.find(key) == nil && !run.failed()) {
			e.checkAnnouncedEffectsHappened(pointsAnnouncedForDeletion(run, before))
		}
	}
	l.lostVolumes = nil
}

// effects compares the short plan of the resource named key with the server's state before and after the apply.
type effects struct {
	*life
	key, shortPlan string
	before, after  observation
}

func (e effects) fail(format string, args ...any) {
	e.t.Errorf("%s: %s. Its short plan was:\n%s", e.key, fmt.Sprintf(format, args...), e.shortPlan)
}

// ownNames returns the keys of places (volumes or restore points) that belong to the resource, under its current or its alternate name.
func (e effects) ownNames(places map[string]writes) []string {
	return slices.Concat(namesOf(places, e.key), namesOf(places, alternateName(e.key)))
}

// mountedVolumes returns the names of the mounted volumes by resource name, leaving out resources whose last apply was interrupted.
func (l *life) mountedVolumes(now observation) map[string][]string {
	all := map[string][]string{}
	for _, c := range l.server.Copies() {
		key := keyOf(ownerOf(c.Volume.Config))
		isKnown := l.applied[key] != nil && !l.interrupted[key] && now.volumes[c.Volume.Name] != nil
		if isKnown && c.Snapshot == "" && now.mounts(c.Volume) {
			all[key] = append(all[key], c.Volume.Name)
		}
	}
	return all
}

// checkEmptyVolumesAnnounced checks that the plan mentions each volume that was lost with the previous server and is now recreated without a backup.
func (e effects) checkEmptyVolumesAnnounced() {
	for _, name := range e.lostVolumes[e.key] {
		if e.after.volumes[name] != nil && e.recovering[e.key] == nil && !strings.Contains(e.shortPlan, name) {
			e.fail("volume %s starts empty", name)
		}
	}
}

func (e effects) checkDeletionsAnnounced() {
	for _, name := range e.ownNames(e.before.volumes) {
		isRenamed := strings.Contains(e.shortPlan, "Data is renamed") && !strings.Contains(e.shortPlan, "DATA of volume "+name)
		if e.after.volumes[name] == nil && !isRenamed && !strings.Contains(e.shortPlan, name) {
			e.fail("volume %s is deleted", name)
		}
	}
}

var downtimePattern = regexp.MustCompile(`down for|down while|down until|with downtime|DESTROY|^stop |; stop `)

func (e effects) checkDowntimeAnnounced(wentDown []string) {
	for _, i := range e.before.instances {
		name := i.Config[app.KeyApp]
		if keyOf(ownerOf(i.Config)) == e.key && i.Running() && slices.Contains(wentDown, name) && !downtimePattern.MatchString(e.shortPlan) {
			e.fail("%s is taken down", name)
		}
	}
}

func (e effects) checkPortsAnnounced() {
	published := func(s observation) (ports []int) {
		for _, i := range s.instances {
			for _, p := range app.PortsOf(i.Config) {
				if keyOf(ownerOf(i.Config)) == e.key && isActive(i) {
					ports = append(ports, p.Listen)
				}
			}
		}
		return ports
	}

	_, named, _ := strings.Cut(e.shortPlan, "publishes ")
	for _, port := range published(e.after) {
		if !slices.Contains(published(e.before), port) && !strings.Contains(named, fmt.Sprint(port)) {
			e.fail("port %d is published", port)
		}
	}
}

var deletedDataPattern = regexp.MustCompile(`deletes the DATA of volume ([^;\n]+)`)

// checkAnnouncedEffectsHappened checks that the data and restore points that the plan announced for deletion are gone, and that an announced restore
// point was taken. namedPoints are the restore points that the plan's warnings list for deletion.
func (e effects) checkAnnouncedEffectsHappened(namedPoints []string) {
	if match := deletedDataPattern.FindStringSubmatch(e.shortPlan); match != nil {
		for name := range strings.SplitSeq(match[1], ", ") {
			for text := range e.before.volumes[name] {
				if e.after.volumes[name][text] {
					e.fail("volume %s keeps its data", name)
					break
				}
			}
		}
	}

	// A new restore point may reuse the name of a deleted one. It is then recognized by its different number of writes.
	isNew := func(point string) bool {
		return e.after.points[point] != nil && (e.before.points[point] == nil || len(e.after.points[point]) != len(e.before.points[point]))
	}
	for _, point := range e.ownNames(e.before.points) {
		isNamed := slices.Contains(namedPoints, point) && strings.Contains(e.shortPlan, point+" (")
		if isNamed && e.after.points[point] != nil && !isNew(point) {
			e.fail("restore point %s is not deleted", point)
		}
	}

	if strings.Contains(e.shortPlan, "with a restore point") && !slices.ContainsFunc(e.ownNames(e.after.points), isNew) {
		e.fail("no restore point is taken")
	}
}
