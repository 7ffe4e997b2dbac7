package provider

import (
	"context"
	"fmt"
	"net/http"

	"github.com/hashicorp/terraform-plugin-framework/action"
	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/function"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/dockersocket"
	functions "github.com/homelabops/terraform-provider-homelabops/internal/provider/function"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/nodes"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/said"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/server"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/stack"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/task"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/alloy"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/caddy"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/etcd"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/galera"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/haproxy"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/k8s"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/nginx"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/prometheus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/staticsite"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Provider is the Terraform provider homelabops.
type Provider struct {
	options Options
	types   *renderer.Registry
}

// Options holds the provider's version and the dependencies that tests can replace.
type Options struct {
	Version   string             // sent in the User-Agent header
	Transport http.RoundTripper  // replaces the network; nil in production
	Clock     retry.Clock        // replaces the system clock; nil in production
	Types     *renderer.Registry // replaces the built-in App types; nil in production
	// Registries connects to container registries. If it is nil, no registry is read, so a test can't reach a public one by accident.
	Registries http.RoundTripper
	// Manifests is registry.Client.Cache.
	Manifests string
	// Configuration is the folder of the root module, whose files are read for misspelt keys; empty for none.
	Configuration string

	said said.Folder // set by Serve
}

var (
	_ provider.ProviderWithActions        = (*Provider)(nil)
	_ provider.ProviderWithFunctions      = (*Provider)(nil)
	_ provider.ProviderWithValidateConfig = (*Provider)(nil)
)

// New returns the provider.
func New(options Options) (*Provider, error) {
	if options.Types == nil {
		types, err := Types()
		if err != nil {
			return nil, err
		}
		options.Types = types
	}
	if options.Clock == nil {
		options.Clock = retry.SystemClock{}
	}
	return &Provider{options: options, types: options.Types}, nil
}

// Types returns all App types.
func Types() (*renderer.Registry, error) {
	types, err := renderer.NewRegistry(agent.Renderer{}, alloy.Renderer{}, caddy.Renderer{}, etcd.Renderer{}, galera.Renderer{}, haproxy.Renderer{}, nginx.Renderer{}, postgres.Renderer{}, prometheus.Renderer{}, staticsite.Renderer{},
		generic.Stateless{}, generic.Stateful{}, generic.WebApp{}, k8s.ControlPlane{}, k8s.Worker{})
	if err != nil {
		return nil, fmt.Errorf("could not register the App types: %w", err)
	}
	return types, nil
}

// runnable extends the registry of App types with the renderer of homelabops_instance.
type runnable struct{ *renderer.Registry }

// Get implements traffic.Types.
func (r runnable) Get(name string) (renderer.Renderer, error) {
	if name == machine.TypeName {
		return machine.Renderer{}, nil
	}
	return r.Registry.Get(name)
}

// Metadata implements provider.Provider.
func (p *Provider) Metadata(_ context.Context, _ provider.MetadataRequest, resp *provider.MetadataResponse) {
	resp.TypeName = "homelabops"
	resp.Version = p.options.Version
}

// Resources implements provider.Provider.
func (p *Provider) Resources(context.Context) []func() resource.Resource {
	return []func() resource.Resource{
		func() resource.Resource { return app.NewResource(p.types) },
		instance.NewResource,
		stack.NewResource,
		backup.NewResource,
		monitor.NewResource,
		dockersocket.NewResource,
		network.NewResource,
	}
}

// DataSources implements provider.Provider.
func (p *Provider) DataSources(context.Context) []func() datasource.DataSource {
	return []func() datasource.DataSource{
		func() datasource.DataSource { return app.NewDataSource(p.types) },
		nodes.NewDataSource, server.NewDataSource, stack.NewHealthSource, backup.NewDataSource,
	}
}

// Actions implements provider.ProviderWithActions.
func (p *Provider) Actions(context.Context) []func() action.Action { return task.Actions() }

// Functions implements provider.ProviderWithFunctions.
func (p *Provider) Functions(context.Context) []func() function.Function {
	return []func() function.Function{
		func() function.Function { return functions.NewClassifyChange(p.types) },
		func() function.Function { return functions.NewCheckChange(p.types) },
		functions.NewParseImage,
		functions.NewTraefikConfig,
	}
}
