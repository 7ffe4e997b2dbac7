package incus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
)

// ImageSource identifies an image on this server or on a remote.
type ImageSource struct {
	Server      string // URL of the remote; empty for local images
	Protocol    string // "" (local), "incus", "simplestreams" or "oci"
	Alias       string // either Alias or Fingerprint is set
	Fingerprint string
	Certificate string // PEM certificate of the remote, for the protocol "incus"
	Username    string // for a registry that requires a login; empty for none
	Password    string
}

// String formats the source for use in messages.
func (s ImageSource) String() string {
	name := s.Alias
	if name == "" {
		name = s.Fingerprint
	}
	if s.Server == "" {
		return name
	}
	return s.Server + " " + name
}

// fingerprintLike matches a full or abbreviated fingerprint.
var fingerprintLike = regexp.MustCompile(`^[0-9a-f]{6,64}$`)

// EnsureImage makes sure that an image is on the server, and returns its fingerprint.
//
// If the source is a remote, the server pulls the image unless it already has it. Concurrent callers in this process
// share one pull. instanceType is "container", "virtual-machine", or empty for both.
//
// If the image doesn't exist, the error is ErrNotFound. A failed pull can also return ErrImageAccess, ErrImageLimit, ErrImageServer,
// ErrImageBusy, ErrArchitecture or ErrImageHidden.
func (c *Client) EnsureImage(ctx context.Context, source ImageSource, instanceType string) (string, error) {
	if (source.Alias == "") == (source.Fingerprint == "") {
		return "", &Error{Kind: ErrInvalid, Method: http.MethodGet, Path: apiPath("images"), Message: "set either the alias or the fingerprint of the image"}
	}
	if source.Protocol == "" {
		fingerprint, err := c.localImage(ctx, source, instanceType)
		if errors.Is(err, ErrNotFound) {
			err = c.hidden(ctx, err)
		}
		return fingerprint, err
	}
	if source.Server == "" {
		return "", &Error{Kind: ErrInvalid, Method: http.MethodPost, Path: apiPath("images"), Message: "image " + source.String() + ": the remote has no address"}
	}
	if source.Protocol == "oci" {
		if err := c.require(ctx, "instance_oci", "the container image "+source.String()); err != nil {
			return "", err
		}
	}
	for {
		began := false
		fingerprint, err := c.link.pulls.do(ctx, c.project+" "+source.Protocol+" "+source.String()+" "+instanceType, func(ctx context.Context) (string, error) {
			began = true
			return c.pull(ctx, source, instanceType)
		})
		if err != nil && ctx.Err() != nil {
			return "", fmt.Errorf("could not pull image %s: %w", source, ctx.Err())
		}
		var guarded *guardError
		if began || !errors.As(err, &guarded) {
			return fingerprint, err
		}
		// We joined another caller's pull, and that caller's guard (see Client.Guard) rejected it. Try again.
	}
}

// localImage looks up an image by alias, then by fingerprint.
func (c *Client) localImage(ctx context.Context, source ImageSource, instanceType string) (string, error) {
	prefix := source.Fingerprint
	if source.Alias != "" {
		alias, err := c.GetImageAlias(ctx, source.Alias)
		if err == nil {
			return alias.Target, checkImageType(source, alias.Type, instanceType)
		}
		if !errors.Is(err, ErrNotFound) || !fingerprintLike.MatchString(source.Alias) {
			return "", err
		}
		prefix = source.Alias
	}
	image, err := c.GetImage(ctx, strings.ToLower(prefix))
	if err != nil {
		return "", err
	}
	return image.Fingerprint, checkImageType(source, image.Type, instanceType)
}

// hidden turns a "not found" error into ErrForbidden if the server doesn't trust the client. Untrusted clients get a 404 for every
// private image.
func (c *Client) hidden(ctx context.Context, missing error) error {
	server, err := c.GetServer(ctx)
	if err != nil || server.Auth != "untrusted" {
		return missing
	}
	return &Error{Kind: ErrForbidden, Method: http.MethodGet, Path: apiPath("images"), Status: http.StatusForbidden, Message: "the server does not trust this client"}
}

// checkImageType returns an error if a container image is used for a virtual machine, or vice versa.
func checkImageType(source ImageSource, have, want string) error {
	if want == "" || have == "" || have == want {
		return nil
	}
	return &Error{Kind: ErrInvalid, Method: http.MethodGet, Path: apiPath("images"), Message: fmt.Sprintf("image %s is for a %s, not for a %s", source, have, want)}
}
