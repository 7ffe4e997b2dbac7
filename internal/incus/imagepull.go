package incus

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

const (
	// pullAttempts is the maximum number of attempts if another process pulls the same image at the same time.
	pullAttempts = 3
	// hiddenAttempts is the maximum number of attempts if a pull fails with ErrImageHidden. About one attempt in three succeeds.
	hiddenAttempts = 10
)

// pull makes the server download an image.
func (c *Client) pull(ctx context.Context, source ImageSource, instanceType string) (string, error) {
	request := map[string]any{"type": "image", "mode": "pull", "server": source.serverWithLogin(), "protocol": source.Protocol}
	for key, value := range map[string]string{
		"alias": source.Alias, "fingerprint": source.Fingerprint, "certificate": source.Certificate, "image_type": instanceType,
	} {
		if value != "" {
			request[key] = value
		}
	}
	k := call{method: http.MethodPost, path: apiPath("images"), body: map[string]any{"source": request}}
	for attempt := 1; ; attempt++ {
		fingerprint, err := c.pullOnce(ctx, k)
		if err == nil {
			return fingerprint, nil
		}
		// Incus 7.0 adds the aliases of an image that it already has once more.
		if failed := (*Error)(nil); errors.As(err, &failed) {
			if _, alias, known := strings.Cut(failed.Message, "Alias already exists: "); known {
				return c.EnsureImage(ctx, ImageSource{Alias: alias}, instanceType)
			}
		}
		err = source.explain(err)
		again := errors.Is(err, ErrAlreadyExists) && attempt < pullAttempts || errors.Is(err, ErrImageHidden) && attempt < hiddenAttempts
		if !again {
			return "", fmt.Errorf("could not pull image %s: %w", source, err)
		}
	}
}

func (c *Client) pullOnce(ctx context.Context, k call) (string, error) {
	op, err := c.start(ctx, k)
	if err != nil {
		return "", err
	}
	defer op.watchProgress(ctx)()
	state, err := op.result(ctx)
	if err != nil {
		return "", err
	}
	fingerprint, err := pulledFingerprint(state)
	if err != nil {
		return "", op.failure("the pull returned no image: " + err.Error())
	}
	return fingerprint, nil
}

// serverWithLogin returns the server's URL with the user name and password in it. Incus 7.0 accepts a login only as part of the URL.
func (s ImageSource) serverWithLogin() string {
	server, err := url.Parse(s.Server)
	if s.Username == "" || err != nil {
		return s.Server
	}
	server.User = url.UserPassword(s.Username, s.Password)
	return server.String()
}

// pullKinds maps error messages of failed pulls to kinds of errors. The first match wins.
var pullKinds = []struct {
	part string
	kind error
}{
	{"already exists in a different format", ErrImageHidden},
	{"no image found in", ErrArchitecture}, // followed by "image index" or "manifest list"
	{"toomanyrequests", ErrImageLimit},
	{"too many requests", ErrImageLimit},
	{"unauthorized", ErrImageAccess},
	{"authentication required", ErrImageAccess},
	{"denied", ErrImageAccess},
	{"forbidden", ErrImageAccess},
	{"not authorized", ErrImageAccess},
	{"couldn't be found", ErrNotFound},
	{"image not found", ErrNotFound},
	{"manifest unknown", ErrNotFound},
	{"name unknown", ErrNotFound},
	{"no such image", ErrNotFound},
	{"404 not found", ErrNotFound},
	{"unexpected http status: 5", ErrImageBusy},
	{"internal server error", ErrImageBusy},
	{"bad gateway", ErrImageBusy},
	{"service unavailable", ErrImageBusy},
	{"gateway time", ErrImageBusy},
	{"unexpected eof", ErrImageBusy},
	{": eof", ErrImageBusy},
	{"connection reset", ErrImageBusy},
	{"handshake timeout", ErrImageBusy},
	{"http response to https client", ErrImagePlainHTTP},
	{"pinging container registry", ErrImageServer},
	{"dial tcp", ErrImageServer},
}

// explain shortens the message of a failed pull, removes the password, and adds the kind of the error.
func (s ImageSource) explain(err error) error {
	var failed *Error
	if !errors.As(err, &failed) {
		return err
	}
	explained := *failed
	explained.Message = withoutSkopeo(failed.Message)
	if s.Password != "" {
		login := url.UserPassword(s.Username, s.Password).String()
		explained.Message = strings.NewReplacer(login+"@", "", s.Password, "redacted").Replace(explained.Message)
	}
	if !errors.Is(failed, ErrOperation) {
		return &explained
	}
	lower := strings.ToLower(explained.Message)
	for _, known := range pullKinds {
		if strings.Contains(lower, known.part) {
			explained.Err = known.kind
			break
		}
	}
	return &explained
}

// skopeoError matches the error message in the output of skopeo, which Incus uses to download container images.
var skopeoError = regexp.MustCompile(`level=fatal msg=("(?:[^"\\]|\\.)*")`)

// withoutSkopeo extracts the cause from a skopeo error, dropping the command line and logs. It returns other messages unchanged.
func withoutSkopeo(message string) string {
	found := skopeoError.FindStringSubmatch(message)
	if found == nil {
		return message
	}
	text, err := strconv.Unquote(found[1])
	if err != nil {
		return message
	}
	if _, cause, ok := strings.Cut(text, `": `); ok { // such as: Error parsing image name "docker://…": <cause>
		return cause
	}
	return text
}
