// Package page implements the requests of the page check, which fetches a page from each web port of an instance as a browser would.
//
// A broken web application usually keeps its port open, so a TCP check doesn't detect the failure. An update therefore first records the old
// version's responses as a baseline, and package verdict compares the new version's responses with it. ports.go chooses the pages, probe.go and
// request.go send the requests, and page.go defines the results.
package page

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// Protocol is the protocol that was detected on a port. It is empty until the port has been probed.
type Protocol string

// Values of Protocol.
const (
	HTTP    Protocol = "http"
	HTTPS   Protocol = "https"
	Silent  Protocol = "silent" // the port has sent nothing at one probe, which can happen while a web server starts
	NotHTTP Protocol = "other"  // the port doesn't speak HTTP, and is not probed again
)

// Proxy indicates whether a service forwards requests to a backend in another stack or App. If so, a failing page may not be the service's own fault.
// The values are part of app.Format.
type Proxy int

// The values of Proxy.
const (
	NoProxy Proxy = iota
	Gateway       // the service may forward requests, and would respond with 502 to 504 if its backend is down
	Relay         // the service only forwards requests, so any response may come from a backend
)

// Page describes the request for one port, and the latest response to it. The JSON names are part of app.Format.
type Page struct {
	Port int    `json:"port"`
	Path string `json:"path"`
	Host string `json:"host,omitempty"` // Host header from the configuration
	// Proxy determines which responses may come from another stack or App.
	Proxy Proxy `json:"proxy,omitempty"`

	Protocol Protocol `json:"protocol,omitempty"`
	Alias    string   `json:"alias,omitempty"`  // the service's own host name, if it redirects to that name
	Status   int      `json:"status,omitempty"` // status after following redirects; 0 if there was no response
	// Target is the path at which the redirects end, preceded by the host if that is a different one. It is empty for a redirect loop.
	Target string `json:"target,omitempty"`

	Size          int  `json:"size,omitempty"`        // size of the body, rounded to two significant digits
	IsTruncated   bool `json:"-"`                     // the body was not read completely, so it is larger than Size
	HasErrorTitle bool `json:"error_title,omitempty"` // the HTML title has a word such as "error"

	// NeedsTCP and NeedsUDP are set if the new version must keep the port open, because the configuration names it and the old version listens on
	// it. Path is empty if that is the only requirement for the port.
	NeedsTCP bool `json:"tcp,omitempty"`
	NeedsUDP bool `json:"udp,omitempty"`

	// ErrorText is the text of an error page. It may be the only place where the cause of a failure is shown, but it may also contain a secret.
	ErrorText string `json:"-"`
	// Failure is the reason why there is no response.
	Failure error `json:"-"`

	isUnfinished bool // the probe ended before there was a response for this page
	forceRequest bool // request the page even if it has denied access; see Page.DeniesAccess
}

// DeniesAccess reports whether the response denied access. The service may count further requests for such a page as failed logins, so later probes
// only open a connection; see Pages.WithRetry for the exception.
func (p Page) DeniesAccess() bool {
	return p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden || p.Status == http.StatusTooManyRequests
}

// MayBeOfBackend reports whether another stack or App may be the cause if the page fails.
func (p Page) MayBeOfBackend() bool {
	if p.Proxy == Relay {
		return p.Status > 0 || p.IsPending() // any response, or a pending request
	}
	return p.Proxy == Gateway && p.Status >= http.StatusBadGateway && p.Status <= http.StatusGatewayTimeout
}

// IsPending reports whether the request is still pending: a web server has received it, but has not responded within the timeout.
func (p Page) IsPending() bool {
	return p.speaksHTTP() && errors.Is(p.Failure, context.DeadlineExceeded) && !errors.As(p.Failure, new(dialError))
}

// Works reports whether there was a response other than a server error. A 4xx status, such as a demand to log in, counts as working.
func (p Page) Works() bool { return p.Status > 0 && p.Status < http.StatusInternalServerError }

// String names the page in a message. It leaves out the host and the query, which may be private.
func (p Page) String() string {
	path, _, _ := strings.Cut(p.Path, "?")
	return fmt.Sprintf("page %s on port %d", path, p.Port)
}

// ResponseText describes the response for a message, such as "answers 502 Bad Gateway".
func (p Page) ResponseText() string {
	if p.Status == 0 {
		return "doesn't answer"
	}
	return strings.TrimSpace(fmt.Sprintf("answers %d %s", p.Status, http.StatusText(p.Status)))
}

// Result is like ResponseText, but adds the reason if there was no response.
func (p Page) Result() string {
	switch {
	case p.IsPending():
		return "has not answered yet"
	case p.Failure != nil:
		return fmt.Sprintf("%s: %s", p.ResponseText(), p.Failure)
	}
	return p.ResponseText()
}

func (p Page) speaksHTTP() bool { return p.Protocol == HTTP || p.Protocol == HTTPS }

// Pages has one Page for each port of an instance.
type Pages []Page

// Parse is the inverse of Pages.Text. It returns nil if text is empty or malformed.
func Parse(text string) Pages {
	var all Pages
	if json.Unmarshal([]byte(text), &all) != nil {
		return nil
	}
	return all
}

// Text returns the pages as JSON for the instance tag app.KeyPages, or "" if there are none.
func (all Pages) Text() string {
	if len(all) == 0 {
		return ""
	}
	text, _ := json.Marshal(all) // can't fail for strings and numbers
	return string(text)
}

// WithRetry returns a copy in which each page that has denied access (see Page.DeniesAccess) is requested once more by the next probe.
func (all Pages) WithRetry() Pages {
	all = slices.Clone(all)
	for n := range all {
		all[n].forceRequest = true
	}
	return all
}

// HaveSameResponses reports whether both lists have the same statuses and the same error texts.
func (all Pages) HaveSameResponses(other Pages) bool {
	return slices.EqualFunc(all, other, func(a, b Page) bool { return a.Status == b.Status && a.ErrorText == b.ErrorText })
}

// Updated returns a copy in which each page is replaced by the page of newer for the same port, if that page works.
func (all Pages) Updated(newer Pages) Pages {
	all = slices.Clone(all)
	for n, p := range all {
		if page := newer.OnPort(p.Port); page.Works() {
			all[n] = page
		}
	}
	return all
}

// RequirementsText describes, for a plan, the conditions that a new version must meet if these pages are the baseline.
func (all Pages) RequirementsText() (texts []string) {
	for _, p := range all {
		switch {
		case p.Works():
			texts = append(texts, p.requirementText())
		case p.isUnfinished:
			texts = append(texts, fmt.Sprintf("its %s works (if it does before the update)", p))
		}

		if p.NeedsTCP && !p.Works() {
			texts = append(texts, fmt.Sprintf("it listens on port %d", p.Port))
		}
		if p.NeedsUDP {
			texts = append(texts, fmt.Sprintf("it listens on port %d/udp", p.Port))
		}
	}
	return texts
}

// requirementText describes the condition that follows from a working page.
func (p Page) requirementText() string {
	text := fmt.Sprintf("its %s answers below 500 (now %d)", p, p.Status)
	if p.IsSuccess() {
		text = fmt.Sprintf("its %s still works (now %d)", p, p.Status)
	}
	if !p.NeedsTCP {
		return text + ", unless it gives up that port"
	}
	return text
}

// HaveRequirements reports whether these pages, as a baseline, impose any condition on a new version.
func (all Pages) HaveRequirements() bool {
	return slices.ContainsFunc(all, func(p Page) bool { return p.Works() || p.NeedsTCP || p.NeedsUDP })
}

// Working returns the pages that work. Only these are required of a new version, because a page that was already broken proves nothing.
func (all Pages) Working() Pages {
	return slices.DeleteFunc(slices.Clone(all), func(p Page) bool { return !p.Works() })
}

// Broken returns the pages that don't work although their port speaks HTTP or HTTPS.
func (all Pages) Broken() Pages {
	return slices.DeleteFunc(slices.Clone(all), func(p Page) bool { return p.Works() || !p.speaksHTTP() })
}

// OnPort returns the page of a port, or the zero value.
func (all Pages) OnPort(port int) Page {
	if at := slices.IndexFunc(all, func(p Page) bool { return p.Port == port }); at >= 0 {
		return all[at]
	}
	return Page{}
}

// ChangedTitle is the title of the warning about a page that may be broken, although the update has passed.
const ChangedTitle = "Page has changed"

// IsSuccess reports whether the status is 2xx, so that a user gets the page without logging in.
func (p Page) IsSuccess() bool { return p.Status/100 == 2 }

// IsMissing reports whether the service responded that the page doesn't exist.
func (p Page) IsMissing() bool { return p.Status == http.StatusNotFound || p.Status == http.StatusGone }

// IsAvailable reports whether a user can get the page, possibly after logging in.
func (p Page) IsAvailable() bool {
	return p.DeniesAccess() || (p.Works() && p.Status < http.StatusBadRequest)
}
