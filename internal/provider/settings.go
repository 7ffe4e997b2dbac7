package provider

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-framework/types/basetypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation/connect"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
)

// environmentPrefix is the prefix of the environment variables that set provider arguments.
const environmentPrefix = "HOMELABOPS_"

const maxConcurrency = 1024

var objectOptions = basetypes.ObjectAsOptions{UnhandledNullAsEmpty: true, UnhandledUnknownAsEmpty: true}

// settings has the provider's configuration. Arguments that are not set are read from environment variables.
type settings struct {
	connect.Settings
	managerGroup, lockTimeoutText string
	drained                       []string
	unknown                       []string // names of the attributes whose values aren't known yet
}

func newSettings(m model) (settings, diag.Diagnostics) {
	var s settings
	var diags diag.Diagnostics
	for _, one := range []struct {
		to   *string
		from types.String
		name string
	}{
		{&s.Address, m.Address, "address"},
		{&s.Remote, m.Remote, "remote"},
		{&s.Project, m.Project, "project"},
		{&s.ClientCertificate, m.ClientCertificate, "client_certificate"},
		{&s.ClientKey, m.ClientKey, "client_key"},
		{&s.ServerCertificate, m.ServerCertificate, "server_certificate"},
		{&s.TrustToken, m.TrustToken, "trust_token"},
		{&s.OIDCToken, m.OIDCToken, "oidc_token"},
		{&s.managerGroup, m.ManagerGroup, "manager_group"},
		{&s.LockProject, m.LockProject, "lock_project"},
		{&s.lockTimeoutText, m.LockTimeout, "lock_timeout"},
	} {
		switch {
		case one.from.IsUnknown():
			s.unknown = append(s.unknown, one.name)
		case !one.from.IsNull():
			*one.to = one.from.ValueString()
		default:
			*one.to = os.Getenv(environmentPrefix + strings.ToUpper(one.name))
		}
	}
	if s.lockTimeoutText != "" {
		wait, err := time.ParseDuration(s.lockTimeoutText)
		if err != nil || wait < 0 {
			diags.AddAttributeError(path.Root("lock_timeout"), "Invalid duration", fmt.Sprintf("lock_timeout is %q. Use a duration of zero or more, such as \"90s\" or \"2m\".", s.lockTimeoutText))
		}
		s.LockTimeout = wait
	}
	switch text := os.Getenv(environmentPrefix + "MAX_CONCURRENCY"); {
	case m.MaxConcurrency.IsUnknown():
		s.unknown = append(s.unknown, "max_concurrency")
	case !m.MaxConcurrency.IsNull():
		s.MaxConcurrency = int(m.MaxConcurrency.ValueInt64())
	case text != "":
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxConcurrency {
			diags.AddAttributeError(path.Root("max_concurrency"), "Invalid max_concurrency", fmt.Sprintf("%sMAX_CONCURRENCY is %q. Use an integer from 1 to %d.", environmentPrefix, text, maxConcurrency))
		}
		s.MaxConcurrency = n
	}
	s.readDrained(m.DrainNodes)
	if m.ImageRemotes.IsUnknown() || slices.ContainsFunc(slices.Collect(maps.Values(m.ImageRemotes.Elements())), attr.Value.IsUnknown) {
		s.unknown = append(s.unknown, "image_remotes")
	}
	// The configuration takes precedence over the environment.
	switch {
	case argument.IsSet(m.Remote, m.Address):
		diags.AddAttributeError(path.Root("remote"), "Conflicting settings", "Set either address or remote, not both. A remote gets its address from the configuration of the Incus CLI.")
	case !m.Remote.IsNull():
		s.Address = ""
	case !m.Address.IsNull():
		s.Remote = ""
	case s.Remote != "" && s.Address != "":
		diags.AddError("Conflicting settings", fmt.Sprintf("Set either %sADDRESS or %sREMOTE, not both. A remote gets its address from the configuration of the Incus CLI.", environmentPrefix, environmentPrefix))
	}
	return s, diags
}

func (s *settings) readDrained(nodes types.List) {
	if nodes.IsUnknown() || slices.ContainsFunc(nodes.Elements(), attr.Value.IsUnknown) {
		s.unknown = append(s.unknown, "drain_nodes")
		return
	}

	if nodes.IsNull() {
		s.drained = strings.Fields(strings.ReplaceAll(os.Getenv(environmentPrefix+"DRAIN_NODES"), ",", " "))
	}
	for _, node := range nodes.Elements() {
		s.drained = append(s.drained, node.(types.String).ValueString())
	}
	s.drained = slices.Compact(slices.Sorted(slices.Values(s.drained)))
}
