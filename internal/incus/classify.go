package incus

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"strings"
)

// textKinds maps the error messages of Incus 6.0 and 7.0 to kinds of errors, since the status code often isn't specific
// enough. The first match wins.
var textKinds = []struct {
	part string
	kind error
}{
	{"already defined on another nic", ErrAddressTaken}, // status 409 alone would mean ErrAlreadyExists
	{"unique constraint", ErrAlreadyExists},
	{"already exists", ErrAlreadyExists},
	{"does not exist on pool", ErrNotFound}, // in a cluster, the deletion of a missing snapshot has status 400
	{"still in use", ErrInUse},
	{"an acl that is in use", ErrInUse},
	{"used by running instances", ErrInUse},
	{"instance is busy", ErrBusy},
	{"forkfile.sock: connect", ErrBusy},                // the server's helper for file access was exiting: nothing was written
	{"forkfile.sock: read: connection reset", ErrBusy}, // it has exited without reading the request
	// The first forward of a bridge changes each port, and is undone if a stopping instance has just detached its port.
	{"error enabling hairpin mode on bridge port", ErrBusy},
	{"no available cowsql leader", ErrNoQuorum},
	{"no available dqlite leader", ErrNoQuorum},
	{"failed to get leader address", ErrNoQuorum},
	{"failed to begin transaction: context deadline exceeded", ErrNoQuorum}, // shortly after the quorum is lost
	{"database is locked", ErrBusy},
	{"failed to begin transaction", ErrBusy},
	{"instance is already running", ErrNoChange},
	{"instance is already stopped", ErrNoChange},
	{"not authorized", ErrForbidden},
	// The server returns these for restricted certificates, with status 403 for some paths and 500 for lists.
	{"user does not have permission", ErrForbidden},
	{"certificate is restricted", ErrForbidden},
	{"instance not found", ErrNotFound},
	{"cannot be restored due to subsequent", ErrLaterSnapshot},
	{"size is less than current used or reserved space", ErrOverSize},
	// The server returns status 500 for the rules of a project.
	{" is forbidden", ErrRestricted},
	{" are forbidden", ErrRestricted},
	{"doesn't allow for", ErrRestricted},
	{"isn't allowed in this project", ErrRestricted},
	{"restricted projects aren't allowed", ErrRestricted},
	{"is not accessible from this project", ErrRestricted},
	{"reached maximum", ErrRestricted},
	{"failed checking if instance creation allowed", ErrRestricted},
	{"failed checking if instance update allowed", ErrRestricted},
	{"failed checking if volume creation allowed", ErrRestricted},
	{"failed checking if volume update allowed", ErrRestricted},
	// Invalid requests, for which the server returns 500 or 404 as often as 400.
	{"failed creating instance record", ErrInvalid},
	{"image not provided", ErrNoImage},
	{"image not available on any online member", ErrNoImage}, // it is being deleted
	{"requested profile", ErrInvalid},
	{"invalid config", ErrInvalid},
	{"invalid devices", ErrInvalid},
	{"invalid expanded devices", ErrInvalid},
	{"unknown configuration key", ErrInvalid},
	{"keys can't be deleted by the user", ErrInvalid},
	{"failed add validation", ErrInvalid}, // a new device is invalid, for example because its volume doesn't exist
	{"failed update validation", ErrInvalid},
	{"cannot be shrunk", ErrInvalid},
	{"cannot be updated when vm is running", ErrInvalid},
	{"invalid value for volume", ErrInvalid},
	{"invalid filter", ErrInvalid},
	{"that has snapshots", ErrInvalid},
	{"please target a specific member", ErrInvalid},
	{"in port specification", ErrInvalid},
	{"invalid option", ErrInvalid},
	{"forward listen address", ErrInvalid},
	{"load balancer listen address", ErrInvalid},
	{"in backend specification", ErrInvalid},
	{"subnet for backend", ErrInvalid},
	{"missing vip target", ErrInvalid},
	{"find a logical switch port", ErrInvalid},
	{"restricted uplink subnets", ErrRestricted},
	{"not clustered", ErrInvalid},
	{"unsupported protocol", ErrInvalid},
}

// IsImageMissing reports whether the creation of an instance has missed its image. textKinds can't have that text, which other requests share.
func IsImageMissing(err error) bool {
	var answered *Error
	return errors.As(err, &answered) && strings.Contains(strings.ToLower(answered.Message), "image not found")
}

// kindOf maps an HTTP status and error message to a sentinel error such as ErrNotFound, or to nil.
func kindOf(status int, text string) error {
	switch status {
	case http.StatusNotFound:
		if errors.Is(kindOfText(text), ErrInvalid) {
			return ErrInvalid // the object exists, but the request refers to another object that doesn't
		}
		return ErrNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		return ErrForbidden
	case http.StatusPreconditionFailed:
		return ErrPrecondition
	case http.StatusServiceUnavailable:
		if errors.Is(kindOfText(text), ErrNoQuorum) {
			return ErrNoQuorum
		}
		return ErrBusy
	}
	if kind := kindOfText(text); kind != nil && !errors.Is(kind, ErrNotFound) {
		return kind // never ErrNotFound, which requires status 404
	}
	switch status {
	case http.StatusConflict:
		return ErrAlreadyExists
	case http.StatusBadRequest:
		return ErrInvalid
	}
	return nil
}

// kindOfText maps an error message to a sentinel error, or to nil. Failed operations always have status 400, so they can be
// classified only by message.
func kindOfText(text string) error {
	lower := strings.ToLower(text)
	if strings.Contains(lower, "cannot rollback") && strings.Contains(lower, "out of space") {
		return ErrOverSize
	}
	for _, known := range textKinds {
		if strings.Contains(lower, known.part) {
			return known.kind
		}
	}
	return nil
}

// isTLSFailure reports whether the TLS handshake failed for a reason that a retry can't fix, such as a rejected certificate.
func isTLSFailure(err error) bool {
	var verification *tls.CertificateVerificationError
	var authority x509.UnknownAuthorityError
	var hostname x509.HostnameError
	var invalid x509.CertificateInvalidError
	var record tls.RecordHeaderError
	var remote *net.OpError
	if errors.As(err, &remote) && remote.Op == "remote error" {
		return true // an alert from the server, for example because it rejects our certificate
	}
	return errors.As(err, &verification) || errors.As(err, &authority) || errors.As(err, &hostname) || errors.As(err, &invalid) ||
		errors.As(err, &record)
}
