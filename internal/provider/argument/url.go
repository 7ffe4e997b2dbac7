package argument

import (
	"net/url"
	"strings"
)

// URLProblem completes a sentence about an argument that is no URL of a web server. It never quotes the URL, which may be a secret.
func URLProblem(text string) string {
	scheme, rest, _ := strings.Cut(strings.ToLower(text), "://")
	if scheme != "http" && scheme != "https" {
		return "must be a URL that begins with http:// or https://."
	}

	address, err := url.Parse(text)
	isCutShort := err == nil && endsInPassword(address)
	switch {
	case isCutShort, err != nil && strings.Contains(rest, "@"):
		return `is not a valid URL. In a user or a password, write # as %23, / as %2F, ? as %3F, % as %25 and a space as %20. ` +
			`This does it for all characters: replace(urlencode(var.password), "+", "%20")`
	case err != nil || address.Host == "":
		return "is not a valid URL. Check its host and its port, and that it has no space or line break."
	}
	return ""
}

// endsInPassword reports whether the user and the first digits of a password were read as a host and a port. ntfy takes ?email=me@example.net.
func endsInPassword(address *url.URL) bool {
	key, _, _ := strings.Cut(address.RawQuery, "=")
	looksLikeLogin := address.User == nil && strings.Contains(address.Host, ":") && !strings.Contains(address.Host, ".")
	return strings.Contains(address.Fragment, "@") || (looksLikeLogin && strings.Contains(address.EscapedPath()+key, "@"))
}
