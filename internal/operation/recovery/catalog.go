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
)

// catalog is the backups of a repository that are complete or unverified, newest first.
type catalog []backup.Snapshot

func (c catalog) where(wanted func(backup.Snapshot) bool) catalog {
	return slices.DeleteFunc(slices.Clone(c), func(s backup.Snapshot) bool { return !wanted(s) })
}

func (c catalog) of(owners ...string) catalog {
	return c.where(func(s backup.Snapshot) bool { return slices.Contains(owners, s.Owner) })
}

func (c catalog) from(origin string) catalog {
	return c.where(func(s backup.Snapshot) bool { return s.Origin == origin })
}

// byOrigin splits the backups. The origin with the newest one comes first.
func (c catalog) byOrigin() (all []catalog) {
	for _, s := range c {
		if !slices.ContainsFunc(all, func(one catalog) bool { return one[0].Origin == s.Origin }) {
			all = append(all, c.from(s.Origin))
		}
	}
	return all
}

// choose returns Latest, or the backup with an ID. here is the origin of the server that asks.
func (c catalog) choose(id, here string, owners ...string) (backup.Snapshot, error) {
	own := c.of(owners...)
	switch {
	case len(own) == 0:
		return backup.Snapshot{}, refuse("the repository has no complete backup of %q, only of %q. Check repository and the name. "+
			"For a first start without data, remove backup.restore", owners[0], c.owners())
	case id == Latest:
		return own.latest(here)
	}
	var choices []string
	for _, s := range own {
		if strings.HasPrefix(id, s.ID) {
			return s, nil
		}
		choices = append(choices, fmt.Sprintf("%s (%s)", s.ID, backup.When(s.Time)))
	}
	return backup.Snapshot{}, refuse("the repository has no complete backup %s of %q. Its latest are %s",
		id, owners[0], strings.Join(choices[:min(len(choices), 5)], ", "))
}

func (c catalog) owners() []string {
	all := map[string]bool{}
	for _, s := range c {
		all[s.Owner] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// aloneFor is how long a server must have been the only one to back up an owner, before Latest means its own backup to it.
const aloneFor = 30 * 24 * time.Hour

// latest returns the newest backup, unless the user may mean that of another origin, or one from before a loss.
//
// No order of backups tells a successor from a trial: a trial that was left running also outlives the real server, and keep deletes the backups
// that show their overlap. So a server never chooses between other servers.
func (c catalog) latest(here string) (backup.Snapshot, error) {
	newest := c[0]
	origins := c.byOrigin() // backups that have lost their tags may be of any server, so they count as one more
	reason := fmt.Sprintf("several servers or projects have backed up %q, for example after a trial of the recovery. ", newest.Owner)
	fuller, lost := newest.FullerIn(c)
	switch {
	case lost:
		reason = fmt.Sprintf("the newest backup of %q has lost most of its data. The last one before that is:\n\n- %s: %s, %s\n\n",
			newest.Owner, fuller.ID, backup.When(fuller.Time), content(fuller))
	case newest.Unverified:
		reason = fmt.Sprintf("the newest backup of %q has lost the tag that shows that it is complete. ", newest.Owner)
	case len(origins) == 1, newest.Origin == here && newest.Time.Sub(origins[1][0].Time) >= aloneFor:
		return newest, nil
	}
	var list strings.Builder
	for _, one := range origins {
		list.WriteString("- " + one.candidate(here) + "\n")
	}
	return backup.Snapshot{}, refuse("%sThe latest backup of each origin is:\n\n%s\nSet backup.restore to the ID that you want", reason, list.String())
}

// candidate describes the backups of one origin.
func (c catalog) candidate(here string) string {
	s := c[0]
	origin := cmp.Or(c[0].Origin, "unknown")
	history := "its only backup"
	if s.Origin == here {
		origin += " (this server)"
	}
	if len(c) > 1 {
		history = fmt.Sprintf("%d backups since %s", len(c), c[len(c)-1].Time.UTC().Format(time.DateOnly))
	}
	return fmt.Sprintf("%s: %s, %s, origin %s, %s", s.ID, backup.When(s.Time), content(s), origin, history)
}

// content returns the size of a backup, with a note if files may be missing.
func content(s backup.Snapshot) string {
	size := humanize.IBytes(uint64(s.Size))
	if s.Unverified {
		return size + ", unverified"
	}
	return size
}
