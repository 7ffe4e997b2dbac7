// Package page asks an instance what a visitor would ask.
//
// A web application usually fails behind a server that goes on listening. So an update first surveys the old version, and package verdict holds
// the new one against that. ports.go chooses what to ask, survey.go and ask.go send the requests, and this file has the answers.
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

// Protocol names the protocol of a port. It is empty until the port has answered.
type Protocol string

// The protocols.
const (
	HTTP   Protocol = "http"
	HTTPS  Protocol = "https"
	Silent Protocol = "silent" // it has sent nothing once, as a web server may while it starts
	Other  Protocol = "other"  // the port is not asked again
)

// Proxy is how certain it is that a service passes requests on. The values are part of app.Format.
type Proxy int

// The values of Proxy.
const (
	NoProxy Proxy = iota
	Gateway       // it may do so, and would then answer 502 to 504 without its backend
	Relay         // it does nothing else, so any answer may be that of a backend
)

// Page is a question to one port, with its latest answer. The JSON names are part of app.Format.
type Page struct {
	Port int    `json:"port"`
	Path string `json:"path"`
	Host string `json:"host,omitempty"` // from the configuration
	// Proxy says which of its answers may be those of another stack or App.
	Proxy Proxy `json:"proxy,omitempty"`

	Protocol Protocol `json:"protocol,omitempty"`
	Alias    string   `json:"alias,omitempty"`  // the service's own name, if it redirects there
	Status   int      `json:"status,omitempty"` // after the redirects; 0 for no answer
	Target   string   `json:"target,omitempty"` // the path to which the redirects lead, after the host if that is another one; empty for a loop

	Size          int  `json:"size,omitempty"` // of the body, rounded to two digits
	IsCut         bool `json:"-"`              // the body is larger than that
	HasErrorTitle bool `json:"error_title,omitempty"`

	// These are set if the port must stay open; see Pages.Requiring. A port that is only that has no Path.
	NeedsTCP bool `json:"tcp,omitempty"`
	NeedsUDP bool `json:"udp,omitempty"`

	// Complaint is the text of an error page. It may be the only place with the cause, and may have a secret.
	Complaint string `json:"-"`
	// Failure says why there is no answer.
	Failure error `json:"-"`

	isLate bool // the survey has ended before the answer came
	isDue  bool // see Pages.Afresh
}

// IsGuarded reports whether the service may count a request as a failed login. Such a page only gets connections; see Pages.Afresh.
func (p Page) IsGuarded() bool {
	return p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden || p.Status == http.StatusTooManyRequests
}

// MayBeOfBackend reports whether another stack or App may be the cause if the page fails.
func (p Page) MayBeOfBackend() bool {
	if p.Proxy == Relay {
		return p.Status > 0 || p.IsOpen()
	}
	return p.Proxy == Gateway && p.Status >= http.StatusBadGateway && p.Status <= http.StatusGatewayTimeout
}

// IsOpen reports whether a web server has got the request, and has not answered yet.
func (p Page) IsOpen() bool {
	return p.isWeb() && errors.Is(p.Failure, context.DeadlineExceeded) && !errors.As(p.Failure, new(dialError))
}

// Works reports whether the answer was no server error. That includes a refusal, such as a request to log in.
func (p Page) Works() bool { return p.Status > 0 && p.Status < http.StatusInternalServerError }

// String names the page in a message. It leaves out the host and the query, which may be private.
func (p Page) String() string {
	path, _, _ := strings.Cut(p.Path, "?")
	return fmt.Sprintf("page %s on port %d", path, p.Port)
}

// ResponseText describes the answer, such as "answers 502 Bad Gateway".
func (p Page) ResponseText() string {
	if p.Status == 0 {
		return "doesn't answer"
	}
	return strings.TrimSpace(fmt.Sprintf("answers %d %s", p.Status, http.StatusText(p.Status)))
}

// Result is Answer with the cause of a missing one.
func (p Page) Result() string {
	switch {
	case p.IsOpen():
		return "has not answered yet"
	case p.Failure != nil:
		return fmt.Sprintf("%s: %s", p.ResponseText(), p.Failure)
	}
	return p.ResponseText()
}

func (p Page) isWeb() bool { return p.Protocol == HTTP || p.Protocol == HTTPS }

// Pages has one Page for each port of an instance.
type Pages []Page

// Parse reads the result of Pages.Text. It returns nil for any other text.
func Parse(text string) Pages {
	var all Pages
	if json.Unmarshal([]byte(text), &all) != nil {
		return nil
	}
	return all
}

// Text returns the value of app.KeyPages; empty for no pages.
func (all Pages) Text() string {
	if len(all) == 0 {
		return ""
	}
	text, _ := json.Marshal(all) // can't fail for strings and numbers
	return string(text)
}

// WithRetry returns the pages so that each guarded one gets one more request.
func (all Pages) WithRetry() Pages {
	all = slices.Clone(all)
	for n := range all {
		all[n].isDue = true
	}
	return all
}

// HaveSameResponses compares the statuses, and the texts of error pages.
func (all Pages) HaveSameResponses(other Pages) bool {
	return slices.EqualFunc(all, other, func(a, b Page) bool { return a.Status == b.Status && a.Complaint == b.Complaint })
}

// Updated returns the pages with each answer of newer that works.
func (all Pages) Updated(newer Pages) Pages {
	all = slices.Clone(all)
	for n, p := range all {
		if now := newer.On(p.Port); now.Works() {
			all[n] = now
		}
	}
	return all
}

// RequirementsText says for a plan what the pages ask of a new version.
func (all Pages) RequirementsText() (texts []string) {
	for _, p := range all {
		switch {
		case p.Works():
			texts = append(texts, p.demand())
		case p.isLate:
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

func (p Page) demand() string {
	text := fmt.Sprintf("its %s answers below 500 (now %d)", p, p.Status)
	if p.IsSuccess() {
		text = fmt.Sprintf("its %s still works (now %d)", p, p.Status)
	}
	if !p.NeedsTCP {
		return text + ", unless it gives up that port"
	}
	return text
}

// HaveRequirements reports whether the pages ask anything of a new version.
func (all Pages) HaveRequirements() bool {
	return slices.ContainsFunc(all, func(p Page) bool { return p.Works() || p.NeedsTCP || p.NeedsUDP })
}

// Working returns the pages that a new version must answer. A page that was broken before proves nothing.
func (all Pages) Working() Pages {
	return slices.DeleteFunc(slices.Clone(all), func(p Page) bool { return !p.Works() })
}

// Broken returns the pages of the ports that speak HTTP, and don't work.
func (all Pages) Broken() Pages {
	return slices.DeleteFunc(slices.Clone(all), func(p Page) bool { return p.Works() || !p.isWeb() })
}

// On returns the page of a port, or the zero value.
func (all Pages) On(port int) Page {
	if at := slices.IndexFunc(all, func(p Page) bool { return p.Port == port }); at >= 0 {
		return all[at]
	}
	return Page{}
}

// ChangedTitle is the title of the warning about a page that may be broken, although the update has passed.
const ChangedTitle = "Page has changed"

// IsSuccess reports whether a visitor gets the page without a login.
func (p Page) IsSuccess() bool { return p.Status/100 == 2 }

// IsMissing reports whether the service says that it has no such page.
func (p Page) IsMissing() bool { return p.Status == http.StatusNotFound || p.Status == http.StatusGone }

// IsAvailable reports whether a visitor gets the page, maybe after a login.
func (p Page) IsAvailable() bool {
	return p.IsGuarded() || (p.Works() && p.Status < http.StatusBadRequest)
}
