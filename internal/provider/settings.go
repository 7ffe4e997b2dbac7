package provider

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-framework/types/basetypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
)

// environmentPrefix is the prefix of the environment variables that set provider arguments.
const environmentPrefix = "HOMELABOPS_"

const maxConcurrency = 1024

var objectOptions = basetypes.ObjectAsOptions{UnhandledNullAsEmpty: true, UnhandledUnknownAsEmpty: true}

// settings has the provider's configuration. Arguments that are not set are read from environment variables.
type settings struct {
	address, remote, project                        string
	clientCertificate, clientKey, serverCertificate string
	trustToken, oidcToken, managerGroup             string
	lockProject, lockTimeoutText                    string
	lockTimeout                                     time.Duration
	maxConcurrency                                  int
	unknown                                         []string // names of the attributes whose values aren't known yet
}

func newSettings(m model) (settings, diag.Diagnostics) {
	var s settings
	diags := m.readDeprecated()
	for _, one := range []struct {
		to   *string
		from types.String
		name string
	}{
		{&s.address, m.Address, "address"},
		{&s.remote, m.Remote, "remote"},
		{&s.project, m.Project, "project"},
		{&s.clientCertificate, m.ClientCertificate, "client_certificate"},
		{&s.clientKey, m.ClientKey, "client_key"},
		{&s.serverCertificate, m.ServerCertificate, "server_certificate"},
		{&s.trustToken, m.TrustToken, "trust_token"},
		{&s.oidcToken, m.OIDCToken, "oidc_token"},
		{&s.managerGroup, m.ManagerGroup, "manager_group"},
		{&s.lockProject, m.LockProject, "lock_project"},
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
		s.lockTimeout = wait
	}
	switch text := os.Getenv(environmentPrefix + "MAX_CONCURRENCY"); {
	case m.MaxConcurrency.IsUnknown():
		s.unknown = append(s.unknown, "max_concurrency")
	case !m.MaxConcurrency.IsNull():
		s.maxConcurrency = int(m.MaxConcurrency.ValueInt64())
	case text != "":
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxConcurrency {
			diags.AddAttributeError(path.Root("max_concurrency"), "Invalid max_concurrency", fmt.Sprintf("%sMAX_CONCURRENCY is %q. Use an integer from 1 to %d.", environmentPrefix, text, maxConcurrency))
		}
		s.maxConcurrency = n
	}
	if m.ImageRemotes.IsUnknown() || slices.ContainsFunc(slices.Collect(maps.Values(m.ImageRemotes.Elements())), attr.Value.IsUnknown) {
		s.unknown = append(s.unknown, "image_remotes")
	}
	// The configuration takes precedence over the environment.
	switch {
	case argument.Written(m.Remote, m.Address):
		diags.AddAttributeError(path.Root("remote"), "Conflicting settings", "Set either address or remote, not both. A remote gets its address from the configuration of the Incus CLI.")
	case !m.Remote.IsNull():
		s.address = ""
	case !m.Address.IsNull():
		s.remote = ""
	case s.remote != "" && s.address != "":
		diags.AddError("Conflicting settings", fmt.Sprintf("Set either %sADDRESS or %sREMOTE, not both. A remote gets its address from the configuration of the Incus CLI.", environmentPrefix, environmentPrefix))
	}
	return s, diags
}

// base64Text matches text that may be an encoded key.
var base64Text = regexp.MustCompile(`[A-Za-z0-9+/]{60}`)

// pem resolves a setting that is either inline PEM or the path of a PEM file. Errors never quote the PEM, which may be a private key.
func pem(text string) (string, error) {
	if text == "" || strings.Contains(text, "-----BEGIN") {
		return text, nil
	}
	content, err := os.ReadFile(text)
	var failed *fs.PathError
	switch {
	case errors.As(err, &failed) && (strings.ContainsAny(text, "\n\r") || base64Text.MatchString(text)):
		return "", errors.New("value is neither PEM text nor a path. If it is encoded in base64, use base64decode()")
	case errors.As(err, &failed):
		return "", fmt.Errorf("value is neither PEM text nor a readable file: %w", err)
	case err != nil:
		return "", err
	case !strings.Contains(string(content), "-----BEGIN"):
		return "", fmt.Errorf("file %s contains no PEM text", text)
	}
	return string(content), nil
}

// pinText is like pem, but also accepts a fingerprint: 64 hexadecimal digits, with or without colons.
func pinText(text string) (string, error) {
	digits := strings.ReplaceAll(text, ":", "")
	if len(digits) == 64 && strings.Trim(strings.ToLower(digits), "0123456789abcdef") == "" {
		return text, nil
	}
	return pem(text)
}
