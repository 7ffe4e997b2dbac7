package provider

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/said"
)

// This file makes sure that the user sees each warning exactly once. The Terraform CLI shows only the first warning of each title and folds the others
// away. With -auto-approve, it does so across the plan and the apply. On the other hand, one command plans each resource twice, which would repeat
// warnings.

// distinctWarnings wraps a provider server to give each warning a unique title, and to drop the warnings that the current Terraform command has already
// received.
type distinctWarnings struct {
	tfprotov6.ProviderServer
	received said.Folder // kept on disk, because one command starts the provider several times
}

// resourceNouns maps each resource type to the word that stands for it in a title.
var resourceNouns = map[string]string{
	"homelabops_app": "App", "homelabops_instance": "instance", "homelabops_stack": "stack", "homelabops_backup": "backup", "homelabops_monitor": "monitor",
	"homelabops_network": "network", "homelabops_docker_socket": "Docker socket",
}

// ValidateResourceConfig implements tfprotov6.ProviderServer.
func (s distinctWarnings) ValidateResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	resp, err := s.ProviderServer.ValidateResourceConfig(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		label := s.resourceLabel(ctx, req.TypeName, req.Config)
		resp.Diagnostics = makeTitlesUnique(s.dropRepeated(resp.Diagnostics, label), label)
	}
	return resp, err
}

// ReadResource implements tfprotov6.ProviderServer.
func (s distinctWarnings) ReadResource(ctx context.Context, req *tfprotov6.ReadResourceRequest) (*tfprotov6.ReadResourceResponse, error) {
	resp, err := s.ProviderServer.ReadResource(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		resp.Diagnostics = makeTitlesUnique(resp.Diagnostics, s.resourceLabel(ctx, req.TypeName, req.CurrentState))
	}
	return resp, err
}

// PlanResourceChange implements tfprotov6.ProviderServer.
func (s distinctWarnings) PlanResourceChange(ctx context.Context, req *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	resp, err := s.ProviderServer.PlanResourceChange(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		label := s.resourceLabel(ctx, req.TypeName, req.Config, req.PriorState)
		resp.Diagnostics = makeTitlesUnique(s.dropRepeated(resp.Diagnostics, label), label)
	}
	return resp, err
}

// ApplyResourceChange implements tfprotov6.ProviderServer.
func (s distinctWarnings) ApplyResourceChange(ctx context.Context, req *tfprotov6.ApplyResourceChangeRequest) (*tfprotov6.ApplyResourceChangeResponse, error) {
	resp, err := s.ProviderServer.ApplyResourceChange(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		label := s.resourceLabel(ctx, req.TypeName, req.Config, req.PriorState)
		action := "apply of "
		// A replacement consists of a destroy and a creation, which may both produce the same title.
		if destroys, _ := req.PlannedState.IsNull(); destroys {
			action = "destroy of "
		}
		resp.Diagnostics = makeTitlesUnique(s.dropRepeated(resp.Diagnostics, label), action+label)
	}
	if err == nil {
		resp.Private = withSeenNotes(resp.Private, req.PlannedPrivate)
	}
	return resp, err
}

// resourceLabel returns a label for a resource, such as `stack "shop"`, or "" if its name is not known yet. It takes the name from the first of values
// that contains a name. Callers pass the state after the configuration, because the configuration is null in a destroy.
func (s distinctWarnings) resourceLabel(ctx context.Context, resource string, values ...*tfprotov6.DynamicValue) string {
	for _, value := range values {
		if value == nil || resourceNouns[resource] == "" {
			continue
		}
		var name string
		_, attributes, err := decodeResource(ctx, s, resource, value)
		if err == nil && attributes["name"].As(&name) == nil && name != "" {
			return fmt.Sprintf("%s %q", resourceNouns[resource], name)
		}
	}
	return ""
}

// serverWideTitles lists the titles of the warnings whose cause and remedy are the same for all resources. Such a warning is shown for only one resource.
var serverWideTitles = []string{"Pool without fast snapshots"}

// detailPrefix matches the resource and the optional service at the start of a warning's detail, such as `Stack "shop": web: `.
var detailPrefix = regexp.MustCompile(`^\w+ "[^"]*": ([\w-]+: )?`)

// dropRepeated removes the warnings that the command has already received for the resource with the given label, and records the others.
func (s distinctWarnings) dropRepeated(diagnostics []*tfprotov6.Diagnostic, label string) []*tfprotov6.Diagnostic {
	return slices.DeleteFunc(diagnostics, func(d *tfprotov6.Diagnostic) bool {
		// The key leaves out the title, because a plan and its apply use different titles for the same fact.
		key := fmt.Sprintln(label, d.Detail, d.Attribute)
		if slices.Contains(serverWideTitles, d.Summary) {
			key = d.Summary + detailPrefix.ReplaceAllString(d.Detail, "")
		}
		return d.Severity == tfprotov6.DiagnosticSeverityWarning && s.received.Repeats(key)
	})
}

// withSeenNotes copies the record of the one-time warnings that the user has seen (outcome.NotesKey) from the planned private state to the private state
// after the apply. The plugin framework (1.19) drops that record when it creates a resource.
func withSeenNotes(private, planned []byte) []byte {
	var after, before map[string][]byte
	if json.Unmarshal(private, &after) != nil || json.Unmarshal(planned, &before) != nil || after == nil || before[outcome.NotesKey] == nil {
		return private
	}

	after[outcome.NotesKey] = before[outcome.NotesKey]
	text, _ := json.Marshal(after) // can't fail for bytes
	return text
}

// makeTitlesUnique appends the resource's label to each warning title that doesn't contain it yet, and merges the warnings that still have the same title.
func makeTitlesUnique(diagnostics []*tfprotov6.Diagnostic, label string) []*tfprotov6.Diagnostic {
	var all []*tfprotov6.Diagnostic
	for _, d := range diagnostics {
		if d.Severity != tfprotov6.DiagnosticSeverityWarning {
			all = append(all, d)
			continue
		}

		if !strings.Contains(strings.ToLower(d.Summary), strings.ToLower(label)) {
			d.Summary += " (" + label + ")"
		}
		at := slices.IndexFunc(all, func(first *tfprotov6.Diagnostic) bool { return first.Summary == d.Summary })
		if at < 0 {
			all = append(all, d)
		} else {
			all[at].Detail += "\n\n" + d.Detail
		}
	}
	return all
}
