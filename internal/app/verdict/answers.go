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

// This file contains the rules that compare one port of the new version with the baseline. A clear failure is a fault, which blocks the update. A
// change that could be intended is only a doubt, which results in a warning. before is the port's entry in the baseline, and after is the new version's
// response. before.NeedsTCP and before.NeedsUDP mean that the configuration names the port and the old version listened on it.

// checkPortOpen adds a fault if the new version has closed a port that it must keep open. It skips a TCP port whose page was requested, because
// comparePage covers that case.
func (v *Verdict) checkPortOpen(e Evidence, before page.Page) {
	if e.OpenPorts == nil { // the open ports are unknown
		return
	}

	addClosedFault := func(name string) {
		v.Faults = append(v.Faults, Finding{Port: before.Port, Text: "it doesn't listen on port " + name + " any more", IsClosed: true})
	}
	wasRequested := before.Works() && e.Responses.OnPort(before.Port).Port != 0 // a port without a page gives the zero Page
	if before.NeedsTCP && !wasRequested && !slices.Contains(e.OpenPorts.TCP, before.Port) {
		addClosedFault(fmt.Sprint(before.Port))
	}
	if before.NeedsUDP && !slices.Contains(e.OpenPorts.UDP, before.Port) {
		addClosedFault(fmt.Sprint(before.Port, "/udp"))
	}
}

// comparePage compares the new version's response with the working page of the baseline, and adds at most one finding.
func (v *Verdict) comparePage(e Evidence, before, after page.Page) {
	isClosed := errors.Is(after.Failure, page.ErrClosed)
	addFinding := func(list *[]Finding, format string, args ...any) {
		text := fmt.Sprintf("its %s ", after) + fmt.Sprintf(format, args...)
		*list = append(*list, Finding{Port: after.Port, Text: text, IsClosed: isClosed, ErrorText: after.ErrorText})
	}

	// If the service is a reverse proxy, a failure may come from a backend that is down. Record it as unjudged then, which doesn't block the update.
	faults := &v.Faults
	if after.MayBeOfBackend() && len(e.DownBackends) > 0 {
		faults = &v.Unjudged
	}

	switch {
	case isClosed && !before.NeedsTCP && e.servesElsewhere(): // the configuration doesn't name the port, so the new version may drop it
		addFinding(&v.Doubts, "is gone, because the new version has closed that port")
	case !after.Works(): // no response, or a 5xx
		addFinding(faults, "%s", after.Result())
	case !before.IsAvailable(), hasMovedToLogin(before, after): // no finding: there is nothing to compare with, or the page now requires a login
	case before.IsSuccess() && after.IsMissing(): // from 2xx to 404 or 410
		addFinding(faults, "%s, but the old version answered %d", after.ResponseText(), before.Status)
	case !after.IsAvailable(), after.Status == http.StatusForbidden && !before.DeniesAccess(): // another 4xx, or access is newly forbidden
		addFinding(&v.Doubts, "%s, but the old version answered %d", after.ResponseText(), before.Status)
	case hasShrunk(before, after) && after.HasErrorTitle && !before.HasErrorTitle:
		addFinding(faults, "is an error page, and has shrunk from about %d to %d bytes", before.Size, after.Size)
	case after.Target != before.Target: // the redirects end at a different path; a loop has no Target
		const loop = "a loop of redirects"
		addFinding(&v.Doubts, "ends at %s instead of %s", cmp.Or(after.Target, loop), cmp.Or(before.Target, loop))
	case hasShrunk(before, after):
		addFinding(&v.Doubts, "has shrunk from about %d to %d bytes", before.Size, after.Size)
	}
}

// servesElsewhere reports whether there is another sign that the new version works: it has its own health check, or some open TCP port.
func (e Evidence) servesElsewhere() bool {
	return e.HasHealthCheck || (e.OpenPorts != nil && len(e.OpenPorts.TCP) > 0)
}

var (
	loginPage = regexp.MustCompile(`(?i)log[-_]?[io]n|sign[-_]?in|auth|sso|session`)
	setupPage = regexp.MustCompile(`(?i)install|setup|register|sign[-_]?up|onboard`)
)

// hasMovedToLogin reports whether the page now redirects to a login page, as opposed to a setup wizard. The login page need not work here, because it
// may be served only by a proxy in front of the service.
func hasMovedToLogin(before, after page.Page) bool {
	return after.Target != before.Target && loginPage.MatchString(after.Target) && !setupPage.MatchString(after.Target)
}

// hasShrunk reports whether a page has shrunk to a quarter of its size or less. It ignores pages that were small before, such as the shell of a
// JavaScript application, because their size means nothing.
func hasShrunk(before, after page.Page) bool {
	const minSize = 1000
	return before.IsSuccess() && after.IsSuccess() && !after.IsTruncated && before.Size >= minSize && after.Size <= before.Size/4
}
