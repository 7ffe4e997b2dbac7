package members

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file checks version skew: whether the version of an App's new instances is compatible with the other Apps that are part of the same cluster.

const skewNotCheckedTitle = "Version skew not checked"

// SkewProblems returns a problem if the other Apps in the cluster don't support the version of the new instances. If the cluster can't be
// reached, a plan only warns, because the same apply may create or repair the cluster.
func (m *Cluster) SkewProblems(ctx context.Context) []inventory.Problem {
	checker, ok := m.Type.(renderer.SkewChecker)
	if !ok || !m.Plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	plannedVersions := m.Want.Others.Versions // of the other Apps in the same Terraform plan; nil during an apply
	isPlanning := plannedVersions != nil
	verdict, err := checker.CheckSkew(ctx, m.clusterView(m.Seen, m.Plan.Tasks[0].Replica.Key, noInstance), plannedVersions)
	switch {
	case err != nil && isPlanning:
		err = fmt.Errorf("could not check the version skew: %w. The apply tries again before it creates an instance", err)
		return []inventory.Problem{{WarningTitle: skewNotCheckedTitle, Err: err}}
	case err != nil && len(m.downMembers()) > 0:
		return nil // RecheckSkew tries again after the stopped instances have started
	case err != nil:
		return []inventory.Problem{{Err: fmt.Errorf("could not check the version skew: %w", err)}}
	case !verdict.Allowed:
		return []inventory.Problem{{Err: errors.New(verdict.Refusal())}}
	case verdict.Caution != "":
		return []inventory.Problem{{WarningTitle: skewNotCheckedTitle, Err: errors.New(verdict.Caution)}}
	}
	return nil
}

// RecheckSkew checks the version skew again if stopped members have been started. The cluster may have been unreachable before.
func (m *Cluster) RecheckSkew(ctx context.Context) error {
	checker, ok := m.Type.(renderer.SkewChecker)
	if !ok || !m.hadDownMembers || !m.Plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	c, err := m.Read(ctx, m.Plan.Tasks[0].Replica.Key, noInstance)
	if err != nil {
		return err
	}
	switch verdict, err := checker.CheckSkew(ctx, c, nil); { // nil: an apply has no planned versions of other Apps
	case err != nil:
		return fmt.Errorf("could not check the version skew: %w", err)
	case !verdict.Allowed:
		return fmt.Errorf("%w: %s", inventory.ErrRefused, verdict.Refusal())
	}
	return nil
}
