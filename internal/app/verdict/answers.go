package verdict

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
)

// judgePort leaves the TCP port of a page to judgePage.
func (v *Verdict) judgePort(e Evidence, was page.Page) {
	if e.Open == nil {
		return
	}

	closed := func(name string) {
		v.Faults = append(v.Faults, Finding{Port: was.Port, Text: "it doesn't listen on port " + name + " any more", IsClosed: true})
	}
	isAsked := was.Works() && e.Answers.On(was.Port).Port != 0
	if was.NeedsTCP && !isAsked && !slices.Contains(e.Open.TCP, was.Port) {
		closed(fmt.Sprint(was.Port))
	}
	if was.NeedsUDP && !slices.Contains(e.Open.UDP, was.Port) {
		closed(fmt.Sprint(was.Port, "/udp"))
	}
}

func (v *Verdict) judgePage(e Evidence, was, now page.Page) {
	isClosed := errors.Is(now.Failure, page.ErrClosed)
	note := func(list *[]Finding, format string, args ...any) {
		text := fmt.Sprintf("its %s ", now) + fmt.Sprintf(format, args...)
		*list = append(*list, Finding{Port: now.Port, Text: text, IsClosed: isClosed, Complaint: now.Complaint})
	}

	faults := &v.Faults
	if now.MayBeOfBackend() && len(e.Down) > 0 {
		faults = &v.Unjudged
	}

	switch {
	case isClosed && !was.NeedsTCP && e.servesElsewhere():
		note(&v.Doubts, "is gone, because the new version has closed that port")
	case !now.Works():
		note(faults, "%s", now.Result())
	case !was.IsAvailable(), hasMovedToLogin(was, now):
	case was.IsSuccess() && now.IsMissing():
		note(faults, "%s, but the old version answered %d", now.ResponseText(), was.Status)
	case !now.IsAvailable(), now.Status == http.StatusForbidden && !was.IsGuarded():
		note(&v.Doubts, "%s, but the old version answered %d", now.ResponseText(), was.Status)
	case hasCollapsed(was, now) && now.HasErrorTitle && !was.HasErrorTitle:
		note(faults, "is an error page, and has shrunk from about %d to %d bytes", was.Size, now.Size)
	case now.Target != was.Target:
		const loop = "a loop of redirects"
		note(&v.Doubts, "ends at %s instead of %s", cmp.Or(now.Target, loop), cmp.Or(was.Target, loop))
	case hasCollapsed(was, now):
		note(&v.Doubts, "has shrunk from about %d to %d bytes", was.Size, now.Size)
	}
}

func (e Evidence) servesElsewhere() bool {
	return e.IsChecked || (e.Open != nil && len(e.Open.TCP) > 0)
}

var (
	loginPage = regexp.MustCompile(`(?i)log[-_]?[io]n|sign[-_]?in|auth|sso|session`)
	setupPage = regexp.MustCompile(`(?i)install|setup|register|sign[-_]?up|onboard`)
)

// hasMovedToLogin includes a login that only a proxy in front of the service would serve.
func hasMovedToLogin(was, now page.Page) bool {
	return now.Target != was.Target && loginPage.MatchString(now.Target) && !setupPage.MatchString(now.Target)
}

// hasCollapsed reports whether at most a quarter of a page is left. A small page, such as the shell of a program in JavaScript, tells nothing.
func hasCollapsed(was, now page.Page) bool {
	const small = 1000
	return was.IsSuccess() && now.IsSuccess() && !now.IsCut && was.Size >= small && now.Size <= was.Size/4
}
