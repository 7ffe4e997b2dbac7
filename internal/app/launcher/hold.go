package launcher

import (
	"encoding/json"
	"net/netip"
	"time"
)

// A rollback removes what clients have written to a new version, so clients must not reach that version until its update is final. The watcher holds
// them back with a filter in the container's own network namespace. That covers each way in, and doesn't depend on the server's firewall.

const (
	// HoldKey is the instance tag that holds a Hold, as JSON. The filter exists as long as the tag does, also after a restart.
	HoldKey = "user.homelab-ops.hold"
	// HoldFile has the value of HoldKey that is in effect.
	HoldFile = Folder + "/hold"
)

// The instances of an update have to reach each other, but can't be recognized by their addresses, which NAT replaces between bridges and at published
// ports. So they send with a time to live that no operating system uses: the defaults are 64, 128 and 255, and each router subtracts only 1.
//
// An instance that lets its own clients in could pass their requests on. It sends with EarlyTTL, which only the updates with such an instance admit.
const (
	LowestInsiderTTL = 129
	InsiderTTL       = 160
	EarlyTTL         = 192
)

// Hold describes the part of an instance in an update that holds back clients. Its JSON names are part of app.Format.
type Hold struct {
	// Blocks keeps everybody but insiders from connecting, and from using the connections that they have.
	Blocks bool `json:"blocks,omitempty"`
	// IsInsider lets the instance reach the instances that block, including those of other updates. If it doesn't block itself, it reaches only
	// the instances with AdmitsEarly.
	IsInsider   bool `json:"insider,omitempty"`
	AdmitsEarly bool `json:"admits_early,omitempty"`
	// Admits lists the senders that aren't blocked although they are no insiders.
	Admits []netip.Prefix `json:"admits,omitempty"`
	// AnswersProxies lets blocked proxies connect, although their requests wait. Caddy needs that, because it gives up connecting after three
	// seconds. It is off otherwise, because a server with a short listen queue drops some of these half-open connections.
	AnswersProxies bool `json:"answers_proxies,omitempty"`
	// Wait is how long blocked clients are left waiting. After that, they are refused.
	Wait time.Duration `json:"wait,omitempty"`
}

// Text returns the value of HoldKey, which is empty if the instance needs no filter.
func (h Hold) Text() string {
	if !h.Blocks && !h.IsInsider {
		return ""
	}
	text, _ := json.Marshal(h) // can't fail for these types
	return string(text)
}

// TTL returns the time to live with which the instance sends, or 0 for its usual one.
func (h Hold) TTL() byte {
	switch {
	case !h.IsInsider:
		return 0
	case h.Blocks:
		return InsiderTTL
	}
	return EarlyTTL
}

// HighestTTL returns the end of the range of admitted packets, which begins at LowestInsiderTTL.
func (h Hold) HighestTTL() byte {
	if h.AdmitsEarly {
		return EarlyTTL
	}
	return InsiderTTL
}

// ParseHold is the inverse of Hold.Text. It returns the zero value if text is empty or malformed.
func ParseHold(text string) (h Hold) {
	if json.Unmarshal([]byte(text), &h) != nil {
		return Hold{}
	}
	return h
}
