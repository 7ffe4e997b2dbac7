package incustest

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// httpsState holds the HTTPS address that the server reports, and its trust store of client certificates. The server's lock guards all fields.
type httpsState struct {
	address      string
	certificates []incus.Certificate
}

// SetHTTPSAddress sets the core.https_address that the server reports. The server doesn't actually listen there.
func (s *Server) SetHTTPSAddress(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.https.address = address
}

func (h *httpsState) config() map[string]any {
	if h.address == "" {
		return map[string]any{}
	}
	return map[string]any{"core.https_address": h.address}
}

// trust adds a certificate to the trust store.
func (h *httpsState) trust(c incus.Certificate) (reply, error) {
	der, err := base64.StdEncoding.DecodeString(c.Certificate)
	if err != nil {
		return nil, fail(http.StatusBadRequest, err.Error())
	}
	c.Fingerprint = fmt.Sprintf("%x", sha256.Sum256(der))
	if h.find(c.Fingerprint) >= 0 {
		return nil, fail(http.StatusConflict, "Certificate already in trust store")
	}
	h.certificates = append(h.certificates, c)
	return created("/1.0/certificates/" + c.Fingerprint), nil
}

func (h *httpsState) find(fingerprint string) int {
	return slices.IndexFunc(h.certificates, func(c incus.Certificate) bool { return c.Fingerprint == fingerprint })
}

func (s *Server) listCertificates(*http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return object(append([]incus.Certificate{}, s.https.certificates...)), nil
}

func (s *Server) deleteCertificate(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.https.find(r.PathValue("fingerprint"))
	if at < 0 {
		return nil, fail(http.StatusNotFound, "Certificate not found")
	}
	s.https.certificates = slices.Delete(s.https.certificates, at, at+1)
	return empty(), nil
}
