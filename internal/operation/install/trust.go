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
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file manages the client certificates with which agents authenticate to Incus. Each new agent gets a new certificate.

func certificateName(s backup.Settings) string { return "homelab-ops." + s.Project + "." + s.Instance }

// issueCertificate creates a client certificate, and makes the server trust it for the agent's project and the project that stores the locks. The
// private key is returned in the secrets, and is given only to the agent.
func issueCertificate(ctx context.Context, e *rollout.Engine, s backup.Settings) (backup.Secrets, error) {
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		return backup.Secrets{}, err
	}

	now := e.Clock.Now()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: s.Instance}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(100, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, encodeErr := x509.MarshalPKCS8PrivateKey(key)
	if err = errors.Join(err, encodeErr); err == nil {
		err = e.Incus.UseTarget("").CreateCertificate(ctx, incus.Certificate{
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

// trustedFingerprints returns the fingerprints of all certificates that the server trusts.
func trustedFingerprints(ctx context.Context, e *rollout.Engine) (fingerprints []string, err error) {
	all, err := e.Incus.UseTarget("").GetCertificates(ctx)
	for _, c := range all {
		fingerprints = append(fingerprints, c.Fingerprint)
	}
	return fingerprints, err
}

// deleteUnusedCertificates deletes the certificates that were issued for the placements and that no instance uses. settingsKey is the instance config
// key that stores an agent's settings.
func deleteUnusedCertificates(ctx context.Context, e *rollout.Engine, settingsKey string, placements ...placement) error {
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	client := e.Incus.UseTarget("")
	all, err := client.GetCertificates(ctx)
	for _, c := range all {
		isForPlacement := slices.ContainsFunc(placements, func(p placement) bool { return c.Name == certificateName(p.settings) })
		isUsed := slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return settingsOf(raw, settingsKey).Certificate == c.Fingerprint })
		if isForPlacement && !isUsed {
			err = errors.Join(err, client.DeleteCertificate(ctx, c.Fingerprint))
		}
	}
	return err
}

// settingsOf returns the agent settings that an instance stores under a config key, or the zero value if there are none.
func settingsOf(raw incus.Instance, key string) (s backup.Settings) {
	_ = json.Unmarshal([]byte(raw.Config[key]), &s)
	return s
}

func certificateCleanupWarnings(err error) app.Warnings {
	if err == nil {
		return nil
	}
	return app.Warnings{app.Warningf("Cleanup incomplete", "could not remove an unused certificate: %s.", err)}
}
