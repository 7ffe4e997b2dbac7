package registry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha512"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// maxDocumentSize is the size limit for a manifest or a configuration. The distribution specification suggests this limit for manifests.
const maxDocumentSize = 4 << 20

// acceptedMediaTypes is the value of the Accept header.
const acceptedMediaTypes = string(types.OCIImageIndex + "," + types.DockerManifestList + "," + types.OCIManifestSchema1 + "," + types.DockerManifestSchema2)

var digestPattern = regexp.MustCompile(`^(sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})$`)

// session reads from one repository, authenticated with the password or token that the registry requires.
type session struct {
	client *http.Client
	base   *url.URL // the repository's URL in the API
	cache  string   // the folder for cached downloads; see Client.Cache
}

// openSession authenticates with the registry for read access to the image's repository.
func (c *Client) openSession(ctx context.Context, image Name) (*session, error) {
	server, err := url.Parse(image.Server)
	if err != nil || server.Host == "" {
		return nil, fmt.Errorf("%w: %q is not a URL", ErrUnreachable, image.Server)
	}
	host, err := name.NewRegistry(server.Host)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	repository := host.Repo(strings.TrimPrefix(path.Join(server.Path, image.Repository), "/"))
	server = &url.URL{Scheme: server.Scheme, Host: repository.RegistryStr()} // Docker Hub's API is not at docker.io

	network, err := withCertificates(c.transport, image.Certificate)
	if err != nil {
		return nil, err
	}
	login := authn.Anonymous
	if image.Username != "" {
		login = &authn.Basic{Username: image.Username, Password: image.Password}
	}
	scopes := []string{repository.Scope(transport.PullScope)}
	authorized, err := transport.NewWithContext(ctx, repository.Registry, login, sender{network, server, c.userAgent, c.clock, &lanRealm{}}, scopes)
	if err != nil {
		return nil, err
	}
	return &session{client: &http.Client{Transport: authorized}, base: server.JoinPath("v2", repository.RepositoryStr()), cache: c.Cache}, nil
}

// send requests a manifest or a blob, and returns the response's headers and body. kind is "manifests" or "blobs".
func (s *session) send(ctx context.Context, method, kind, reference string) (http.Header, []byte, error) {
	return s.sendTo(ctx, method, "/"+kind+"/"+url.PathEscape(cmp.Or(reference, "latest")))
}

// sendTo is like send, but takes a path below the repository's URL.
func (s *session) sendTo(ctx context.Context, method, location string) (http.Header, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, s.base.String()+location, nil)
	if err != nil {
		return nil, nil, err
	}
	request.Header.Set("Accept", acceptedMediaTypes)
	response, err := s.client.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = response.Body.Close() }()

	if err := transport.CheckError(response, http.StatusOK); err != nil {
		return nil, nil, err
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxDocumentSize+1))
	if len(body) > maxDocumentSize {
		return nil, nil, fmt.Errorf("%w: the answer has more than %d bytes", ErrInvalid, maxDocumentSize)
	}
	return response.Header, body, err
}

// read downloads a manifest or a blob, decodes its JSON into the value into, and returns its digest. reference is a tag or a digest. If it is a digest, read
// verifies the content against it.
func (s *session) read(ctx context.Context, kind, reference string, into any) (string, error) {
	body, err := s.get(ctx, kind, reference)
	if err != nil {
		return "", err
	}

	hash, _, err := v1.SHA256(bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	digest := hash.String()
	if strings.HasPrefix(reference, "sha512:") {
		digest = fmt.Sprintf("sha512:%x", sha512.Sum512(body))
	}
	if isDigest := strings.Contains(reference, ":"); isDigest && digest != reference {
		return "", fmt.Errorf("%w: the content doesn't match the digest %s", ErrInvalid, oneLine(reference))
	}

	if err := json.Unmarshal(body, into); err != nil {
		return "", fmt.Errorf("%w: %s", ErrInvalid, oneLine(err.Error()))
	}
	return digest, nil
}

// digest returns the digest that a tag currently refers to.
func (s *session) digest(ctx context.Context, tag string) (string, error) {
	header, _, err := s.send(ctx, http.MethodHead, "manifests", tag)
	if err != nil {
		return "", err
	}
	if digest := header.Get("Docker-Content-Digest"); digestPattern.MatchString(digest) {
		return digest, nil
	}
	return s.read(ctx, "manifests", tag, &manifest{}) // older registries don't send the header
}
