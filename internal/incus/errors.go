package incus

import (
	"errors"
	"fmt"
)

// Kinds of errors, to be tested with errors.Is. The *Error that wraps them contains the server's message.
var (
	// ErrNotFound means that an object or image doesn't exist. No other error implies that.
	ErrNotFound = errors.New("not found")
	// ErrAlreadyExists means that the name is taken. Servers return 409, or 400 or 500 with a message.
	ErrAlreadyExists = errors.New("already exists")
	// ErrPrecondition means that the object changed after its ETag was read (412).
	ErrPrecondition = errors.New("changed since it was read")
	// ErrForbidden means that the client is not trusted or lacks permission (401, 403).
	ErrForbidden = errors.New("not permitted")
	// ErrRestricted means that a restriction or a limit of the project forbids the request.
	ErrRestricted = errors.New("forbidden by the project")
	// ErrLaterSnapshot means that a pool can't restore a snapshot, because the volume has a later one. Incus may not list that snapshot.
	ErrLaterSnapshot = errors.New("volume has a later snapshot")
	// ErrOverSize means that ZFS refuses a restore, a copy or a new size, because the data exceeds the size of the volume.
	ErrOverSize = errors.New("data exceeds the size of the volume")
	// ErrInvalid means that the server rejects the request (400).
	ErrInvalid = errors.New("invalid request")
	// ErrNoImage means that the server doesn't have the image of a new instance. It wraps ErrInvalid.
	ErrNoImage = fmt.Errorf("no such image: %w", ErrInvalid)
	// ErrInUse means that an object can't be deleted or restored because an instance uses it.
	ErrInUse = errors.New("in use")
	// ErrAddressTaken means that another instance on the same network has the IP or MAC address, even if it is stopped.
	ErrAddressTaken = errors.New("address taken by another instance")
	// ErrBusy is a temporary error: status 503, a busy database, or another operation on the same instance.
	ErrBusy = errors.New("busy")
	// ErrNoQuorum means that the cluster's database has no quorum, so that nothing can be read or changed. It wraps
	// ErrBusy, since the cluster recovers when enough members are online. A standalone server with a very slow disk may
	// also cause it.
	ErrNoQuorum = fmt.Errorf("no quorum: %w", ErrBusy)
	// ErrUnreachable means that there was no response, since the connection or the TLS handshake failed.
	ErrUnreachable = errors.New("server unreachable")
	// ErrNoResponse comes with ErrUnreachable if the server has accepted the connection, but has not answered in time. Incus 7.0.2 does that
	// while it starts, and a node of a cluster finishes its start only when the cluster's database has a quorum.
	ErrNoResponse = errors.New("no response")
	// ErrOperation means that a background operation failed.
	ErrOperation = errors.New("operation failed")
	// ErrOutcomeUnknown means that a change may have been made, but the response was lost or the operation no longer
	// exists. Read the object again to find out. The error usually also wraps another kind, which gives the reason.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrForgotten means that the operation has ended, but the server no longer knows its result. It wraps
	// ErrOutcomeUnknown.
	ErrForgotten = fmt.Errorf("operation no longer exists: %w", ErrOutcomeUnknown)
	// ErrNoChange means that the instance is already in the requested state.
	ErrNoChange = errors.New("already in that state")
	// ErrUnsupported means that the server lacks an API extension.
	ErrUnsupported = errors.New("not supported by this server")
	// ErrCommandNotFound means that the instance doesn't have the command or can't execute it. Nothing was run.
	ErrCommandNotFound = errors.New("command not found")
	// ErrPortClosed means that nothing accepts connections on the port inside the instance.
	ErrPortClosed = errors.New("port not reachable inside the instance")
	// ErrImageAccess means that an image server denies access: the login is missing or wrong.
	ErrImageAccess = errors.New("image server denies access")
	// ErrImageLimit means that too many images were pulled.
	ErrImageLimit = errors.New("rate limit of the image server is reached")
	// ErrImageServer means that Incus can't connect to an image server.
	ErrImageServer = errors.New("image server unreachable")
	// ErrImagePlainHTTP means that Incus expects HTTPS from a registry without a certificate. It wraps ErrImageServer.
	ErrImagePlainHTTP = fmt.Errorf("registry has no certificate: %w", ErrImageServer)
	// ErrImageBusy means that the server of an image has failed, or has broken off a download.
	ErrImageBusy = errors.New("image server has failed")
	// ErrArchitecture means that an image doesn't exist for the server's architecture.
	ErrArchitecture = errors.New("wrong architecture")
	// ErrImageHidden means that the container image is in another project, which the client can't access. A retry may succeed: Incus 7.0
	// downloads the image again and accepts it if the size of its compressed metadata matches the existing copy's. That size varies from
	// one download to the next.
	ErrImageHidden = errors.New("image belongs to another project")
)

// Error is a failed request.
type Error struct {
	Kind    error  // one of the kinds above, or nil
	Method  string // HTTP method
	Path    string // path and query, without secrets
	Status  int    // HTTP or operation status code; 0 if there was no response
	Message string // the server's message
	Err     error  // the cause, if there is one
}

// Error implements error.
func (e *Error) Error() string {
	text := e.Message
	if text == "" && e.Err != nil {
		text = e.Err.Error()
	}
	if e.Status != 0 {
		return fmt.Sprintf("%s (Incus API: %s %s, status %d)", text, e.Method, e.Path, e.Status)
	}
	return fmt.Sprintf("%s (Incus API: %s %s)", text, e.Method, e.Path)
}

// Unwrap returns the kind and the cause.
func (e *Error) Unwrap() []error {
	var all []error
	for _, err := range []error{e.Kind, e.Err} {
		if err != nil {
			all = append(all, err)
		}
	}
	return all
}
