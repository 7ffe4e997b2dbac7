package provider

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// model is the provider's configuration.
type model struct {
	Address           types.String `tfsdk:"address"`
	Remote            types.String `tfsdk:"remote"`
	Project           types.String `tfsdk:"project"`
	ClientCertificate types.String `tfsdk:"client_certificate"`
	ClientKey         types.String `tfsdk:"client_key"`
	ServerCertificate types.String `tfsdk:"server_certificate"`
	TrustToken        types.String `tfsdk:"trust_token"`
	OIDCToken         types.String `tfsdk:"oidc_token"`
	ManagerGroup      types.String `tfsdk:"manager_group"`
	DrainNodes        types.List   `tfsdk:"drain_nodes"`
	LockProject       types.String `tfsdk:"lock_project"`
	LockTimeout       types.String `tfsdk:"lock_timeout"`
	MaxConcurrency    types.Int64  `tfsdk:"max_concurrency"`
	ImageRemotes      types.Map    `tfsdk:"image_remotes"`
	TrustImages       types.Bool   `tfsdk:"trust_images"`
}

type imageRemoteModel struct {
	Server      types.String `tfsdk:"server"`
	Protocol    types.String `tfsdk:"protocol"`
	Certificate types.String `tfsdk:"certificate"`
	Username    types.String `tfsdk:"username"`
	Password    types.String `tfsdk:"password"`
	SendLogin   types.Bool   `tfsdk:"send_login"`
}

// Schema implements provider.Provider.
func (p *Provider) Schema(_ context.Context, _ provider.SchemaRequest, resp *provider.SchemaResponse) {
	resp.Schema = schema.Schema{
		MarkdownDescription: "Deploys long-lived workloads on Incus, with health checks and rollbacks.",
		Attributes: map[string]schema.Attribute{
			"address": schema.StringAttribute{
				Optional: true,
				MarkdownDescription: "URL of the Incus server: `https://host:8443` or `unix:///path/unix.socket`. " +
					"Defaults to the socket in `/run/incus` or `/var/lib/incus`. Environment variable: `HOMELABOPS_ADDRESS`.",
			},
			"remote": schema.StringAttribute{
				Optional:            true,
				MarkdownDescription: "Incus remote to connect to, as shown by `incus remote list`. The provider uses the remote's certificates and project unless you set them here. Conflicts with `address`. Environment variable: `HOMELABOPS_REMOTE`.",
			},
			"project": schema.StringAttribute{
				Optional:            true,
				MarkdownDescription: "Incus project for all resources. Defaults to `default`. Environment variable: `HOMELABOPS_PROJECT`.",
			},
			"client_certificate": schema.StringAttribute{
				Optional:            true,
				MarkdownDescription: "Client certificate for an `https` address: PEM text or a path. Environment variable: `HOMELABOPS_CLIENT_CERTIFICATE`.",
			},
			"client_key": schema.StringAttribute{
				Optional: true, Sensitive: true,
				MarkdownDescription: "Key of the client certificate: PEM text or a path. Environment variable: `HOMELABOPS_CLIENT_KEY`.",
			},
			"server_certificate": schema.StringAttribute{
				Optional:            true,
				MarkdownDescription: "Certificate to expect from the server: PEM text, a path or a SHA-256 fingerprint. Defaults to verification by the system's certificate authorities. Environment variable: `HOMELABOPS_SERVER_CERTIFICATE`.",
			},
			"trust_token": schema.StringAttribute{
				Optional: true, Sensitive: true,
				MarkdownDescription: "Token from `incus config trust add`, used once to add `client_certificate` to the server. " +
					"Environment variable: `HOMELABOPS_TRUST_TOKEN`.",
			},
			"oidc_token": schema.StringAttribute{
				Optional: true, Sensitive: true,
				MarkdownDescription: "OpenID Connect access token, instead of a client certificate. Environment variable: `HOMELABOPS_OIDC_TOKEN`.",
			},
			"manager_group": schema.StringAttribute{
				Optional: true,
				MarkdownDescription: "Incus cluster group that contains exactly one node. " +
					"Apps with [`deployment_mode = \"standalone\"`](../guides/clusters.md) run on that node. " +
					"Defaults to `" + fleet.DefaultManagerGroup + "`. Environment variable: `HOMELABOPS_MANAGER_GROUP`.",
				Validators: []validator.String{stringvalidator.LengthAtLeast(1)},
			},
			"drain_nodes": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Nodes of the cluster on which no stack or App is to run. An apply takes the replicas off them, also off " +
					"a dead one. See [Maintain a node](../guides/clusters.md#maintain-a-node). Environment variable: `HOMELABOPS_DRAIN_NODES`, with commas.",
				Validators: []validator.List{listvalidator.NoNullValues(), listvalidator.ValueStringsAre(stringvalidator.LengthAtLeast(1))},
			},
			"lock_project": schema.StringAttribute{
				Optional:            true,
				MarkdownDescription: "Incus project that stores the locks of Apps. A lock prevents two applies from changing the same App at the same time. Everyone who manages the same Apps must use the same `lock_project`. Defaults to `" + lease.DefaultProject + "`. If this argument is unset and Incus denies access to that project, the provider uses `project` instead. Environment variable: `HOMELABOPS_LOCK_PROJECT`.",
				Validators:          []validator.String{stringvalidator.LengthAtLeast(1)},
			},
			"lock_timeout": schema.StringAttribute{
				Optional:            true,
				MarkdownDescription: "How long to wait if another apply holds the lock of an App. Defaults to `0s`: the apply fails at once. Environment variable: `HOMELABOPS_LOCK_TIMEOUT`.",
			},
			"max_concurrency": schema.Int64Attribute{
				Optional:            true,
				MarkdownDescription: "Maximum number of concurrent API requests. Defaults to `16`. Environment variable: `HOMELABOPS_MAX_CONCURRENCY`.",
				Validators:          []validator.Int64{int64validator.Between(1, maxConcurrency)},
			},
			"trust_images": schema.BoolAttribute{
				Optional: true,
				MarkdownDescription: "Whether to deploy container images on an Incus that seems to lack a " +
					"[security fix](../guides/install.md#security-fixes), without which an image can run code as root on the server. Defaults to `false`.",
			},
			"image_remotes": schema.MapNestedAttribute{
				Optional:            true,
				MarkdownDescription: "Registries and image servers. Each key is a prefix for image names, like `docker` in `docker:nginx`. The built-in keys `images`, `docker`, `ghcr` and `quay` can be overridden.",
				NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
					"server": schema.StringAttribute{
						Required: true, Validators: []validator.String{stringvalidator.LengthAtLeast(1)},
						MarkdownDescription: "URL, starting with `https://`. A registry may also use `http://`, and its URL may have a path.",
					},
					"protocol": schema.StringAttribute{
						Optional: true, MarkdownDescription: "`simplestreams` (default), `incus` or `oci`.",
						Validators: []validator.String{stringvalidator.OneOf("simplestreams", "incus", "oci")},
					},
					"certificate": schema.StringAttribute{
						Optional: true,
						MarkdownDescription: "PEM text or a path. For `incus`, the certificate to expect from the image server. " +
							"For `oci`, a certificate authority that the provider trusts when it reads from the registry.",
					},
					"username": schema.StringAttribute{
						Optional: true, MarkdownDescription: "User name for a private registry. Requires `protocol = \"oci\"`.",
						Validators: []validator.String{
							stringvalidator.LengthAtLeast(1), stringvalidator.AlsoRequires(path.MatchRelative().AtParent().AtName("password")),
						},
					},
					"send_login": schema.BoolAttribute{
						Optional: true,
						MarkdownDescription: "Whether the Incus server gets `username` and `password`. Incus shows them in its list of images and in " +
							"its events, to everyone with access to the project. Defaults to `false`: only the provider uses them, " +
							"and the server needs [its own login](../guides/images.md#log-in-on-the-server).",
					},
					"password": schema.StringAttribute{
						Optional: true, Sensitive: true,
						MarkdownDescription: "Password or access token. The Incus server gets it only with `send_login`.",
						Validators:          []validator.String{stringvalidator.LengthAtLeast(1), stringvalidator.AlsoRequires(path.MatchRelative().AtParent().AtName("username"))},
					},
				}},
			},
		},
	}
}
