package backup

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
)

// This file says to which moments a PostgreSQL App can return. A return starts with a backup, and replays the write-ahead log (WAL) that the agents have
// uploaded since. The file does no I/O.

// Replayable describes the WAL that can be replayed on a backup.
type Replayable struct {
	End wal.Position `json:"end"` // the last record in the backup itself
	// From is a time at which the backup's snapshot had been taken, so the backup has no later commit. Until is the time up to which the repository has all
	// commits that follow the backup, or zero if it has no WAL that continues the backup.
	From  time.Time `json:"from"`
	Until time.Time `json:"until,omitzero"`
	Bytes uint64    `json:"bytes,omitempty"` // the size of the WAL up to Until
}

// Covers reports whether a backup and its WAL lead to a moment.
func (s Snapshot) Covers(moment time.Time) bool {
	return !moment.Before(s.Log.From) && !moment.After(s.Log.Until)
}

// Reach returns the time of the newest data that a backup and its WAL have.
func (s Snapshot) Reach() time.Time {
	if s.Log.Until.After(s.Time) {
		return s.Log.Until
	}
	return s.Time
}

// Furthest returns the backup with the newest data among those of the same origin as s. That is s itself, which must be the newest of them, unless it
// was taken just before a failover that the WAL doesn't continue from.
func Furthest(s Snapshot, all []Snapshot) Snapshot {
	for _, other := range all {
		if other.Owner == s.Owner && other.Origin == s.Origin && other.Log.Until.After(s.Reach()) {
			s = other
		}
	}
	return s
}

// Period is a time span in which each moment can be restored. Its limits are whole seconds, and belong to it.
type Period struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// Periods returns the periods that the backups cover, newest first.
func Periods(all []Snapshot) (periods []Period) {
	all = slices.SortedFunc(slices.Values(all), func(a, b Snapshot) int { return a.Log.From.Compare(b.Log.From) })
	for _, s := range all {
		p := Period{From: s.Log.From.Add(time.Second - 1).Truncate(time.Second).UTC(), Until: s.Log.Until.Truncate(time.Second).UTC()}
		switch {
		case s.Log.Until.IsZero(), p.Until.Before(p.From):
		case len(periods) == 0 || p.From.After(periods[0].Until):
			periods = slices.Insert(periods, 0, p)
		case p.Until.After(periods[0].Until):
			periods[0].Until = p.Until
		}
	}
	return periods
}

// ErrNoMoment is the cause of each error about a moment to which the backups don't lead.
var ErrNoMoment = errors.New("there is no way back to that moment")

type momentError string

func (e momentError) Error() string { return string(e) }
func (e momentError) Unwrap() error { return ErrNoMoment }

// BaseFor returns the backup on which the WAL is replayed to reach a moment. all are the backups of one owner, newest first. If several servers have made
// backups at that time, it takes those of localOrigin, and otherwise leaves the choice to the user.
func BaseFor(all []Snapshot, moment, now time.Time, localOrigin string) (Snapshot, error) {
	var bases []Snapshot // the newest of each origin
	for _, s := range all {
		isFirst := !slices.ContainsFunc(bases, func(other Snapshot) bool { return other.Origin == s.Origin })
		if !s.Covers(moment) || !isFirst {
			continue
		}
		if s.Origin == localOrigin {
			return s, nil
		}
		bases = append(bases, s)
	}

	switch len(bases) {
	case 0:
		return Snapshot{}, momentError(explainMiss(Periods(all), moment, now))
	case 1:
		return bases[0], nil
	}
	var choices []string
	for _, s := range bases {
		choices = append(choices, fmt.Sprintf("%q (origin %s, until %s)", Choice{ID: s.ID, Moment: moment}, s.Origin, When(s.Log.Until)))
	}
	return Snapshot{}, momentError(fmt.Sprintf("several servers or projects have backed up %s at that moment, for example after a trial of the recovery. "+
		"Choose one of %s", all[0].Owner, strings.Join(choices, ", ")))
}

// explainMiss says why no period has a moment, and names the nearest moments that work.
func explainMiss(periods []Period, moment, now time.Time) string {
	asked := app.MomentText(moment)
	next := slices.IndexFunc(periods, func(p Period) bool { return p.Until.Before(moment) }) // the newest period before the moment
	switch {
	case len(periods) == 0:
		return fmt.Sprintf("it can't return to %s, because the repository has no write-ahead log of it. Only an App of the type postgres has one, "+
			"from its first backup with this release on. Choose a backup from `homelabops history`", asked)
	case moment.After(now):
		return fmt.Sprintf("%s is in the future. Check its time zone. The latest moment that works is %q", asked, app.MomentText(periods[0].Until))
	case next == 0:
		return fmt.Sprintf("the repository doesn't have the writes up to %s. The latest moment that works is %q", asked, app.MomentText(periods[0].Until))
	case next < 0:
		return fmt.Sprintf("%s is too early for the backups and their write-ahead log. The earliest moment that works is %q",
			asked, app.MomentText(periods[len(periods)-1].From))
	}
	return fmt.Sprintf("%s is in a gap of the write-ahead log. The nearest moments that work are %q and %q",
		asked, app.MomentText(periods[next].Until), app.MomentText(periods[next-1].From))
}

// Latest is the Choice of the newest data in the repository.
const Latest = "latest"

// Choice says which data of a repository the user wants. It is written as the ID of a backup, as a moment, or as Latest. If several servers share the
// repository, "ID@latest" and "ID@MOMENT" say on which backup the WAL is replayed.
type Choice struct {
	ID       string    // empty if the backup follows from the other fields
	Moment   time.Time // zero for none
	IsLatest bool      // all WAL is replayed
}

var idPattern = regexp.MustCompile(`^[0-9a-f]{8,64}$`)

// ParseChoice parses the text of a Choice.
func ParseChoice(text string) (c Choice, err error) {
	if id, rest, hasBoth := strings.Cut(text, "@"); hasBoth && idPattern.MatchString(id) {
		c.ID, text = id, rest
	}
	switch {
	case text == Latest:
		c.IsLatest = true
	case app.IsMoment(text):
		c.Moment, err = app.ParseMoment(text)
	case c.ID == "" && idPattern.MatchString(text):
		c.ID = text
	default:
		err = fmt.Errorf("%q is neither %q, nor the ID of a backup, nor a moment such as %q", text, Latest, app.MomentExample)
	}
	return c, err
}

// String is the inverse of ParseChoice.
func (c Choice) String() string {
	until := ""
	switch {
	case c.IsLatest:
		until = Latest
	case !c.Moment.IsZero():
		until = app.MomentText(c.Moment)
	}
	return strings.Trim(c.ID+"@"+until, "@")
}

// Time returns the time of the data that the choice leads to from the backup s.
func (c Choice) Time(s Snapshot) time.Time {
	switch {
	case !c.Moment.IsZero():
		return c.Moment
	case c.IsLatest:
		return s.Reach().Truncate(time.Second)
	}
	return s.Time.Truncate(time.Second)
}

// Replays reports whether the choice needs WAL to be replayed on the backup s.
func (c Choice) Replays(s Snapshot) bool {
	return !c.Moment.IsZero() || (c.IsLatest && !s.Log.Until.IsZero())
}

// BytesToReplay estimates the size of the WAL that leads from the backup s to the choice. all are the backups of its owner.
func (c Choice) BytesToReplay(s Snapshot, all []Snapshot) uint64 {
	if !c.Replays(s) {
		return 0
	}
	bytes := s.Log.Bytes
	for _, later := range all {
		isBehindMoment := !c.IsLatest && later.Log.From.After(c.Moment) && later.Log.Until.Equal(s.Log.Until)
		if isBehindMoment && later.Log.Bytes <= s.Log.Bytes {
			bytes = min(bytes, s.Log.Bytes-later.Log.Bytes)
		}
	}
	return bytes
}
