package agent

import (
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// MaxName is the maximum length of an agent's name. It leaves room for a node name in the names of the agent's instances.
const MaxName = 24

// Common holds the attributes that all kinds of agents have.
type Common struct {
	Name     types.String   `tfsdk:"name"`
	Image    types.String   `tfsdk:"image"`
	Profiles types.List     `tfsdk:"profiles"`
	Timeouts timeouts.Value `tfsdk:"timeouts"`

	ID     types.String `tfsdk:"id"`
	Status types.String `tfsdk:"status"`
}

// Reporting holds the attributes of an agent that sends reports over the network, such as the monitor.
type Reporting struct {
	Common
	PingURL types.String `tfsdk:"ping_url"`
	Network types.String `tfsdk:"network"`
}

// ReadApp is like Common.ReadApp, but also sets the network.
func (c *Reporting) ReadApp(r *argument.Reader) renderer.App {
	a := c.Common.ReadApp(r)
	a.Network = c.Network.ValueString()
	return a
}

// RecordStates sets Status from states, which maps the name of each agent instance to its status. Status is "running" only if all instances are
// running. RecordStates returns the sorted instance names.
func (c *Common) RecordStates(states map[string]string) types.List {
	names := slices.Sorted(maps.Keys(states))
	c.Status = types.StringValue(install.Running)
	for _, name := range names {
		if states[name] != install.Running {
			c.Status = types.StringValue(states[name])
		}
	}
	return outcome.Texts(names)
}

// Shared implements Model.
func (c *Common) Shared() *Common { return c }

func (c *Common) timeouts() workload.TimeLimits { return workload.TimeLimits{Timeouts: c.Timeouts} }

// ReadName validates and returns the name. It returns "" if the name is unknown.
func (c *Common) ReadName(r *argument.Reader) string {
	name := r.Name(c.Name)
	if len(name) > MaxName {
		r.Refuse(path.Root("name"), "Invalid name", "Name %q has %d characters. Use at most %d.", name, len(name), MaxName)
	}
	return name
}

// ReadApp returns the App that the agent's instances run as, with only its image and profiles set.
func (c *Common) ReadApp(r *argument.Reader) (a renderer.App) {
	a.Profiles = r.List("profiles", c.Profiles)
	if c.Profiles.IsNull() {
		a.Profiles = []string{"default"}
	}
	if !c.Image.IsNull() {
		a.Image, _ = r.Image(c.Image, types.StringNull()) // an agent has no argument "version"
	}
	return a
}

// ReadURL returns the value of the argument name, a URL that the agent sends reports to. If the URL is invalid, it adds an error with the given title
// to r.
func ReadURL(r *argument.Reader, title, name string, value types.String) string {
	if problem := argument.URLProblem(value.ValueString()); argument.IsSet(value) && problem != "" {
		r.Refuse(path.Root(name), title, "%s %s", name, problem)
	}
	return value.ValueString()
}
