package install

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

func certificateName(s backup.Settings) string { return "homelab-ops." + s.Project + "." + s.Instance }

// trust makes the server trust a new certificate for the agent's project and for the locks. Only the agent gets its key.
func (b Backup) trust(ctx context.Context, s backup.Settings) (backup.Secrets, error) {
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		return backup.Secrets{}, err
	}
	now := b.Engine.Clock.Now()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: s.Instance}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(100, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, unencoded := x509.MarshalPKCS8PrivateKey(key)
	if err = errors.Join(err, unencoded); err == nil {
		err = b.Engine.Incus.UseTarget("").CreateCertificate(ctx, incus.Certificate{
			Name: certificateName(s), Type: "client", Certificate: base64.StdEncoding.EncodeToString(certificate),
			Restricted: true, Projects: slices.Compact([]string{s.Project, s.LockProject}),
		})
	}
	if err != nil {
		return backup.Secrets{}, fmt.Errorf("could not add its certificate: %w", err)
	}
	s.Certificate = fmt.Sprintf("%x", sha256.Sum256(certificate))
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return backup.Secrets{Settings: s, Certificate: encode("CERTIFICATE", certificate), Key: encode("PRIVATE KEY", private)}, nil
}

// trusted returns the fingerprints of all clients.
func (b Backup) trusted(ctx context.Context) (fingerprints []string, err error) {
	all, err := b.Engine.Incus.UseTarget("").GetCertificates(ctx)
	for _, c := range all {
		fingerprints = append(fingerprints, c.Fingerprint)
	}
	return fingerprints, err
}

// distrustUnused removes the certificates of the sites that no instance has.
func (b Backup) distrustUnused(ctx context.Context, sites []site) error {
	ctx, stop := retry.Detached(ctx, retry.ReadBackLimit)
	defer stop()
	agents, err := backup.FindAgents(ctx, b.Engine.Points(), b.Settings.Name)
	if err != nil {
		return err
	}
	client := b.Engine.Incus.UseTarget("")
	all, err := client.GetCertificates(ctx)
	for _, c := range all {
		if slices.ContainsFunc(sites, func(s site) bool { return c.Name == certificateName(s.settings) }) &&
			!slices.ContainsFunc(agents, func(a backup.Agent) bool { return a.Settings.Certificate == c.Fingerprint }) {
			err = errors.Join(err, client.DeleteCertificate(ctx, c.Fingerprint))
		}
	}
	return err
}
