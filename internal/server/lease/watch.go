package lease

import (
	"errors"
	"time"
)

// errWatched means that a term has expired, but that its holder may still renew it.
var errWatched = errors.New("expired lock may still be in use")

// clockSkew is the largest expected clock difference between cluster members. A lock that has been expired for longer is taken at once.
const clockSkew = 10 * time.Minute

// watch detects whether the lock's holder is still renewing a term that looks expired. The clocks of cluster members can differ, so a term can look expired
// on one member and valid on another. A run therefore watches a recently expired term for one renewal interval before it takes the lock.
type watch struct {
	term
	since time.Time // local time at which the term was last seen to change
}

// check returns nil if the lock is free, ErrHeld if another run has it, and errWatched if it is too early to tell. It takes the
// current time twice: from the server's clock (server) and from the local clock (now).
func (w *watch) check(last term, server, now time.Time, duration time.Duration) error {
	renewed := w.Number > 0 && w.Number == last.Number && !last.Released && !w.Expires.Equal(last.Expires)
	if w.term != last {
		w.term, w.since = last, now
	}
	switch {
	case last.valid(server), renewed:
		return ErrHeld
	case last.Number == 0, last.Released, server.Sub(last.Expires) > clockSkew:
		return nil
	case now.Sub(w.since) < duration/3+margin:
		return errWatched
	}
	return nil
}
