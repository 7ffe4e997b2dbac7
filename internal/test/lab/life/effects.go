package life

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// planSaysWhatHappens: the short plan has named whatever an apply deletes, starts empty, takes down or exposes. A deletion or a restore point that it
// has named does happen, unless the apply fails.
func (l *life) planSaysWhatHappens(c Command, run Run, before, after sight) {
	if run.Short == nil || run.refused() {
		return
	}

	for key, short := range run.Short {
		e := effects{life: l, key: key, short: short, before: before, after: after}
		e.emptyStartsAreNamed()
		if run.Killed || l.interrupted[key] { // the repair of an interrupted apply has a warning of its own
			continue
		}

		e.deletionsAreNamed()
		e.downtimeIsNamed(run.WentDown)
		e.portsAreNamed()
		if slices.Contains(c.succeeded(run), key) || (l.home.find(key) == nil && !run.failed()) {
			e.namedEffectsHappen(namedForDeletion(run, before))
		}
	}
	l.gone = nil
}

// effects compares the short plan of one resource with the server before and after the apply.
type effects struct {
	*life
	key, short    string
	before, after sight
}

func (e effects) fail(format string, args ...any) {
	e.t.Errorf("%s: %s. Its short plan was:\n%s", e.key, fmt.Sprintf(format, args...), e.short)
}

// of returns the names of the resource's volumes or restore points, under both of its names.
func (e effects) of(places map[string]writes) []string {
	return slices.Concat(namesOf(places, e.key), namesOf(places, renamed(e.key)))
}

// mountedVolumes returns the volumes in use, by resource.
func (l *life) mountedVolumes(now sight) map[string][]string {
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

func (e effects) emptyStartsAreNamed() {
	for _, name := range e.gone[e.key] {
		if e.after.volumes[name] != nil && e.recovering[e.key] == nil && !strings.Contains(e.short, name) {
			e.fail("volume %s starts empty", name)
		}
	}
}

func (e effects) deletionsAreNamed() {
	for _, name := range e.of(e.before.volumes) {
		isRenamed := strings.Contains(e.short, "Data is renamed") && !strings.Contains(e.short, "DATA of volume "+name)
		if e.after.volumes[name] == nil && !isRenamed && !strings.Contains(e.short, name) {
			e.fail("volume %s is deleted", name)
		}
	}
}

var namesDowntime = regexp.MustCompile(`down for|down while|down until|with downtime|DESTROY|^stop |; stop `)

func (e effects) downtimeIsNamed(wentDown []string) {
	for _, i := range e.before.instances {
		name := i.Config[app.KeyApp]
		if keyOf(ownerOf(i.Config)) == e.key && i.Running() && slices.Contains(wentDown, name) && !namesDowntime.MatchString(e.short) {
			e.fail("%s is taken down", name)
		}
	}
}

func (e effects) portsAreNamed() {
	published := func(s sight) (ports []int) {
		for _, i := range s.instances {
			for _, p := range app.PortsOf(i.Config) {
				if keyOf(ownerOf(i.Config)) == e.key && isActive(i) {
					ports = append(ports, p.Listen)
				}
			}
		}
		return ports
	}

	_, named, _ := strings.Cut(e.short, "publishes ")
	for _, port := range published(e.after) {
		if !slices.Contains(published(e.before), port) && !strings.Contains(named, fmt.Sprint(port)) {
			e.fail("port %d is published", port)
		}
	}
}

var deletedData = regexp.MustCompile(`deletes the DATA of volume ([^;\n]+)`)

func (e effects) namedEffectsHappen(namedPoints []string) {
	if match := deletedData.FindStringSubmatch(e.short); match != nil {
		for name := range strings.SplitSeq(match[1], ", ") {
			for text := range e.before.volumes[name] {
				if e.after.volumes[name][text] {
					e.fail("volume %s keeps its data", name)
					break
				}
			}
		}
	}

	// A new restore point may take the name of a deleted one, and then has later writes.
	isNew := func(point string) bool {
		return e.after.points[point] != nil && (e.before.points[point] == nil || len(e.after.points[point]) != len(e.before.points[point]))
	}
	for _, point := range e.of(e.before.points) {
		isNamed := slices.Contains(namedPoints, point) && strings.Contains(e.short, point+" (")
		if isNamed && e.after.points[point] != nil && !isNew(point) {
			e.fail("restore point %s is not deleted", point)
		}
	}

	if strings.Contains(e.short, "with a restore point") && !slices.ContainsFunc(e.of(e.after.points), isNew) {
		e.fail("no restore point is taken")
	}
}
