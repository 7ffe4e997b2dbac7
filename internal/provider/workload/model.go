package workload

import (
	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Model is the Terraform data model of homelabops_app or homelabops_instance. Each implementation embeds Common.
type Model interface {
	// Shared returns the embedded Common.
	Shared() *Common
	// Replicas returns the replicas; nil if unknown.
	Replicas() map[string]replica.Model
	// SetReplicas sets the replicas; nil makes them unknown.
	SetReplicas(all map[string]replica.Model)
	// Settle sets attributes that were unknown in the plan.
	Settle(now inventory.App)
}

// Common holds the attributes that homelabops_app and homelabops_instance share.
type Common struct {
	Protection

	// Arguments that only the user sets.
	Name         types.String   `tfsdk:"name"`
	Type         types.String   `tfsdk:"type"`
	Description  types.String   `tfsdk:"description"`
	Image        types.String   `tfsdk:"image"`
	ClusterGroup types.String   `tfsdk:"cluster_group"`
	Environment  types.Map      `tfsdk:"environment"`
	Files        types.Map      `tfsdk:"files"`
	Limits       types.Map      `tfsdk:"limits"`
	Config       types.Map      `tfsdk:"config"`
	Profiles     types.List     `tfsdk:"profiles"`
	Command      types.List     `tfsdk:"command"`
	Args         types.List     `tfsdk:"args"`
	Init         types.Bool     `tfsdk:"init"`
	StdinOpen    types.Bool     `tfsdk:"stdin_open"`
	ExtraHosts   types.List     `tfsdk:"extra_hosts"`
	Tmpfs        types.List     `tfsdk:"tmpfs"`
	ShmSize      types.String   `tfsdk:"shm_size"`
	User         types.String   `tfsdk:"user"`
	WorkingDir   types.String   `tfsdk:"working_dir"`
	StopSignal   types.String   `tfsdk:"stop_signal"`
	Running      types.Bool     `tfsdk:"running"`
	Restart      types.Bool     `tfsdk:"restart"`
	OnUnhealthy  types.String   `tfsdk:"on_unhealthy"`
	StopTimeout  types.String   `tfsdk:"stop_timeout"`
	Volumes      types.Map      `tfsdk:"volumes"`
	Devices      types.Map      `tfsdk:"devices"`
	Ports        types.List     `tfsdk:"ports"`
	Network      types.String   `tfsdk:"network"`
	StoragePool  types.String   `tfsdk:"storage_pool"`
	Health       types.Object   `tfsdk:"health"`
	Rollout      types.Object   `tfsdk:"rollout"`
	OnFailure    types.String   `tfsdk:"on_failure"`
	Timeouts     timeouts.Value `tfsdk:"timeouts"`

	RenamedFrom    types.String `tfsdk:"renamed_from"`
	RestorePoint   types.String `tfsdk:"restore_point"`
	FollowTag      types.Bool   `tfsdk:"follow_tag"`
	FollowTagRetry types.String `tfsdk:"follow_tag_retry"`
	MinAge         types.String `tfsdk:"min_age"`

	// Arguments that the provider computes if the user doesn't set them.
	Version types.String `tfsdk:"version"`

	// Read-only attributes.
	ID               types.String `tfsdk:"id"`
	Class            types.String `tfsdk:"class"`
	ImageFingerprint types.String `tfsdk:"image_fingerprint"`
	ImageDigest      types.String `tfsdk:"image_digest"`
	ImageVersion     types.String `tfsdk:"image_version"`
	RolloutPlan      types.Object `tfsdk:"rollout_plan"`
}

// Shared implements Model.
func (c *Common) Shared() *Common { return c }
