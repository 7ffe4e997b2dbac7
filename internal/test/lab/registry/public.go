//go:build linux

package registry

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/http"
	"os"
	"time"
)

// publicHosts are the public registries that the lab's registry stands in for. Inside tools/incus7, the isolated test environment, these names
// resolve to the lab's registry.
var publicHosts = []string{"index.docker.io", "ghcr.io", "quay.io"}

// ServePublic serves the registry over TLS at address, in place of publicHosts. It creates a self-signed certificate for these names, and writes
// it to certificateFile so that clients can trust it. It blocks until the server fails.
func (r Registry) ServePublic(address, certificateFile string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: publicHosts, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, 7),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	if err := os.WriteFile(certificateFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600); err != nil {
		return err
	}

	server := &http.Server{
		Addr: address, Handler: r, ReadHeaderTimeout: time.Minute,
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}}, MinVersion: tls.VersionTLS12},
	}
	return server.ListenAndServeTLS("", "")
}
