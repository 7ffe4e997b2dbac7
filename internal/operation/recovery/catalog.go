package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file chooses a backup from the list of a repository. Each backup has an owner (the stack or App) and an origin (the server and project that made
// it). Several origins can back up the same owner, for example after the user has tried out a recovery on a second server.

// catalog lists the restorable backups of a repository, newest first. A backup is restorable if it is complete, or if it is unverified, which means that
// it has lost the tag that would show whether it is complete.
type catalog []backup.Snapshot

func (c catalog) where(wanted func(backup.Snapshot) bool) catalog {
	return slices.DeleteFunc(slices.Clone(c), func(s backup.Snapshot) bool { return !wanted(s) })
}

func (c catalog) ownedBy(owners ...string) catalog {
	return c.where(func(s backup.Snapshot) bool { return slices.Contains(owners, s.Owner) })
}

func (c catalog) fromOrigin(origin string) catalog {
	return c.where(func(s backup.Snapshot) bool { return s.Origin == origin })
}

// byOrigin groups the backups by origin. The origin with the newest backup comes first.
func (c catalog) byOrigin() (all []catalog) {
	for _, s := range c {
		if !slices.ContainsFunc(all, func(one catalog) bool { return one[0].Origin == s.Origin }) {
			all = append(all, c.fromOrigin(s.Origin))
		}
	}
	return all
}

// choose returns the backup for a choice among the backups of the owners. localOrigin is this server's origin.
func (c catalog) choose(choice backup.Choice, now time.Time, localOrigin string, owners ...string) (backup.Snapshot, error) {
	own, id := c.ownedBy(owners...), choice.ID
	switch {
	case id == "" && !choice.Moment.IsZero():
		return own.baseFor(choice.Moment, now, localOrigin, owners[0])
	case len(own) == 0:
		return backup.Snapshot{}, validationError("the repository has no complete backup of %q, only of %q. Check repository and the name. "+
			"For a first start without data, remove backup.restore", owners[0], c.owners())
	case id == "":
		newest, err := own.latest(localOrigin)
		return backup.Furthest(newest, own), err
	}

	var choices []string
	for _, s := range own {
		isNamed := strings.HasPrefix(id, s.ID) // s.ID is a short ID, and the user may have written the full one
		if isNamed && !choice.Moment.IsZero() {
			return catalog{s}.baseFor(choice.Moment, now, localOrigin, s.Owner)
		}
		if isNamed {
			return s, nil
		}
		choices = append(choices, fmt.Sprintf("%s (%s)", s.ID, backup.When(s.Time)))
	}
	return backup.Snapshot{}, validationError("the repository has no complete backup %s of %q. Its latest are %s",
		id, owners[0], strings.Join(choices[:min(len(choices), 5)], ", "))
}

// baseFor returns the backup on which the write-ahead log is replayed to reach a moment. A copy has the backups of its original too, which count only for
// the moments before the first backup of preferredOwner.
func (c catalog) baseFor(moment, now time.Time, localOrigin, preferredOwner string) (backup.Snapshot, error) {
	if own := c.ownedBy(preferredOwner); slices.ContainsFunc(own, func(s backup.Snapshot) bool { return !s.Time.After(moment) }) {
		c = own
	}
	s, err := backup.BaseFor(c, moment, now, localOrigin)
	if err != nil {
		return s, fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	return s, nil
}

// reach returns the time of the newest data in the backups and their write-ahead logs.
func (c catalog) reach() time.Time {
	return slices.MaxFunc(c, func(a, b backup.Snapshot) int { return a.Reach().Compare(b.Reach()) }).Reach()
}

func (c catalog) owners() []string {
	all := map[string]bool{}
	for _, s := range c {
		all[s.Owner] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// soleOriginPeriod is how long this server must have been the only origin of an owner's backups before Latest selects its newest backup although other
// origins exist.
const soleOriginPeriod = 30 * 24 * time.Hour

// latest returns the newest backup. It returns an error that lists the choices if the user may want another one: because the newest backup has lost most
// of its data or is unverified, or because there are several origins.
//
// With several origins, the newest backup need not come from the production server: a test server that was left running goes on making backups after
// the production server has died. The older backups that would show that both ran side by side may have expired. So latest chooses among several origins
// only in two cases. Either the newest origin was restored from a backup, and no other origin has made a backup since, so that it has replaced them.
// Or this server has been the only one to make backups for soleOriginPeriod.
func (c catalog) latest(localOrigin string) (backup.Snapshot, error) {
	newest := c[0]
	origins := c.byOrigin() // backups without tags may come from any server, so they count as a separate origin
	others := c.where(func(s backup.Snapshot) bool { return s.Origin != newest.Origin })
	reason := fmt.Sprintf("several servers or projects have backed up %q, for example after a trial of the recovery. ", newest.Owner)
	beforeLoss, lost := newest.FindBeforeLoss(c) // the last backup before a loss of most of the data, if newest records such a loss
	// Even the briefest trial makes the backup that begins a period, so only another backup shows that a server is in use.
	isInUse := slices.ContainsFunc(origins[0], func(s backup.Snapshot) bool { return !s.StartsLog })
	switch {
	case lost:
		reason = fmt.Sprintf("the newest backup of %q has lost most of its data. The last one before that is:\n\n- %s: %s, %s\n\n",
			newest.Owner, beforeLoss.ID, backup.When(beforeLoss.Time), describeSize(beforeLoss))
	case newest.Unverified:
		reason = fmt.Sprintf("the newest backup of %q has lost the tag that shows that it is complete. ", newest.Owner)
	// The choice is clear.
	case len(others) == 0, isInUse && newest.RecoveredAt.After(others.reach()),
		newest.Origin == localOrigin && newest.Time.Sub(others.reach()) >= soleOriginPeriod:
		return newest, nil
	}

	var list strings.Builder
	for _, one := range origins {
		list.WriteString("- " + one.describeOrigin(localOrigin) + "\n")
	}
	advice := "Set backup.restore to the ID that you want"
	if slices.ContainsFunc(c, func(s backup.Snapshot) bool { return !s.Log.Until.IsZero() }) {
		advice += `. To get the writes since that backup too, take the form that ends in "@latest"`
	}
	return backup.Snapshot{}, validationError("%sThe latest backup of each origin is:\n\n%s\n%s", reason, list.String(), advice)
}

// describeOrigin returns one line for the user about the backups of a single origin.
func (c catalog) describeOrigin(localOrigin string) string {
	s := c[0]
	origin := cmp.Or(c[0].Origin, "unknown")
	history := "its only backup"
	if s.Origin == localOrigin {
		origin += " (this server)"
	}
	if len(c) > 1 {
		history = fmt.Sprintf("%d backups since %s", len(c), c[len(c)-1].Time.UTC().Format(time.DateOnly))
	}
	if furthest := backup.Furthest(s, c); !furthest.Log.Until.IsZero() {
		history += fmt.Sprintf(". With the writes up to %s: %s", backup.When(furthest.Log.Until), backup.Choice{ID: furthest.ID, IsLatest: true})
	}
	return fmt.Sprintf("%s: %s, %s, origin %s, %s", s.ID, backup.When(s.Time), describeSize(s), origin, history)
}

// describeSize returns the size of a backup as text, with a note if the backup may be incomplete.
func describeSize(s backup.Snapshot) string {
	size := humanize.IBytes(uint64(s.Size))
	if s.Unverified {
		return size + ", unverified"
	}
	return size
}
