package argument

import (
	"context"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// The defaults of health checks.
const (
	defaultInterval = 2 * time.Second
	defaultTimeout  = 5 * time.Second
)

type healthModel struct {
	HTTP     types.Object `tfsdk:"http"`
	TCP      types.Object `tfsdk:"tcp"`
	Exec     types.Object `tfsdk:"exec"`
	Interval types.String `tfsdk:"interval"`
	Timeout  types.String `tfsdk:"timeout"`
}

type httpModel struct {
	Port   types.Int64  `tfsdk:"port"`
	Path   types.String `tfsdk:"path"`
	Host   types.String `tfsdk:"host"`
	Status types.List   `tfsdk:"status"`
}

type tcpModel struct {
	Port types.Int64 `tfsdk:"port"`
}

type execModel struct {
	Command types.List `tfsdk:"command"`
}

// HealthAttribute returns the schema of the "health" argument. Its description ends with "Defaults to <defaultCheck>."
func HealthAttribute(defaultCheck string) schema.Attribute {
	port := func() schema.Attribute {
		return schema.Int64Attribute{Required: true, MarkdownDescription: "Port to check.", Validators: []validator.Int64{int64validator.Between(1, 65535)}}
	}
	return schema.SingleNestedAttribute{
		Optional:            true,
		MarkdownDescription: "Health check: `http`, `tcp` or `exec`. Defaults to " + defaultCheck + ".",
		Attributes: map[string]schema.Attribute{
			"http": schema.SingleNestedAttribute{
				Optional: true, MarkdownDescription: "HTTP GET check.",
				Attributes: map[string]schema.Attribute{
					"port":   port(),
					"path":   schema.StringAttribute{Optional: true, MarkdownDescription: "URL path. Defaults to `/`."},
					"host":   schema.StringAttribute{Optional: true, MarkdownDescription: "Host header. Defaults to the instance's address."},
					"status": schema.ListAttribute{Optional: true, ElementType: types.Int64Type, MarkdownDescription: "Expected status codes. Defaults to 200 to 399.", Validators: []validator.List{listvalidator.SizeAtLeast(1)}},
				},
			},
			"tcp": schema.SingleNestedAttribute{
				Optional: true, MarkdownDescription: "TCP connection check.",
				Attributes: map[string]schema.Attribute{"port": port()},
			},
			"exec": schema.SingleNestedAttribute{
				Optional: true, MarkdownDescription: "Passes if the command exits with 0.",
				Attributes: map[string]schema.Attribute{
					"command": schema.ListAttribute{Required: true, ElementType: types.StringType, MarkdownDescription: "Program and arguments, run without a shell."},
				},
			},
			"interval": schema.StringAttribute{
				Optional: true, Validators: []validator.String{durationText{above: true}},
				MarkdownDescription: "Interval between checks. Defaults to `2s` in an apply, " +
					"and to [a longer one](../guides/health.md#each-service-checks-itself) afterwards.",
			},
			"timeout": schema.StringAttribute{
				Optional: true, Validators: []validator.String{durationText{above: true}},
				MarkdownDescription: "Timeout of each check. Defaults to `5s`, or to the timeout of the image's `HEALTHCHECK` if that check is used.",
			},
		},
	}
}

// HasTimeout reports whether the "health" argument sets a timeout.
func HasTimeout(health types.Object) bool {
	timeout, there := health.Attributes()["timeout"]
	return there && !timeout.IsNull()
}

// WrittenInterval returns the interval of the checks that were read from a "health" argument; 0 if that sets none.
func WrittenInterval(health types.Object, checks plan.HealthChecks) time.Duration {
	if interval, there := health.Attributes()["interval"]; there && !interval.IsNull() {
		return checks.Interval
	}
	return 0
}

// Health reads the "health" argument. If it defines no check, the first result is nil and the App type's default applies.
func (r *Reader) Health(ctx context.Context, object types.Object) (*renderer.Health, plan.HealthChecks) {
	checks := plan.HealthChecks{Interval: defaultInterval, Timeout: defaultTimeout}
	at := path.Root("health")
	var block healthModel
	if !r.IsObjectSet("health", object) || !r.DecodeFields(ctx, at, object, &block) {
		return nil, checks
	}
	checks.Interval = r.Duration("health", block.Interval, defaultInterval)
	checks.Timeout = r.Duration("health", block.Timeout, defaultTimeout)
	if block.HTTP.IsNull() && block.TCP.IsNull() && block.Exec.IsNull() {
		return nil, checks // the App type's health check, with this interval and timeout
	}
	health := &renderer.Health{}
	var http httpModel
	if r.IsObjectSet("health", block.HTTP) && r.DecodeFields(ctx, at.AtName("http"), block.HTTP, &http) {
		health.HTTP = &renderer.HTTPProbe{Port: r.Number("health", http.Port), Path: r.Text("health", http.Path), Host: r.Text("health", http.Host)}
		if http.Status.IsUnknown() {
			r.MarkUnknown("health")
		}
		for _, status := range http.Status.Elements() {
			if n, ok := status.(types.Int64); ok {
				health.HTTP.Status = append(health.HTTP.Status, r.Number("health", n))
			}
		}
	}
	var tcp tcpModel
	if r.IsObjectSet("health", block.TCP) && r.DecodeFields(ctx, at.AtName("tcp"), block.TCP, &tcp) {
		health.TCP = &renderer.TCPProbe{Port: r.Number("health", tcp.Port)}
	}
	var exec execModel
	if r.IsObjectSet("health", block.Exec) && r.DecodeFields(ctx, at.AtName("exec"), block.Exec, &exec) {
		health.Exec = &renderer.ExecProbe{Command: r.List("health", exec.Command)}
	}
	return health, checks
}
