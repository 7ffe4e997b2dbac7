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
	// ErrLogin means that the login is missing or wrong. Docker Hub also answers so if a repository doesn't exist.
	ErrLogin = errors.New("the registry denies access")
	// ErrRateLimit means that the registry accepts no more requests for now.
	ErrRateLimit = errors.New("the rate limit of the registry is reached")
	// ErrUnreachable means that the registry is down, too slow, or has a certificate that is not trusted.
	ErrUnreachable = errors.New("the registry is not reachable")
	// ErrArchitecture means that the image exists only for other architectures.
	ErrArchitecture = errors.New("the image is not available for the server's architecture")
	// ErrInvalid means that the name is not valid, or that the answer is not a container image.
	ErrInvalid = errors.New("the registry sent no valid container image")
)

// explain gives an error its kind. It leaves out URLs, because those of redirects contain signatures.
func explain(err error) error {
	var (
		answer  *transport.Error
		request *url.Error
	)
	if errors.As(err, &request) {
		err = request.Err
	}
	kinds := []error{ErrNotFound, ErrLogin, ErrRateLimit, ErrUnreachable, ErrArchitecture, ErrInvalid}
	switch {
	case slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) }):
		return err
	case errors.As(err, &answer):
		return explainAnswer(answer)
	}
	return fmt.Errorf("%w: %s", ErrUnreachable, oneLine(err.Error()))
}

func explainAnswer(answer *transport.Error) error {
	kind, said := ErrUnreachable, fmt.Sprintf("HTTP %d", answer.StatusCode)
	switch answer.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		kind = ErrLogin
	case http.StatusNotFound:
		if answer.Request != nil && strings.Contains(answer.Request.URL.Path, "/manifests/") {
			kind = ErrNotFound
		}
	}
	if len(answer.Errors) > 0 && answer.Errors[0].Message != "" {
		said += ", " + oneLine(answer.Errors[0].Message)
	}
	return fmt.Errorf("%w (%s)", kind, said)
}

// oneLine makes text from a registry fit into a message.
func oneLine(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) })
	return fmt.Sprintf("%.300s", strings.Join(words, " "))
}
