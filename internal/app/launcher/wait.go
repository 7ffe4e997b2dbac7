package launcher

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// While an update has a service stopped, clients of its published ports would get "connection refused". To make them wait instead, the provider asks
// the server to drop these rejections for a while. A client that gets no response retransmits its SYN, and so connects once the port is open again.

// WaitKey is the instance tag that holds a Wait. Whenever its value changes, the launcher's helper process on the server (see NATCleaner) carries out
// the new request. That process reads the tag from Incus's own copy of the configuration on disk, which no container can write to.
const WaitKey = "user.homelab-ops.wait"

// MaxWait is the longest duration of a Wait. A Linux client gives up on connecting after about this time.
const MaxWait = 2 * time.Minute

// Wait is a request to drop the connection rejections of some TCP ports for the duration For.
type Wait struct {
	ID    string
	For   time.Duration
	Ports []netip.AddrPort // 0.0.0.0 or :: means all of the server's addresses of that IP version
}

// Text returns the value of WaitKey. It contains no spaces, because the value is read from a YAML file, in which Incus could wrap the line at a space.
func (w Wait) Text() string {
	text := fmt.Sprint(w.ID, ",", w.For.Milliseconds())
	for _, port := range w.Ports {
		text += "," + port.String()
	}
	return text
}

// ParseWait is the inverse of Wait.Text. It returns false if text is malformed.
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
