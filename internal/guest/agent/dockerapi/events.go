package dockerapi

import (
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
)

// This file implements GET /events (`docker events`). The events are not forwarded from Incus, but derived from the differences between successive
// container lists.

const (
	// maxEvents is the number of events that are kept. It limits how far a subscriber can fall behind, and how far back the parameter "since" can
	// reach.
	maxEvents = 1024
	// lookBack is how far in the past a subscription starts by default, so that a client doesn't miss the events between listing the containers and
	// subscribing.
	lookBack = time.Second
)

// event is a Docker event, including the legacy fields that Docker sent up to API version 1.51.
type event struct {
	events.Message
	Status events.Action `json:"status"`
	ID     string        `json:"id"`
	From   string        `json:"from"`
}

// eventLog holds the most recent events, which are numbered consecutively. Each subscriber reads at its own pace, so a slow one doesn't delay the
// others.
type eventLog struct {
	mu      sync.Mutex
	latest  []event
	dropped int           // how many events have been discarded, which is also the number of latest[0]
	grown   chan struct{} // closed when the next event is added
}

// publish adds the events for the differences between two container lists, and wakes the subscribers.
func (l *eventLog) publish(before, after *containerList, at time.Time) {
	all := map[string]entry{}
	maps.Copy(all, before.entries)
	maps.Copy(all, after.entries)

	var added []event
	for _, id := range slices.Sorted(maps.Keys(all)) {
		for _, action := range actionsBetween(before.entries[id], after.entries[id]) {
			added = append(added, all[id].event(action, at))
		}
	}
	if len(added) == 0 || before.entries == nil { // the first poll produces no events
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.latest = append(l.latest, added...)
	excess := max(len(l.latest)-maxEvents, 0)
	l.latest = l.latest[excess:]
	l.dropped += excess
	if l.grown != nil {
		close(l.grown)
		l.grown = nil
	}
}

// readFrom returns the retained events from the given number on, the number to pass in the next call, and a channel that is closed when there are
// more events.
func (l *eventLog) readFrom(number int) (all []event, next int, grown <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.grown == nil {
		l.grown = make(chan struct{})
	}
	return l.latest[max(number-l.dropped, 0):], l.dropped + len(l.latest), l.grown
}

func (e entry) event(action events.Action, at time.Time) event {
	attributes := maps.Clone(e.labels)
	attributes["name"] = e.name
	attributes["image"] = e.image
	return event{
		Message: events.Message{
			Type: events.ContainerEventType, Action: action, Actor: events.Actor{ID: e.id, Attributes: attributes},
			Scope: "local", Time: at.Unix(), TimeNano: at.UnixNano(),
		},
		Status: action, ID: e.id, From: e.image,
	}
}

// eventFilters implements the filters for events. As in Docker, any other key is ignored.
var eventFilters = filterSet[event]{
	"type":  func(e event, value string) bool { return string(e.Type) == value },
	"scope": func(e event, value string) bool { return e.Scope == value },
	"label": func(e event, value string) bool { return hasLabel(e.Actor.Attributes, value) },
	"image": func(e event, value string) bool { return e.From == value || repositoryOf(e.From) == value },
	"event": func(e event, value string) bool {
		return string(e.Action) == value || strings.HasPrefix(string(e.Action), value+":")
	},
	"container": func(e event, value string) bool {
		return strings.HasPrefix(e.ID, value) || strings.HasPrefix(e.Actor.Attributes["name"], value)
	},
	// There are no events about networks or volumes.
	"network": func(event, string) bool { return false },
	"volume":  func(event, string) bool { return false },
}

// streamEvents sends the matching events until the client disconnects or the time "until" is reached.
func (a *Agent) streamEvents(w http.ResponseWriter, r *http.Request) error {
	wanted, err := parseFilters(r)
	if err != nil {
		return err
	}
	since, until, err := periodOf(r, a.clock.Now())
	if err != nil {
		return err
	}

	end := time.After(until.Sub(a.clock.Now()))
	out := newStream(w)
	for next := 0; ; {
		var all []event
		var grown <-chan struct{}
		all, next, grown = a.events.readFrom(next)
		for _, e := range all {
			isInPeriod := e.TimeNano >= since.UnixNano() && e.TimeNano <= until.UnixNano()
			if isInPeriod && eventFilters.matchAll(e, wanted) && !out.send(e) {
				return nil
			}
		}

		select {
		case <-grown:
		case <-end:
			return nil
		case <-r.Context().Done():
			return nil
		}
	}
}

// periodOf returns the time range given by the query parameters "since" and "until", which are in Unix seconds. By default the range starts lookBack
// ago and never ends. With only "until", it includes all earlier events.
func periodOf(r *http.Request, now time.Time) (since, until time.Time, err error) {
	since = now.Add(-lookBack)
	until = time.Unix(0, math.MaxInt64)
	if r.URL.Query().Get("until") != "" {
		since = time.Unix(0, 0)
	}

	for name, at := range map[string]*time.Time{"since": &since, "until": &until} {
		text := r.URL.Query().Get(name)
		if text == "" {
			continue
		}
		seconds, err := strconv.ParseFloat(text, 64)
		const maxSeconds = 1 << 33 // in the year 2242; much later times would overflow UnixNano
		if isValid := err == nil && seconds >= 0 && seconds < maxSeconds; !isValid {
			return since, until, httpError{http.StatusBadRequest, fmt.Sprintf("invalid value for %s: write seconds since 1970", name)}
		}
		*at = time.UnixMicro(int64(seconds * 1e6))
	}
	return since, until, nil
}
