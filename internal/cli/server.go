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

// contactLimit is the time for the first answer of the server.
const contactLimit = 15 * time.Second

// settings say how to find the server.
type settings struct {
	options         provider.Options
	remote, project string
}

// server is an Incus server that has answered.
type server struct {
	*connection.Connection
	name string
}

// connected returns the function of a command that needs the server.
func (s *settings) connected(run func(context.Context, server, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, arguments []string) error {
		found, err := s.connect(cmd.Context())
		if err != nil {
			return err
		}
		defer found.Client.Close()
		return run(cmd.Context(), found, arguments)
	}
}

func (s *settings) connect(ctx context.Context) (server, error) {
	arguments, err := s.arguments()
	if err != nil {
		return server{}, err
	}
	c, err := provider.Connect(ctx, s.options, arguments)
	if err != nil {
		return server{}, err
	}

	ctx, stop := context.WithTimeout(ctx, contactLimit)
	defer stop()
	info, err := c.Client.GetServer(ctx)
	if ctx.Err() != nil {
		return server{}, fmt.Errorf("could not use Incus at %s: no answer within %s. %s", c.Client.Address(), contactLimit,
			strings.TrimSuffix(connection.NoResponseAdvice, "."))
	}
	if err != nil {
		return server{}, fmt.Errorf("could not use Incus at %s: %w. Check the server, or choose another with --remote", c.Client.Address(), err)
	}
	return server{c, info.Environment.ServerName}, nil
}

// ofTheServer has the arguments of the provider block that --remote replaces.
var ofTheServer = []string{"address", "remote", "client_certificate", "client_key", "server_certificate", "oidc_token"}

// arguments returns the provider block with the flags, as JSON. It guesses no server: an unknown value needs its environment variable.
func (s *settings) arguments() ([]byte, error) {
	all, err := terraform.ProviderArguments(s.options.Configuration)
	if err != nil {
		return nil, err
	}

	if s.remote != "" {
		maps.DeleteFunc(all, func(name string, _ cty.Value) bool {
			return slices.Contains(ofTheServer, name) || name == "trust_token"
		})
		all["remote"] = cty.StringVal(s.remote)
	}
	if s.project != "" {
		all["project"] = cty.StringVal(s.project)
	}

	for _, name := range append([]string{"project", "lock_project"}, ofTheServer...) {
		variable := "HOMELABOPS_" + strings.ToUpper(name)
		if value, has := all[name]; has && !value.IsWhollyKnown() && os.Getenv(variable) == "" {
			return nil, fmt.Errorf("only Terraform can compute %s in the provider block of this folder. Set %s to its value", name, variable)
		}
	}
	return ctyjson.SimpleJSONValue{Value: cty.UnknownAsNull(cty.ObjectVal(all))}.MarshalJSON()
}
