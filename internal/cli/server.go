package cli

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
)

// This file connects to the Incus server that the provider would use. The settings come from the provider block in the working directory, from the
// HOMELABOPS_* environment variables, and from the --remote and --project flags.

// connectTimeout is how long to wait for the server's first response.
const connectTimeout = 15 * time.Second

// serverOptions holds the options and flags that select the server.
type serverOptions struct {
	options         provider.Options
	remote, project string
}

// server is a working connection to an Incus server.
type server struct {
	*connection.Connection
	name string // the name that the server reports for itself
}

// withServer returns a cobra RunE function that connects to the server, calls run, and closes the connection.
func (s *serverOptions) withServer(run func(context.Context, server, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, arguments []string) error {
		found, err := s.connect(cmd.Context())
		if err != nil {
			return err
		}
		defer found.Client.Close()
		return run(cmd.Context(), found, arguments)
	}
}

// connect connects to the server and checks that it responds.
func (s *serverOptions) connect(ctx context.Context) (server, error) {
	arguments, err := s.providerConfig()
	if err != nil {
		return server{}, err
	}
	c, err := provider.Connect(ctx, s.options, arguments)
	if err != nil {
		return server{}, err
	}

	ctx, stop := context.WithTimeout(ctx, connectTimeout)
	defer stop()
	info, err := c.Client.GetServer(ctx)
	if ctx.Err() != nil {
		return server{}, fmt.Errorf("could not use Incus at %s: no answer within %s. %s", c.Client.Address(), connectTimeout,
			strings.TrimSuffix(connection.NoResponseAdvice, "."))
	}
	if err != nil {
		return server{}, fmt.Errorf("could not use Incus at %s: %w. Check the server, or choose another with --remote", c.Client.Address(), err)
	}
	return server{c, info.Environment.ServerName}, nil
}

// serverArguments lists the arguments of the provider block that identify the server and the client. The --remote flag replaces them.
var serverArguments = []string{"address", "remote", "client_certificate", "client_key", "server_certificate", "oidc_token"}

// providerConfig returns the arguments of the provider block as JSON, with --remote and --project applied.
//
// Some values can only be computed by Terraform. If such a value selects the server or the project, its environment variable must be set, because
// falling back to a default could address the wrong server.
func (s *serverOptions) providerConfig() ([]byte, error) {
	configFolder := s.options.Configuration
	all, err := terraform.ProviderArguments(configFolder)
	if err != nil {
		return nil, err
	}

	if s.remote != "" {
		maps.DeleteFunc(all, func(name string, _ cty.Value) bool {
			return slices.Contains(serverArguments, name) || name == "trust_token"
		})
		all["remote"] = cty.StringVal(s.remote)
	}
	if s.project != "" {
		all["project"] = cty.StringVal(s.project)
	}

	for _, name := range append([]string{"project", "lock_project"}, serverArguments...) {
		variable := "HOMELABOPS_" + strings.ToUpper(name)
		value, isSet := all[name]
		isUnknown := isSet && !value.IsWhollyKnown()
		if isUnknown && os.Getenv(variable) == "" {
			return nil, fmt.Errorf("only Terraform can compute %s in the provider block of this folder. Set %s to its value", name, variable)
		}
	}
	return ctyjson.SimpleJSONValue{Value: cty.UnknownAsNull(cty.ObjectVal(all))}.MarshalJSON()
}
