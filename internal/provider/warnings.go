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

// unfoldedWarnings gives each warning of a run a title of its own, because the CLI shows only the first warning of each title. With
// -auto-approve, it compares the warnings of the plan and of the apply together. A warning that the command has already got is left out.
type unfoldedWarnings struct {
	tfprotov6.ProviderServer
	said said.Folder
}

// nouns has the word for each resource in a title.
var nouns = map[string]string{
	"homelabops_app": "App", "homelabops_instance": "instance", "homelabops_stack": "stack", "homelabops_backup": "backup", "homelabops_monitor": "monitor",
	"homelabops_network": "network", "homelabops_docker_socket": "Docker socket",
}

// ValidateResourceConfig implements tfprotov6.ProviderServer.
func (s unfoldedWarnings) ValidateResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest,
) (*tfprotov6.ValidateResourceConfigResponse, error) {
	resp, err := s.ProviderServer.ValidateResourceConfig(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		subject := s.subject(ctx, req.TypeName, req.Config)
		resp.Diagnostics = unfold(s.once(resp.Diagnostics, subject), subject)
	}
	return resp, err
}

// ReadResource implements tfprotov6.ProviderServer.
func (s unfoldedWarnings) ReadResource(ctx context.Context, req *tfprotov6.ReadResourceRequest) (*tfprotov6.ReadResourceResponse, error) {
	resp, err := s.ProviderServer.ReadResource(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		resp.Diagnostics = unfold(resp.Diagnostics, s.subject(ctx, req.TypeName, req.CurrentState))
	}
	return resp, err
}

// PlanResourceChange implements tfprotov6.ProviderServer.
func (s unfoldedWarnings) PlanResourceChange(ctx context.Context, req *tfprotov6.PlanResourceChangeRequest) (*tfprotov6.PlanResourceChangeResponse, error) {
	resp, err := s.ProviderServer.PlanResourceChange(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		subject := s.subject(ctx, req.TypeName, req.Config, req.PriorState)
		resp.Diagnostics = unfold(s.once(resp.Diagnostics, subject), subject)
	}
	return resp, err
}

// ApplyResourceChange implements tfprotov6.ProviderServer.
func (s unfoldedWarnings) ApplyResourceChange(ctx context.Context, req *tfprotov6.ApplyResourceChangeRequest) (*tfprotov6.ApplyResourceChangeResponse, error) {
	resp, err := s.ProviderServer.ApplyResourceChange(ctx, req)
	if err == nil && len(resp.Diagnostics) > 0 {
		subject := s.subject(ctx, req.TypeName, req.Config, req.PriorState)
		action := "apply of "
		if destroys, _ := req.PlannedState.IsNull(); destroys { // a replacement has both, and each may give the same title
			action = "destroy of "
		}
		resp.Diagnostics = unfold(s.once(resp.Diagnostics, subject), action+subject)
	}
	if err == nil {
		resp.Private = withNotes(resp.Private, req.PlannedPrivate)
	}
	return resp, err
}

// subject names a resource, such as `stack "shop"`. It takes the name from the first of the values that has one: in a destroy, the
// configuration is null. It returns "" if the name is not known yet.
func (s unfoldedWarnings) subject(ctx context.Context, resource string, values ...*tfprotov6.DynamicValue) string {
	for _, value := range values {
		if value == nil || nouns[resource] == "" {
			continue
		}
		var name string
		_, attributes, err := decodeResource(ctx, s, resource, value)
		if err == nil && attributes["name"].As(&name) == nil && name != "" {
			return fmt.Sprintf("%s %q", nouns[resource], name)
		}
	}
	return ""
}

// ofTheServer has the titles of the warnings whose cause and remedy are the same for all resources.
var ofTheServer = []string{"Incus lacks a security fix", "Pool without fast snapshots"}

// subjectPrefix matches the resource and the service with which a detail begins.
var subjectPrefix = regexp.MustCompile(`^\w+ "[^"]*": ([\w-]+: )?`)

// once removes the warnings about a subject that the command has already got.
func (s unfoldedWarnings) once(diagnostics []*tfprotov6.Diagnostic, subject string) []*tfprotov6.Diagnostic {
	return slices.DeleteFunc(diagnostics, func(d *tfprotov6.Diagnostic) bool {
		about := fmt.Sprintln(subject, d.Detail, d.Attribute) // a plan and its apply have different titles for one fact
		if slices.Contains(ofTheServer, d.Summary) {
			about = d.Summary + subjectPrefix.ReplaceAllString(d.Detail, "")
		}
		return d.Severity == tfprotov6.DiagnosticSeverityWarning && s.said.Repeats(about)
	})
}

// withNotes adds outcome.NotesKey of the plan to the private state after an apply. The framework (1.19) drops it in a creation.
func withNotes(private, planned []byte) []byte {
	var after, before map[string][]byte
	if json.Unmarshal(private, &after) != nil || json.Unmarshal(planned, &before) != nil || after == nil || before[outcome.NotesKey] == nil {
		return private
	}
	after[outcome.NotesKey] = before[outcome.NotesKey]
	text, _ := json.Marshal(after) // can't fail for bytes
	return text
}

// unfold adds the subject to the title of each warning that doesn't name it, and joins the warnings that still have the same title.
func unfold(diagnostics []*tfprotov6.Diagnostic, subject string) []*tfprotov6.Diagnostic {
	var all []*tfprotov6.Diagnostic
	for _, d := range diagnostics {
		if d.Severity != tfprotov6.DiagnosticSeverityWarning {
			all = append(all, d)
			continue
		}
		if !strings.Contains(strings.ToLower(d.Summary), strings.ToLower(subject)) {
			d.Summary += " (" + subject + ")"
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
