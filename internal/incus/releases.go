package incus

import "net/url"

// Recommended is the release of Incus on which all features work.
const Recommended = "7.0.2"

// RecommendedExtension is the newest API extension of Recommended. It stands for the fixes of that release that have no extension.
const RecommendedExtension = "network_allocations_project"

// LoginNeedsEncoding reports whether a login has characters that must be encoded in a URL. Incus accepts a login only as part of the
// registry's URL, and before 7.0.2 sends it to the registry without decoding it.
func LoginNeedsEncoding(username, password string) bool {
	return username != "" && url.UserPassword(username, password).String() != username+":"+password
}
