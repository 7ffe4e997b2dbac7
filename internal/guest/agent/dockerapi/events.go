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

const (
	// maxEvents is the number of events that a subscriber may be behind, and that since can bring back.
	maxEvents = 1024
	// lookBack gives a subscriber the events between its list and its subscription.
	lookBack = time.Second
)

// event also has the fields that Docker has sent up to API 1.51.
type event struct {
	events.Message
	Status events.Action `json:"status"`
	ID     string        `json:"id"`
	From   string        `json:"from"`
}

// journal has the latest events. Each subscriber reads at its own pace, so none delays another.
type journal struct {
	guard   sync.Mutex
	latest  []event
	dropped int           // the number of the first one in latest
	grown   chan struct{} // closed by the next event
}

// tell adds the events between two pictures.
func (j *journal) tell(before, now *picture, at time.Time) {
	all := map[string]entry{}
	maps.Copy(all, before.entries)
	maps.Copy(all, now.entries)

	var added []event
	for _, id := range slices.Sorted(maps.Keys(all)) {
		for _, action := range actionsBetween(before.entries[id], now.entries[id]) {
			added = append(added, all[id].event(action, at))
		}
	}
	if len(added) == 0 || before.entries == nil { // the first picture is no news
		return
	}

	j.guard.Lock()
	defer j.guard.Unlock()
	j.latest = append(j.latest, added...)
	excess := max(len(j.latest)-maxEvents, 0)
	j.latest = j.latest[excess:]
	j.dropped += excess
	if j.grown != nil {
		close(j.grown)
		j.grown = nil
	}
}

// from returns the events from a number on, as far as the journal has them, and the number of the next one.
func (j *journal) from(number int) (all []event, next int, grown <-chan struct{}) {
	j.guard.Lock()
	defer j.guard.Unlock()
	if j.grown == nil {
		j.grown = make(chan struct{})
	}
	return j.latest[max(number-j.dropped, 0):], j.dropped + len(j.latest), j.grown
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

// eventTests has the filters of events. As in Docker, any other key is ignored.
var eventTests = tests[event]{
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
	"network": func(event, string) bool { return false },
	"volume":  func(event, string) bool { return false },
}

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
		all, next, grown = a.events.from(next)
		for _, e := range all {
			if e.TimeNano >= since.UnixNano() && e.TimeNano <= until.UnixNano() && eventTests.pass(e, wanted) && !out.send(e) {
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

// periodOf reads since and until.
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
		if isValid := err == nil && seconds >= 0 && seconds < 1<<33; !isValid {
			return since, until, refusal{http.StatusBadRequest, fmt.Sprintf("invalid value for %s: write seconds since 1970", name)}
		}
		*at = time.UnixMicro(int64(seconds * 1e6))
	}
	return since, until, nil
}
