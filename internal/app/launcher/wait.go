package launcher

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// WaitKey is the tag with a Wait. Each new value makes the NATCleaner of a running instance carry it out. That program reads it from the file
// in which Incus keeps a copy of the configuration, which no container can write.
const WaitKey = "user.homelab-ops.wait"

// MaxWait is about the time after which a client on Linux gives up.
const MaxWait = 2 * time.Minute

// Wait asks the server to drop the refusals of some TCP ports for a time, so that their clients try again.
type Wait struct {
	ID    string
	For   time.Duration
	Ports []netip.AddrPort // an unspecified address stands for all of the server that have its version
}

// Text returns the value of the tag. It has no spaces, at which YAML would break the line.
func (w Wait) Text() string {
	text := fmt.Sprint(w.ID, ",", w.For.Milliseconds())
	for _, port := range w.Ports {
		text += "," + port.String()
	}
	return text
}

// ParseWait reports false for a text that Wait.Text has not returned.
func ParseWait(text string) (w Wait, isValid bool) {
	words := strings.Split(text, ",")
	if len(words) < 3 {
		return w, false
	}
	milliseconds, err := strconv.ParseInt(words[1], 10, 32)
	if err != nil || milliseconds <= 0 {
		return w, false
	}

	w = Wait{ID: words[0], For: min(time.Duration(milliseconds)*time.Millisecond, MaxWait)}
	for _, word := range words[2:] {
		port, err := netip.ParseAddrPort(word)
		if err != nil || port.Addr().Zone() != "" {
			return Wait{}, false
		}
		w.Ports = append(w.Ports, port)
	}
	return w, true
}
