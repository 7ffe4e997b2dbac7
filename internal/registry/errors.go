package registry

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

// Each error of a Client wraps one of these, unless the caller's context has ended.
var (
	// ErrNotFound means that the registry has no such repository, tag or digest.
	ErrNotFound = errors.New("the registry has no such image")
	// ErrLogin means that the login is missing or wrong. Docker Hub also responds this way if a repository doesn't exist.
	ErrLogin = errors.New("the registry denies access")
	// ErrRateLimit means that the registry accepts no more requests for now.
	ErrRateLimit = errors.New("the rate limit of the registry is reached")
	// ErrUnreachable means that the registry is down, too slow, or has a certificate that is not trusted.
	ErrUnreachable = errors.New("the registry is not reachable")
	// ErrArchitecture means that the image exists only for other architectures.
	ErrArchitecture = errors.New("the image is not available for the server's architecture")
	// ErrInvalid means that the name is not valid, or that the response is not a container image.
	ErrInvalid = errors.New("the registry sent no valid container image")
)

// classifyError converts any error to one that wraps one of the errors above. It omits URLs, because the URLs of redirects contain signatures.
func classifyError(err error) error {
	var (
		response *transport.Error
		request  *url.Error
	)
	if errors.As(err, &request) {
		err = request.Err
	}

	kinds := []error{ErrNotFound, ErrLogin, ErrRateLimit, ErrUnreachable, ErrArchitecture, ErrInvalid}
	switch {
	case slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) }):
		return err
	case errors.As(err, &response):
		return classifyResponse(response)
	}
	return fmt.Errorf("%w: %s", ErrUnreachable, oneLine(err.Error()))
}

// classifyResponse converts an HTTP error response. Any status without a more specific meaning counts as ErrUnreachable.
func classifyResponse(response *transport.Error) error {
	kind, detail := ErrUnreachable, fmt.Sprintf("HTTP %d", response.StatusCode)
	switch response.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		kind = ErrLogin
	case http.StatusNotFound:
		if response.Request != nil && strings.Contains(response.Request.URL.Path, "/manifests/") {
			kind = ErrNotFound
		}
	}
	if len(response.Errors) > 0 && response.Errors[0].Message != "" {
		detail += ", " + oneLine(response.Errors[0].Message)
	}
	return fmt.Errorf("%w (%s)", kind, detail)
}

// oneLine prepares text from a registry for an error message: one line of at most 300 printable characters.
func oneLine(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) })
	return fmt.Sprintf("%.300s", strings.Join(words, " "))
}
