package monitor

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
)

// model holds the arguments and the computed attributes of a homelabops_monitor. Schema describes each of them.
type model struct {
	agent.Reporting
	NotifyURL types.String `tfsdk:"notify_url"`

	Instance types.String `tfsdk:"instance"`
}

// changedURLArguments returns the names of the URL arguments that are set and differ from prior.
func (m *model) changedURLArguments(prior model) (names []string) {
	if !m.PingURL.IsNull() && !m.PingURL.Equal(prior.PingURL) {
		names = append(names, "ping_url")
	}
	if !m.NotifyURL.IsNull() && !m.NotifyURL.Equal(prior.NotifyURL) {
		names = append(names, "notify_url")
	}
	return names
}

// Schema implements resource.Resource.
func (r *Resource) Schema(ctx context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	text := func(description string) schema.Attribute {
		return schema.StringAttribute{Optional: true, MarkdownDescription: description, Validators: workload.NotEmpty}
	}
	resp.Schema = schema.Schema{
		Version:             app.Format,
		MarkdownDescription: "Watches the stacks, Apps and instances of the project between two applies, and reports each problem and its end.",
		Attributes: map[string]schema.Attribute{
			"name": schema.StringAttribute{
				Required: true, PlanModifiers: []planmodifier.String{argument.ReplaceIfKnown("")},
				MarkdownDescription: fmt.Sprintf("Name, at most %d characters. Changing this forces a new resource.", agent.MaxName),
			},
			"ping_url": schema.StringAttribute{
				Optional: true, Sensitive: true,
				MarkdownDescription: "Ping URL of Healthchecks, or push URL of Uptime Kuma. " +
					"It gets [the reports and a heartbeat](../guides/health.md#receivers).",
			},
			"notify_url": schema.StringAttribute{
				Optional: true, Sensitive: true, MarkdownDescription: "URL of a topic of ntfy. It gets each report as the text of a POST request.",
			},
			"image":   text("Container image with the certificates of authorities, which HTTPS needs. Defaults to `" + install.DefaultImage + "`."),
			"network": text("Incus network of the monitor. Defaults to the network in `profiles`."),
			"profiles": schema.ListAttribute{
				Optional: true, ElementType: types.StringType, MarkdownDescription: "Incus profiles of the monitor. Defaults to `[\"default\"]`.",
			},
			"timeouts": workload.TimeoutsAttribute(ctx),

			"id": schema.StringAttribute{Computed: true, MarkdownDescription: "`<project>/<name>`."},
			"status": schema.StringAttribute{
				Computed:            true,
				MarkdownDescription: "`running`, or `stopped`, `missing` or `outdated` until the next apply. It is `unreachable` while its node is not online.",
			},
			"instance": schema.StringAttribute{Computed: true, MarkdownDescription: "Name of the instance, for `incus exec <instance> -- status`."},
		},
	}
}

// readArguments validates the arguments and converts them to an install.Monitor. Unknown values are left out.
func readArguments(m *model) (install.Monitor, diag.Diagnostics) {
	var r argument.Reader
	monitor := install.Monitor{
		Name:      m.ReadName(&r),
		PingURL:   agent.ReadURL(&r, invalidTitle, "ping_url", m.PingURL),
		NotifyURL: agent.ReadURL(&r, invalidTitle, "notify_url", m.NotifyURL),
	}
	if ping, err := url.Parse(monitor.PingURL); err == nil && strings.HasPrefix(ping.Host, "ntfy.") {
		r.Refuse(path.Root("ping_url"), invalidTitle, "ping_url is a topic of ntfy, which can't take a heartbeat. Put it into notify_url.")
	}

	monitor.App = m.ReadApp(&r)
	return monitor, r.Diagnostics()
}

const invalidTitle = "Invalid monitor"
