// Package page asks an instance what a visitor would ask, and compares the answers of two versions.
//
// A web application usually fails behind a server that goes on listening. So an update first surveys the old version, and the new one must answer
// where that did. ports.go chooses what to ask, survey.go and ask.go send the requests, and this file has the answers.
package page

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// Protocol is what a port speaks. It is empty until the port has answered.
type Protocol string

// The protocols.
const (
	HTTP   Protocol = "http"
	HTTPS  Protocol = "https"
	Silent Protocol = "silent" // it has sent nothing once, as a web server may while it starts
	Other  Protocol = "other"  // the port is not asked again
)

// Page is a question to one port, with its latest answer. The JSON names are part of app.Format.
type Page struct {
	Port int    `json:"port"`
	Path string `json:"path"`
	Host string `json:"host,omitempty"` // from the configuration
	// IsProxy is set if the answer may come from another stack or App.
	IsProxy bool `json:"proxy,omitempty"`

	Protocol Protocol `json:"protocol,omitempty"`
	Alias    string   `json:"alias,omitempty"`  // the service's own name, if it redirects there
	Status   int      `json:"status,omitempty"` // after the redirects; 0 for no answer
	Target   string   `json:"target,omitempty"` // the path to which the redirects lead, after the host if that is another one; empty for a loop

	// Complaint is the text of a page that doesn't work. It may be the only place with the cause, and may have a secret.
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

// BlamesBackend reports whether a proxy says that it gets no answer itself, or may still wait for one.
func (p Page) BlamesBackend() bool {
	return p.IsProxy && (p.IsOpen() || (p.Status >= http.StatusBadGateway && p.Status <= http.StatusGatewayTimeout))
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

// Answer describes the answer, such as "answers 502 Bad Gateway".
func (p Page) Answer() string {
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
		return fmt.Sprintf("%s: %s", p.Answer(), p.Failure)
	}
	return p.Answer()
}

func (p Page) isWeb() bool { return p.Protocol == HTTP || p.Protocol == HTTPS }

// Pages are those of one instance, one for each port.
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

// Afresh returns the pages so that each guarded one gets one more request.
func (all Pages) Afresh() Pages {
	all = slices.Clone(all)
	for n := range all {
		all[n].isDue = true
	}
	return all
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

// Demands says for a plan what the pages ask of a new version.
func (all Pages) Demands() (texts []string) {
	for _, p := range all {
		if p.Works() {
			texts = append(texts, fmt.Sprintf("its %s answers below 500 (now %d)", p, p.Status))
		} else if p.isLate {
			texts = append(texts, fmt.Sprintf("its %s answers below 500 (if it does before the update)", p))
		}
	}
	return texts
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

// Changes describes the pages that a visitor would find missing or moved. A good update may do that too, so it fails nothing.
func Changes(before, after Pages) (all []string) {
	for _, now := range after {
		if change := changeOf(before.On(now.Port), now); change != "" {
			all = append(all, fmt.Sprintf("its %s %s", now, change))
		}
	}
	return all
}

var (
	loginPage = regexp.MustCompile(`(?i)log[-_]?[io]n|sign[-_]?in|auth|sso|session`)
	setupPage = regexp.MustCompile(`(?i)install|setup|register|sign[-_]?up|onboard`)
)

func changeOf(was, now Page) string {
	const loop = "a loop of redirects"
	leadsToLogin := loginPage.MatchString(now.Target) && !setupPage.MatchString(now.Target)
	switch {
	case !was.Works(), now.Works() && !was.IsThere():
		return ""
	case !now.IsThere():
		return fmt.Sprintf("%s, but the old version answered %d", now.Answer(), was.Status)
	case now.Target != was.Target && !leadsToLogin:
		return fmt.Sprintf("ends at %s instead of %s", cmp.Or(now.Target, loop), cmp.Or(was.Target, loop))
	}
	return ""
}

// IsThere reports whether a visitor gets the page, maybe after a login.
func (p Page) IsThere() bool {
	needsLogin := p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden
	return needsLogin || (p.Works() && p.Status < http.StatusBadRequest)
}
