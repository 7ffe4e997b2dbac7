package members

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// ChangeSecrets gives new secrets to the running cluster, if the plan changes them in place; see renderer.SecretChanger. It must come before all steps of
// the replicas, because a member that starts or joins needs the secrets that the cluster has. A member on an offline node keeps the former secrets, and
// is replaced after its return.
func (m *Cluster) ChangeSecrets(ctx context.Context) error {
	if !m.Plan.ChangesSecrets() {
		return nil
	}
	m.Log(ctx, "change the secrets", app.StepLogFields())
	c, err := m.Read(ctx, noReplica, noInstance)
	if err != nil {
		return err
	}
	c.Peers = slices.DeleteFunc(c.Peers, func(p renderer.Peer) bool {
		_, i := m.LastKnown().Find(p.Instance)
		return i == nil || i.Unreachable()
	})

	for _, peer := range c.Peers {
		if want, isConfigured := m.Plan.Rendered[peer.Replica]; isConfigured {
			if err := m.writeUserSecrets(ctx, peer.Instance, want.Spec); err != nil {
				return fmt.Errorf("could not write the secrets in %s: %w", peer.Instance, err)
			}
		}
	}
	return m.Type.(renderer.SecretChanger).ChangeSecrets(ctx, c, m.Plan.Has(plan.Replace))
}

// writeUserSecrets updates the files of the secrets that the App type doesn't know, and deletes those that are no longer configured.
func (m *Cluster) writeUserSecrets(ctx context.Context, instance string, spec renderer.Spec) error {
	_, present, err := m.Instances.ReadFile(ctx, instance, renderer.SecretsPath)
	if err != nil {
		return err
	}
	for _, f := range spec.Files {
		if !renderer.IsUserSecret(f) {
			continue
		}
		if err := m.Instances.PushFile(ctx, instance, f); err != nil {
			return err
		}
		present = slices.DeleteFunc(present, func(name string) bool { return renderer.SecretsPath+name == f.Path })
	}
	for _, name := range present {
		if err := m.Instances.RemoveAll(ctx, instance, renderer.SecretsPath+name); err != nil {
			return err
		}
	}
	return nil
}
