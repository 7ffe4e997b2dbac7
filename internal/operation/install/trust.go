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

func certificateName(s backup.Settings) string { return "homelab-ops." + s.Project + "." + s.Instance }

// trust makes the server trust a new certificate for the agent's project and for the locks. Only the agent gets its key.
func trust(ctx context.Context, e *rollout.Engine, s backup.Settings) (backup.Secrets, error) {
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
	private, unencoded := x509.MarshalPKCS8PrivateKey(key)
	if err = errors.Join(err, unencoded); err == nil {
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

// trusted returns the fingerprints of all clients.
func trustedBy(ctx context.Context, e *rollout.Engine) (fingerprints []string, err error) {
	all, err := e.Incus.UseTarget("").GetCertificates(ctx)
	for _, c := range all {
		fingerprints = append(fingerprints, c.Fingerprint)
	}
	return fingerprints, err
}

// distrustUnused removes the certificates of the sites that no instance has. key is the tag with the settings of such an instance.
func distrustUnused(ctx context.Context, e *rollout.Engine, key string, sites ...site) error {
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	client := e.Incus.UseTarget("")
	all, err := client.GetCertificates(ctx)
	for _, c := range all {
		isOfSite := slices.ContainsFunc(sites, func(s site) bool { return c.Name == certificateName(s.settings) })
		isUsed := slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return settingsOf(raw, key).Certificate == c.Fingerprint })
		if isOfSite && !isUsed {
			err = errors.Join(err, client.DeleteCertificate(ctx, c.Fingerprint))
		}
	}
	return err
}

// settingsOf returns the zero value if an instance lacks the tag.
func settingsOf(raw incus.Instance, key string) (s backup.Settings) {
	_ = json.Unmarshal([]byte(raw.Config[key]), &s)
	return s
}

func notDistrusted(err error) app.Warnings {
	if err == nil {
		return nil
	}
	return app.Warnings{app.Warningf("Cleanup incomplete", "could not remove an unused certificate: %s.", err)}
}
