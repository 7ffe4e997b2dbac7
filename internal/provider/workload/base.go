package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Base implements the parts that all of the provider's resources share: the connection, timeouts, identity, import and diagnostics.
type Base struct {
	Connection *connection.Connection // nil until the provider is configured
	Noun       string                 // the kind of resource at the beginning of a sentence, such as "Instance"
	noun       string                 // the same within a sentence, such as "instance"
}

// NewBase returns a Base. capitalized and noun name the kind of resource in messages, for example "Instance" and "instance".
func NewBase(capitalized, noun string) Base { return Base{Noun: capitalized, noun: noun} }

// Configure implements resource.ResourceWithConfigure.
func (r *Base) Configure(_ context.Context, req resource.ConfigureRequest, resp *resource.ConfigureResponse) {
	c, diags := connection.Of(req.ProviderData)
	resp.Diagnostics.Append(diags...)
	r.Connection = c
}

// IdentitySchema implements resource.ResourceWithIdentity.
func (r *Base) IdentitySchema(_ context.Context, _ resource.IdentitySchemaRequest, resp *resource.IdentitySchemaResponse) {
	resp.IdentitySchema = identity.Schema(r.Noun)
}

// Begin starts an operation, which is "create", "read", "update" or "delete". It checks that the provider's configuration is known, and that id, from the
// state, belongs to the provider's project.
//
// The returned context expires after the operation's timeout, with a cause that names the argument which sets that timeout.
func (r *Base) Begin(ctx context.Context, operation string, id types.String, t TimeLimits) (context.Context, context.CancelFunc, diag.Diagnostics) {
	limit, diags := t.timeoutFor(operation)
	if !r.Connection.Known() {
		diags.Append(connection.NotKnown(operation + " the " + r.noun))
	}

	withTimeout := context.WithTimeoutCause
	if operation == "create" && !t.isConfigured(operation) { // downloads don't count against the default timeout
		withTimeout = retry.WithPausableTimeout
	}
	ctx, stop := withTimeout(ctx, limit, fmt.Errorf("timeouts.%s of %s exceeded: %w", operation, limit, context.DeadlineExceeded))
	return ctx, stop, append(diags, r.Connection.CheckProject(r.Noun, id.ValueString())...)
}

// BeginRefresh reports whether a refresh can query the server, and adds a warning if it can't. In either case it sets the resource identity, because every
// read must return the identity, and Terraform before 1.12 doesn't store it.
func (r *Base) BeginRefresh(ctx context.Context, id, name types.String, resp *resource.ReadResponse) bool {
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.Connection.ProjectOr(id.ValueString()), name)...)
	if !r.Connection.Known() {
		resp.Diagnostics.AddWarning(r.Noun+" not refreshed",
			fmt.Sprintf("%s %s was not read from the server, because some values in the provider configuration are not known yet.", r.Noun, name))
	}
	return r.Connection.Known()
}

// ImportedName returns the name of the resource to import.
func (r *Base) ImportedName(ctx context.Context, req resource.ImportStateRequest) (string, diag.Diagnostics) {
	if !r.Connection.Known() {
		return "", diag.Diagnostics{connection.NotKnown("import the " + r.noun)}
	}
	return identity.Imported(ctx, r.Noun, req, r.Connection.Project)
}

// ImportFailed reports a failed request during an import.
func (r *Base) ImportFailed(ctx context.Context, name string, err error, resp *resource.ImportStateResponse) {
	resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("import %s %q", r.noun, name), err))
}

// RecordImported sets the name, the id and the identity of an imported workload.
func (r *Base) RecordImported(ctx context.Context, name string, resp *resource.ImportStateResponse) {
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("name"), types.StringValue(name))...)
	resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root("id"), types.StringValue(r.Connection.Project+"/"+name))...)
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.Connection.Project, types.StringValue(name))...)
}

// DiagnoseResult converts the warnings and the error of an apply or a destroy into diagnostics. ctx must not be the context from Begin, which may have expired.
func (r *Base) DiagnoseResult(ctx context.Context, name string, warnings app.Warnings, err error) diag.Diagnostics {
	diags := outcome.Warnings(r.Noun, name, warnings)
	if err == nil {
		return diags
	}

	// If the failure is in a service or in another App, the message names both this resource and that service or App.
	subject := r.Noun
	if f := (*rollout.Failure)(nil); errors.As(err, &f) && f.App != name {
		subject = fmt.Sprintf("%s %q, App", r.Noun, name)
		if f.Service != "" {
			subject = fmt.Sprintf("%s %q, service", r.Noun, name)
		}
	}
	return append(diags, outcome.Failure(ctx, r.Connection, subject, err))
}

// NotesFilter returns the filter for a plan's "notes": warnings that are shown only once. It removes those that the user has seen. A resource without a
// prior state gets all of them again, even if it is a replacement and has inherited the private state of its predecessor.
func (r *Base) NotesFilter(req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) outcome.Notes {
	// The filter reads the warnings that were shown from Before, and records those of this plan in After.
	notes := outcome.Notes{After: resp.Private}
	if showsAllAgain := r.Connection.Known() && r.Connection.RepeatsNotes; !showsAllAgain && !req.State.Raw.IsNull() {
		notes.Before = req.Private
	}
	return notes
}

// DiagnoseProblems sorts the problems that the checks of a plan have found on the server into warnings and errors. Missing objects are only warnings, because
// the same apply may create them.
func (r *Base) DiagnoseProblems(name string, problems []inventory.Problem) (warnings app.Warnings, errs diag.Diagnostics) {
	var missing []string
	for _, p := range problems {
		warning := app.Warning{Title: p.WarningTitle, Text: outcome.Cause(p.Err), Kind: p.Kind}
		if p.App != "" && p.App != name {
			warning.About = []string{p.App}
		}
		text := warning.Body()
		// Upstream names an App that this one depends on and that is missing, Network a missing network, and Holder the App that now has an address which
		// this one wants. Claims and Names record the other resources of this Terraform configuration.
		switch {
		// The first three cases are no problem, because the apply resolves them.
		case p.Upstream != "" && r.Connection.Claims.Includes(p.Upstream): // the missing upstream is in this configuration, and is created first
		case slices.Contains(r.Connection.Names.Wanted("network"), p.Network): // so is the missing network
		case p.Holder != "" && r.Connection.Names.IsReplacedBy(p.Holder, name): // the App that has the address is destroyed first
		case p.Holder != "" && r.Connection.Claims.Includes(p.Holder): // the same apply may free the address
			warnings = append(warnings, app.Warningf("Address is still in use", "%s The apply fails unless it first removes the address from "+
				"App %q. If it only does so too late, apply again.", text, p.Holder))
		case p.WarningTitle != "":
			warnings = append(warnings, warning)
		case p.Missing:
			missing = append(missing, sentence.Of(p.Err))
		case errors.Is(p.Err, inventory.ErrExists):
			errs.AddAttributeError(path.Root("name"), "Name in use", fmt.Sprintf("%s %q: %s", r.Noun, name, text))
		case p.OfReturn: // a return to a restore point is rejected
			// An outcome.Refusal would later be extended with instructions for destroying the resource, which don't suit a user who wants data back.
			errs.AddError(outcome.RefusalTitle, fmt.Sprintf("%s %q: %s", r.Noun, name, text))
		default:
			errs.Append(outcome.Refusal("%s %q: %s", r.Noun, name, text))
		}
	}

	if len(missing) > 0 {
		warnings = append(warnings, app.Warning{Title: "Missing on the server", Text: strings.Join(slices.Compact(missing), " ") +
			"\n\nCreate the missing objects before the apply. If the same configuration creates them, add them to depends_on of the " + r.noun + "."})
	}
	return warnings, errs
}

// TagCheckWarning returns the warning that a refresh could not look for a new build of the image called name in its registry. It is not an error, because a
// problem with a registry should not make a refresh fail.
func (r *Base) TagCheckWarning(name string, source follow.Source, err error) app.Warning {
	return app.Warningf("Tag not checked", "could not look for a new build of %q at %s: %s\n\n"+
		"The %s keeps its image. If this warning stays, check `image`, the login in `image_remotes`, and the network of this computer.",
		name, source.Name.Server, outcome.Cause(err), r.noun)
}

// ConfigToApply returns the configuration to apply. It takes the arguments from the plan, because Terraform respects ignore_changes in the plan, but not in the
// configuration that it sends with an apply. Only write-only arguments and unset computed attributes are taken from config.
func ConfigToApply(config tfsdk.Config, next tfsdk.Plan) tfsdk.Config {
	var written, planned map[string]tftypes.Value
	if config.Raw.As(&written) != nil || next.Raw.As(&planned) != nil {
		return config // impossible: both are objects
	}
	for name, attribute := range config.Schema.GetAttributes() {
		if value := written[name]; attribute.IsWriteOnly() || (attribute.IsComputed() && value.IsNull()) {
			planned[name] = value
		}
	}
	config.Raw = tftypes.NewValue(config.Raw.Type(), planned)
	return config
}
