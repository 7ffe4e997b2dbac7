package argument

import (
	"net/url"
	"strings"
)

// URLProblem returns what is wrong with an HTTP or HTTPS URL, or "" if it is valid. The result completes a sentence that begins with the name of the
// argument. It never quotes the URL, which may be a secret.
func URLProblem(text string) string {
	scheme, rest, _ := strings.Cut(strings.ToLower(text), "://")
	if scheme != "http" && scheme != "https" {
		return "must be a URL that begins with http:// or https://."
	}

	address, err := url.Parse(text)
	isMisparsed := err == nil && hasUnescapedPassword(address)
	switch {
	case isMisparsed, err != nil && strings.Contains(rest, "@"):
		return `is not a valid URL. In a user or a password, write # as %23, / as %2F, ? as %3F, % as %25 and a space as %20. ` +
			`This does it for all characters: replace(urlencode(var.password), "+", "%20")`
	case err != nil || address.Host == "":
		return "is not a valid URL. Check its host and its port, and that it has no space or line break."
	}
	return ""
}

// hasUnescapedPassword reports whether a URL seems to have been misparsed because its password contains an unescaped "#", "/" or "?". For example,
// "https://me:12/34@example.net" parses as the host "me" with the port 12.
//
// An "@" in the value of a query parameter doesn't count, because services such as ntfy accept "?email=me@example.net".
func hasUnescapedPassword(address *url.URL) bool {
	key, _, _ := strings.Cut(address.RawQuery, "=")
	looksLikeLogin := address.User == nil && strings.Contains(address.Host, ":") && !strings.Contains(address.Host, ".")
	return strings.Contains(address.Fragment, "@") || (looksLikeLogin && strings.Contains(address.EscapedPath()+key, "@"))
}
